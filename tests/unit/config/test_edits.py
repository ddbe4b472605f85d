"""Edits of settings and template, with real files and a clock that the test moves."""

import asyncio
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from structlog.typing import EventDict

from rosterd.config.editing.edits import Edits
from rosterd.config.editing.files import Sources
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.config.templates.template import Template
from rosterd.errors import RenderFailed
from rosterd.settings import Settings
from rosterd.system.settling import FileChange
from tests.support.rendering import WHOLE_TEMPLATE, blueprint_of, combine_in_process

WITHIN_S = 60.0


@dataclass
class Editor:
    """The files of an operator, and the edits that the daemon makes of them."""

    directory: Path
    now: float = 100.0
    watched: list[frozenset[Path]] = field(default_factory=list)
    file_error: OSError | None = None
    """Error raised by the next attempt to watch the files."""

    def __post_init__(self) -> None:
        """Write the files and read them like a daemon that starts."""
        self.settings, self.template = self.directory / "rosterd.toml", self.directory / "haproxy.cfg.j2"
        self.settings.write_text("# defaults\n", encoding="utf-8")
        self.template.write_text(WHOLE_TEMPLATE, encoding="utf-8")
        self.sources = Sources(self.settings, self.template)
        text = self.sources.template_files()
        self.good = blueprint_of(self.sources.settings(), text.template())
        self.rollout = EditRollout(self.good, None)
        self.rollout.prove(self.good, 0.0)
        self.edits = Edits(self.rollout, self.sources, text, self.watch, combine_in_process, lambda: self.now)

    def watch(self, files: Iterable[Path]) -> None:
        """Note the files to watch."""
        if self.file_error is not None:
            raise self.file_error
        self.watched.append(frozenset(files))

    def write(self, path: Path, text: str, change: FileChange = FileChange.REPLACED) -> None:
        """Write a file and report the change like the watcher."""
        path.write_text(text, encoding="utf-8")
        self.edits.note(path, change)

    async def settle(self) -> bool:
        """Let time pass until the daemon has read the files. Return True if the loop gets a new blueprint."""
        self.edits.look_again()
        for _ in range(10):
            if await self.edits.read():
                return self.edits.take()
            self.now += 1.0
        raise AssertionError("the files were not read")


@pytest.fixture
def editor(tmp_path: Path) -> Editor:
    """Return an editor beside a proven blueprint."""
    return Editor(tmp_path)


def events(logs: Iterable[EventDict]) -> list[str]:
    """Return the names of log events."""
    return [line["event"] for line in logs]


async def test_edited_template_becomes_a_candidate(editor: Editor) -> None:
    editor.write(editor.template, WHOLE_TEMPLATE + "# edited\n")
    assert await editor.edits.read()
    under_way = [editor.edits.are_under_way]
    with capture_logs() as logs:
        assert editor.edits.take()
    under_way.append(editor.edits.are_under_way)
    assert under_way == [True, False], "until the loop has taken it"
    assert logs == [{"event": "config.candidate_loaded", "log_level": "info", "settings": [], "template": True}]
    assert editor.rollout.newest.template.source == WHOLE_TEMPLATE + "# edited\n"
    assert editor.rollout.last_good == editor.good


async def test_edit_without_an_effect_makes_no_candidate(editor: Editor) -> None:
    editor.write(editor.template, WHOLE_TEMPLATE)
    assert await editor.edits.read()
    assert not editor.edits.take()
    assert editor.rollout.candidate is None


async def test_file_edited_in_place_is_read_once_it_no_longer_changes(editor: Editor) -> None:
    editor.write(editor.template, "global\n", FileChange.CLOSED)
    assert not await editor.edits.read()
    editor.write(editor.template, WHOLE_TEMPLATE + "# whole\n", FileChange.CLOSED)
    assert not await editor.edits.read()
    editor.now += 1.0
    assert await editor.edits.read()
    assert editor.edits.take()


async def test_edit_without_a_file_event_is_found(editor: Editor) -> None:
    """A link or a mount can hide the edit from the watcher."""
    await editor.settle()
    editor.template.write_text(WHOLE_TEMPLATE + "# unseen\n", encoding="utf-8")
    assert not await editor.edits.read(), "the file must be unchanged for a while first"
    editor.now += 2.0
    assert await editor.edits.read()
    assert editor.edits.take()
    assert not await editor.edits.read(), "nothing has changed since"


async def test_changed_settings_and_removed_services_are_logged(editor: Editor) -> None:
    services = '[[services]]\nname = "shop"\n[[services]]\nname = "nodes"\nhosts = ["nodes.example"]\n'
    editor.write(editor.settings, services)
    assert await editor.settle()
    editor.rollout.prove(editor.rollout.newest, 0.0)
    with capture_logs() as logs:
        editor.write(editor.settings, '[policy]\nhold_s = 7.0\n[[services]]\nname = "shop"\n')
        assert await editor.settle()
    loaded, removed = logs
    assert (loaded["settings"], loaded["template"]) == (["policy.hold_s", "services"], False)
    assert (removed["event"], removed["services"]) == ("config.service_removed", ["nodes"])


async def test_setting_that_needs_a_restart_keeps_its_value_and_is_logged_once(editor: Editor) -> None:
    before = editor.good.settings.admin.listen
    with capture_logs() as logs:
        for hold_s in (7, 8):
            editor.write(editor.settings, f'[admin]\nlisten = "127.0.0.1:7"\n[policy]\nhold_s = {hold_s}\n')
            assert await editor.settle()
    assert events(logs).count("settings.restart_needed") == 1
    settings = editor.rollout.newest.settings
    assert (settings.admin.listen, settings.policy.hold_s) == (before, 8.0)


@pytest.mark.parametrize(
    ("file", "text", "error"),
    [
        ("rosterd.toml", "[policy]\nhold_s = -1\n", "policy.hold_s"),
        ("haproxy.cfg.j2", "global\n{% if %}\n", "haproxy.cfg.j2:2: "),
        ("haproxy.cfg.j2", WHOLE_TEMPLATE.replace("backend", "listen-not"), "service nodes has no section"),
    ],
    ids=["settings", "template", "rule"],
)
async def test_broken_edit_changes_nothing_and_is_logged_once(editor: Editor, file: str, text: str, error: str) -> None:
    """The end of the mistake is logged as well."""
    path = editor.directory / file
    before = path.read_text(encoding="utf-8")
    with capture_logs() as logs:
        for _ in range(2):
            editor.write(path, text)
            assert not await editor.settle()
            editor.edits.note_verdict()
    (rejected,) = logs
    assert rejected["event"] == "config.candidate_rejected"
    assert error in rejected["error"]
    assert editor.rollout.error == rejected["error"]
    assert editor.rollout.in_force(editor.now) == editor.good
    editor.now += 9.0
    with capture_logs() as logs:
        editor.write(path, before)
        assert not await editor.settle()
        editor.edits.note_verdict()
        editor.edits.note_verdict()
    (accepted,) = logs
    assert accepted["event"] == "config.candidate_accepted"
    assert accepted["after_s"] >= 9.0
    assert editor.rollout.error == ""


async def test_edit_that_could_not_be_rendered_for_lack_of_memory_is_retried(editor: Editor) -> None:
    """The operator does not edit the file again, and the failures are logged as one error."""
    failures = iter([RenderFailed("no memory"), RenderFailed("no memory")])

    async def combine(settings: Settings, template: Template) -> ConfigRevision:
        for error in failures:
            raise error
        return await combine_in_process(settings, template)

    text = editor.sources.template_files()
    editor.edits = Edits(editor.rollout, editor.sources, text, editor.watch, combine, lambda: editor.now)
    editor.write(editor.template, WHOLE_TEMPLATE + "# edited\n")
    with capture_logs() as logs:
        assert not await editor.settle()
        assert editor.rollout.error == "no memory"
        for _ in range(100):
            editor.now += 1.0
            if await editor.edits.read() and editor.edits.take():
                break
    assert events(logs) == ["config.candidate_rejected", "config.candidate_loaded"]
    assert editor.rollout.newest.template.source == WHOLE_TEMPLATE + "# edited\n"


async def test_rejected_edit_is_retried_on_request_of_the_operator(editor: Editor) -> None:
    """The missing file may exist by now."""
    editor.write(editor.template, WHOLE_TEMPLATE + "# needs a map\n")
    assert await editor.settle()
    editor.rollout.reject(editor.rollout.newest, "no such map")
    assert not await editor.settle()
    editor.edits.read_anyway()
    assert await editor.edits.read(), "nothing is written, so there is nothing to wait for"
    assert editor.edits.take()


async def test_newly_included_file_is_watched_and_read(editor: Editor) -> None:
    part = editor.directory / "part.j2"
    part.write_text("# part one\n", encoding="utf-8")
    editor.write(editor.template, WHOLE_TEMPLATE + '{% include "part.j2" %}')
    assert not await editor.edits.read(), "the new file may still be written"
    assert editor.watched[-1] == {editor.settings, editor.template, part}
    assert await editor.settle()
    editor.write(part, "# part two\n")
    assert await editor.settle()
    (found,) = editor.rollout.newest.template.parts
    assert found.source == "# part two\n"


async def test_file_that_changes_while_it_is_read_is_read_again(editor: Editor) -> None:
    """The first content may be half of an edit."""
    steps = iter(["# second\n"])
    watch = editor.watch

    def write_meanwhile(files: Iterable[Path]) -> None:
        watch(files)
        for text in steps:
            editor.template.write_text(WHOLE_TEMPLATE + text, encoding="utf-8")

    text = editor.sources.template_files()
    editor.edits = Edits(editor.rollout, editor.sources, text, write_meanwhile, combine_in_process, lambda: editor.now)
    editor.write(editor.template, WHOLE_TEMPLATE + "# first\n")
    assert not await editor.edits.read()
    assert await editor.settle()
    assert editor.rollout.newest.template.source == WHOLE_TEMPLATE + "# second\n"


async def test_unreadable_files_are_an_error_until_they_can_be_read(editor: Editor) -> None:
    """The error is reported once, and no caller waits for the files."""
    editor.file_error = OSError("stale file handle")
    editor.write(editor.template, WHOLE_TEMPLATE + "# edited\n")
    assert await editor.edits.read()
    assert not editor.edits.take()
    assert editor.rollout.error == f"{editor.settings}, {editor.template}: stale file handle"
    editor.edits.note(editor.template, FileChange.REPLACED)
    assert not await editor.edits.read()
    assert not editor.edits.are_under_way
    editor.file_error = None
    assert await editor.settle()
    editor.rollout.prove(editor.rollout.newest, 0.0)
    assert editor.rollout.error == ""


async def test_loop_is_woken_by_a_new_blueprint(editor: Editor) -> None:
    """The files are examined regularly, even without an event."""
    editor.edits = Edits(
        editor.rollout,
        editor.sources,
        editor.sources.template_files(),
        editor.watch,
        combine_in_process,
        time.monotonic,
    )
    woken = asyncio.Event()
    running = asyncio.create_task(editor.edits.run(woken.set))
    try:
        editor.write(editor.template, WHOLE_TEMPLATE + "# edited\n")
        async with asyncio.timeout(WITHIN_S):
            await woken.wait()
        assert editor.edits.take()
    finally:
        running.cancel()
