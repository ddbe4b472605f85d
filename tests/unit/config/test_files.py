"""The files that an operator edits, and the last good template."""

import asyncio
import stat
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.config.editing.files import Sources
from rosterd.config.editing.last_good import GoodTemplate, read_good_template
from rosterd.config.templates.template import MAX_SOURCE
from rosterd.config.templates.template_engine import compiled
from rosterd.errors import SettingsError, TemplateError
from rosterd.system.state_writer import StateWriters
from tests.support.rendering import compile_template


@pytest.fixture
def sources(tmp_path: Path) -> Sources:
    """Return the paths of settings and a template."""
    (tmp_path / "rosterd.toml").write_text("[policy]\nhold_s = 7\n", encoding="utf-8")
    (tmp_path / "haproxy.cfg.j2").write_text("global\n", encoding="utf-8")
    return Sources(tmp_path / "rosterd.toml", tmp_path / "haproxy.cfg.j2")


@pytest.fixture
def state_dir(tmp_path: Path) -> Path:
    """Return an empty state directory."""
    (tmp_path / "state").mkdir()
    return tmp_path / "state"


def test_both_files_are_read_each_time(sources: Sources) -> None:
    """Reading again is how an edit is seen."""
    assert sources.settings().policy.hold_s == 7
    assert sources.template().source == "global\n"
    sources.template_file.write_text("defaults\n", encoding="utf-8")
    assert sources.template().source == "defaults\n"


def test_settings_and_template_are_watched(sources: Sources) -> None:
    """Without a settings file, only the template is watched."""
    assert sources.edited == (sources.settings_file, sources.template_file)
    assert Sources(None, sources.template_file).edited == (sources.template_file,)


def test_broken_files_raise_errors_with_their_place(sources: Sources) -> None:
    """Each error names the file, and the line if there is one."""
    sources.template_file.write_text("global\n{% if %}\n", encoding="utf-8")
    with pytest.raises(TemplateError, match=f"^{sources.template_file}:2: "):
        compiled(sources.template())
    sources.template_file.write_text("global", encoding="utf-16")
    with pytest.raises(TemplateError, match=rf"^{sources.template_file}: is not UTF-8.*save it as UTF-8"):
        sources.template()
    sources.template_file.unlink()
    with pytest.raises(
        TemplateError, match=rf"^{sources.template_file}: cannot be read: No such .*proxy\.template_file"
    ):
        sources.template()
    assert sources.settings_file is not None
    sources.settings_file.unlink()
    with pytest.raises(SettingsError, match="cannot be read"):
        sources.settings()


def test_template_that_is_too_large_with_its_included_files_is_refused(sources: Sources) -> None:
    """The daemon itself searches the text for included files, so the length limits the time of the search."""
    remark = "{#" + "x" * (MAX_SOURCE // 2) + "#}"
    sources.template_file.write_text(remark + '{% include "part.j2" %}', encoding="utf-8")
    part = sources.template_file.with_name("part.j2")
    part.write_text("global\n", encoding="utf-8")
    compiled(sources.template())
    part.write_text(remark, encoding="utf-8")
    with pytest.raises(TemplateError, match=f"^{sources.template_file}: has more than 8,388,608 characters with"):
        sources.template()
    assert sources.template_files().files == (sources.template_file, part)


def test_good_template_is_kept_for_the_next_start(sources: Sources, state_dir: Path) -> None:
    """Only one file is left in the state directory."""
    assert read_good_template(state_dir) is None
    asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(sources.template()))
    good = read_good_template(state_dir)
    assert good is not None
    assert good.source == "global\n"
    assert len(list(state_dir.iterdir())) == 1


def test_kept_template_is_readable_by_the_daemon_only(sources: Sources, state_dir: Path) -> None:
    """The template may contain secrets. Wider permissions of a copy by an older version are removed."""
    asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(sources.template()))
    (kept,) = state_dir.iterdir()
    assert stat.S_IMODE(kept.stat().st_mode) == 0o600
    kept.chmod(0o644)
    asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(sources.template()))
    assert stat.S_IMODE(kept.stat().st_mode) == 0o600


def test_equal_template_is_not_written_again(sources: Sources, state_dir: Path) -> None:
    """A new template replaces the file."""
    asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(sources.template()))
    (kept,) = state_dir.iterdir()
    before = kept.stat().st_ino
    asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(sources.template()))
    assert kept.stat().st_ino == before
    asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(compile_template("defaults\n", "t.j2")))
    assert kept.read_text(encoding="utf-8") == "defaults\n"


BUNDLE = b'{"content": "rosterd template with its included files", '


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"\xff", "is damaged"),
        (BUNDLE + b'"templ', "is damaged"),
        (BUNDLE + b'"template": "x", "parts": {"a": 1}}', "is damaged"),
        (BUNDLE + b'"version": 2}', "has format version 2"),
    ],
)
def test_damaged_or_newer_copy_is_reported_and_untouched(
    sources: Sources, state_dir: Path, content: bytes, cause: str
) -> None:
    """A new copy is kept once the file is removed."""
    asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(sources.template()))
    (kept,) = state_dir.iterdir()
    kept.write_bytes(content)
    good = GoodTemplate(state_dir, writers := StateWriters())
    assert read_good_template(state_dir) is None
    with capture_logs() as logs:
        asyncio.run(good.keep(sources.template()))
    assert [cause in line["error"] for line in logs] == [True]
    assert kept.read_bytes() == content
    kept.unlink()
    asyncio.run(writers.retry())
    assert read_good_template(state_dir) == compile_template("global\n", str(kept))


def test_kept_template_that_looks_like_json_is_read_as_its_text(state_dir: Path) -> None:
    """A template with included files is kept as JSON."""
    for source in ("[]\n", '{"content": "mine", "template": "x", "parts": {}}'):
        asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(compile_template(source, "t.j2")))
        kept = read_good_template(state_dir)
        assert kept is not None
        assert kept.source == source


def test_template_is_kept_once_the_state_directory_can_be_written(sources: Sources, state_dir: Path) -> None:
    """The log names the file once."""
    state_dir.rmdir()
    good = GoodTemplate(state_dir, writers := StateWriters())
    with capture_logs() as logs:
        asyncio.run(good.keep(sources.template()))
        asyncio.run(writers.retry())
    (failed,) = logs
    assert failed["event"] == "template.backup_failed"
    assert failed["error"].startswith(f"{state_dir}/last-good.cfg.j2: the last good template cannot be kept: ")
    state_dir.mkdir()
    asyncio.run(writers.retry())
    assert read_good_template(state_dir) == sources.template()


class TestIncludes:
    """Files below the template's directory that the template includes."""

    def test_included_files_are_read_and_named(self, sources: Sources) -> None:
        """Files included by an included file are read too. Each file is named once, also if it is missing."""
        folder = sources.template_file.parent
        (folder / "parts").mkdir()
        (folder / "parts" / "a.j2").write_text("{% include 'b.j2' %}", encoding="utf-8")
        (folder / "b.j2").write_text("b", encoding="utf-8")
        source = "{% include 'parts/a.j2' %}{% include 'b.j2' %}{% include 'c.j2' ignore missing %}"
        sources.template_file.write_text(source, encoding="utf-8")
        text = sources.template_files()
        names = ("b.j2", "c.j2", "parts/a.j2")
        assert text.files == (sources.template_file, *(folder / name for name in names))
        assert [part.name for part in text.template().parts] == ["b.j2", "parts/a.j2"]

    @pytest.mark.parametrize(
        "source",
        [
            "{%include 'a.j2'%}",
            "{%- import 'a.j2' as a %}",
            "{%+ from 'a.j2' import a %}",
            "{%-\n  extends 'a.j2' %}",
        ],
    )
    def test_each_tag_that_names_a_file_is_found(self, sources: Sources, source: str) -> None:
        """The tag may have no blank, Jinja's signs for white space, or two lines."""
        sources.template_file.write_text(source, encoding="utf-8")
        assert sources.template_files().files[1:] == (sources.template_file.parent / "a.j2",)

    def test_unreadable_included_file_is_named_with_the_line_of_its_tag(self, sources: Sources) -> None:
        """A missing file is watched, because it may be created later."""
        sources.template_file.write_text("global\n{% include 'a.j2' %}\n", encoding="utf-8")
        expected = f"^{sources.template_file}:2: a.j2 cannot be read: No such file or directory; it has to be in"
        with pytest.raises(TemplateError, match=expected):
            compiled(sources.template())
        assert sources.template_file.parent / "a.j2" in sources.template_files().files
        (sources.template_file.parent / "a.j2").write_text("global", encoding="utf-16")
        with pytest.raises(TemplateError, match=r":2: a\.j2 is not UTF-8.*save it as UTF-8"):
            compiled(sources.template())

    def test_kept_template_has_its_included_files(self, sources: Sources, state_dir: Path) -> None:
        """The kept template still works after one of its files was broken or removed."""
        part = sources.template_file.parent / "a.j2"
        part.write_text("a {{ structure }}", encoding="utf-8")
        sources.template_file.write_text("{% include 'a.j2' %}", encoding="utf-8")
        proven = sources.template()
        asyncio.run(GoodTemplate(state_dir, StateWriters()).keep(proven))
        part.write_text("{% if %}", encoding="utf-8")
        good = read_good_template(state_dir)
        assert good == proven
        assert good is not None
        assert compiled(good).render(structure="s") == "a s"
        part.unlink()
        assert read_good_template(state_dir) == proven

    def test_edit_of_an_included_file_changes_the_template(self, sources: Sources) -> None:
        """The template's own text stays the same."""
        part = sources.template_file.parent / "a.j2"
        part.write_text("a", encoding="utf-8")
        sources.template_file.write_text("{% include 'a.j2' %}", encoding="utf-8")
        before = sources.template()
        part.write_text("b", encoding="utf-8")
        assert sources.template() != before
