"""The notice in the configuration file, and which changes of the file count as someone else's."""

from pathlib import Path

import pytest

from rosterd.proxy.config_file import ConfigFile, OverwrittenEdit
from rosterd.proxy.config_text.lines import config_lines
from rosterd.proxy.config_text.notice import is_intact, with_notice, without_notice
from rosterd.settings import ProxySettings
from rosterd.system.files import place_beside
from rosterd_node.container import disable_stored_servers

TEMPLATE = "/etc/rosterd/haproxy.cfg.j2"
SCRIPT = ProxySettings().wait_script
TEXT = f"global\n    description rosterd:abc\n    lua-load {SCRIPT}\nbackend app\n    server a 192.0.2.1:80\n"
NEXT = TEXT + "    server b 192.0.2.2:80\n"


def started(folder):
    file = ConfigFile(folder / "haproxy.cfg", folder, Path(TEMPLATE))
    file.recover()
    return file


@pytest.fixture
def file(tmp_path):
    made = started(tmp_path)
    assert made.write(TEXT) is None
    return made


def edit(file, change):
    content = change(file.path.read_text())
    file.path.write_text(content)
    return content


@pytest.mark.parametrize(
    "text",
    ["", "global", TEXT, f"\n{TEXT}", f" \n{TEXT}", f"# mine\n{TEXT}", "global # mine\n", with_notice(TEXT, TEMPLATE)],
)
@pytest.mark.parametrize("template", [TEMPLATE, "/a b/\nglobal #.j2"])
def test_notice_changes_no_word_and_no_line_number(text, template):
    content = with_notice(text, template)
    assert [(each.number, each.words) for each in config_lines(content)] == [
        (each.number, each.words) for each in config_lines(text)
    ]
    assert without_notice(content) == text
    assert is_intact(content)


def test_only_the_file_on_disk_has_the_notice(file):
    file.mark_good(file.read())
    assert TEMPLATE in file.path.read_text()
    assert file.read() == file.good.read_text() == TEXT
    assert ConfigFile(file.path, file.state_dir).read() == TEXT


EDITS = {
    "line added": lambda content: content + "    http-request deny\n",
    "server disabled": lambda content: content.replace(":80", ":80 weight 0 disabled"),
    "line above the notice": lambda content: f"# emergency\n{content}",
    "another file": lambda _: "global\n",
}


@pytest.mark.stored_data
@pytest.mark.parametrize("change", EDITS.values(), ids=EDITS)
@pytest.mark.parametrize("is_stopped", [False, True], ids=["while the daemon runs", "while it is stopped"])
def test_edit_is_kept_once_with_the_mode_of_the_file(file, tmp_path, change, is_stopped):
    file.path.chmod(0o600)
    edited = edit(file, change)
    file = started(tmp_path) if is_stopped else file
    copy = tmp_path / "haproxy.cfg.edited"
    assert file.write(TEXT) == OverwrittenEdit(copy)
    assert file.write(NEXT) is None
    assert copy.read_text() == edited
    assert copy.stat().st_mode & 0o777 == 0o600


def test_edit_without_the_notice_is_kept_while_the_daemon_runs(file):
    edit(file, lambda _: NEXT)
    assert file.write(TEXT).copy.read_text() == NEXT


def test_file_is_written_although_the_copy_cannot_be(file, tmp_path):
    place_beside(tmp_path / "haproxy.cfg.edited").mkdir()
    edit(file, EDITS["line added"])
    lost = file.write(NEXT)
    assert lost.copy is None
    assert str(tmp_path) in lost.error
    assert file.read() == NEXT


def interrupt_copy(file):
    file.path.with_name(".haproxy.cfg.pending").write_text(with_notice(TEXT, TEMPLATE))
    edit(file, lambda content: content[:-9])


OWN_CHANGES = {
    "restart": lambda _: None,
    "earlier release": lambda file: edit(file, without_notice),
    "other template": lambda file: edit(file, lambda _: with_notice(TEXT, "/old.j2")),
    "start of a container": lambda file: disable_stored_servers(file.state_dir),
    "removed package": lambda file: edit(file, lambda old: old.replace(str(SCRIPT.parent), str(file.state_dir))),
    "interrupted copy": interrupt_copy,
}


@pytest.mark.parametrize("change", OWN_CHANGES.values(), ids=OWN_CHANGES)
def test_own_change_is_no_edit(file, tmp_path, change):
    change(file)
    again = started(tmp_path)
    assert again.path.read_text() == with_notice(again.read(), TEMPLATE)
    assert again.write(NEXT) is None
    assert not (tmp_path / "haproxy.cfg.edited").exists()


def test_file_of_an_earlier_release_is_no_edit_if_the_start_could_not_write(file, tmp_path):
    edit(file, without_notice)
    place_beside(file.path).mkdir()
    again = started(tmp_path)
    place_beside(file.path).rmdir()
    assert again.write(NEXT) is None
