"""The moment at which an edit is complete, event by event."""

from pathlib import Path

import pytest

from rosterd.system.settling import (
    ABSENT_QUIET_S,
    MAX_WAIT_S,
    OPEN_QUIET_S,
    QUIET_S,
    UNSEEN_QUIET_S,
    FileChange,
    FileState,
    FileStates,
    Settling,
    states_of_files,
)

TEMPLATE, SETTINGS = Path("haproxy.cfg.j2"), Path("rosterd.toml")
STEP_S = 0.01


def fingerprint(content: bytes, changed_at: int = 0) -> FileState:
    """Return the fingerprint of a file with this content."""
    return FileState((1, changed_at), b"digest of " + content, len(content))


def fingerprints(template: bytes, settings: bytes = b"s") -> FileStates:
    """Return the fingerprints of both files."""
    return {TEMPLATE: fingerprint(template), SETTINGS: fingerprint(settings)}


GONE = {TEMPLATE: FileState(), SETTINGS: fingerprint(b"s")}


@pytest.fixture
def settling() -> Settling:
    """The state after both files were read, with no change since."""
    return Settling(fingerprints(b"old"))


def test_unchanged_files_are_not_read(settling: Settling) -> None:
    """There is also no time to wait for."""
    assert settling.look(fingerprints(b"old"), 0) is False
    assert settling.due_at is None
    assert settling.is_under_way is False


def test_renamed_file_is_complete_at_once(settling: Settling) -> None:
    """A rename installs a finished file."""
    settling.note(TEMPLATE, FileChange.REPLACED, 1.0)
    assert settling.look(fingerprints(b"new"), 1.0) is True
    assert settling.is_under_way is False


def test_closed_file_is_complete_if_it_does_not_change_for_a_while(settling: Settling) -> None:
    """A script may open the file again at once to append a line."""
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.0)
    settling.note(TEMPLATE, FileChange.CLOSED, 0.0)
    assert settling.look(fingerprints(b"new"), 0.0) is False
    assert settling.due_at == QUIET_S
    assert settling.look(fingerprints(b"new"), QUIET_S - STEP_S) is False
    assert settling.look(fingerprints(b"new"), QUIET_S) is True


def test_daemon_waits_while_a_closed_file_still_changes(settling: Settling) -> None:
    """The contents are compared, because a coarse clock may give both versions the same time."""
    settling.note(TEMPLATE, FileChange.CLOSED, 0.0)
    settling.look(fingerprints(b"new"), 0.0)
    assert settling.look(fingerprints(b"wen"), QUIET_S) is False
    assert settling.look(fingerprints(b"wen"), 2 * QUIET_S) is True


def test_daemon_waits_for_an_open_file_to_be_closed(settling: Settling) -> None:
    """Its writer pauses in the middle of the file for longer than the quiet time."""
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.0)
    assert settling.look(fingerprints(b""), 0.0) is False
    assert settling.look(fingerprints(b"half"), 0.5) is False
    assert settling.look(fingerprints(b"half"), 5.0) is False
    settling.note(TEMPLATE, FileChange.CLOSED, 5.0)
    settling.look(fingerprints(b"whole"), 5.0)
    assert settling.look(fingerprints(b"whole"), 5.0 + QUIET_S) is True


def test_file_that_is_never_closed_is_read_after_a_longer_quiet_time(settling: Settling) -> None:
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.0)
    settling.look(fingerprints(b"new"), 0.0)
    assert settling.look(fingerprints(b"new"), OPEN_QUIET_S - STEP_S) is False
    assert settling.look(fingerprints(b"new"), OPEN_QUIET_S) is True


def test_file_that_always_changes_is_read_after_the_maximum_wait(settling: Settling) -> None:
    """Otherwise the edit of the other file would wait forever."""
    settling.note(SETTINGS, FileChange.REPLACED, 0.0)
    now, turns = 0.0, 0
    while not settling.look(fingerprints(str(turns).encode()), now):
        settling.note(TEMPLATE, FileChange.WRITTEN, now)
        turns += 1
        now += 1.0
        assert now <= MAX_WAIT_S + 1.0
    assert now >= MAX_WAIT_S


def test_chmod_does_not_end_the_wait_for_a_writer(settling: Settling) -> None:
    """`install` sets the mode while it has the file open."""
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.0)
    settling.note(TEMPLATE, FileChange.TOUCHED, 0.0)
    settling.look(fingerprints(b"half"), 0.0)
    assert settling.look(fingerprints(b"half"), 1.0) is False


def test_request_to_read_does_not_end_the_wait_for_a_writer(settling: Settling) -> None:
    """SIGHUP makes the daemon read the files as soon as they are complete."""
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.0)
    settling.note(TEMPLATE, FileChange.ASKED, 0.0)
    assert settling.look(fingerprints(b"half"), 0.0) is False
    assert settling.look(fingerprints(b"half"), 1.0) is False


def test_request_to_read_is_answered_at_once(settling: Settling) -> None:
    """No file has changed."""
    settling.note(TEMPLATE, FileChange.ASKED, 0.0)
    assert settling.look(fingerprints(b"old"), 0.0) is True


@pytest.mark.parametrize(("content", "wait_s"), [(b"", OPEN_QUIET_S), (b"new", QUIET_S)])
def test_daemon_waits_longer_for_a_created_file_that_is_empty(
    settling: Settling, content: bytes, wait_s: float
) -> None:
    """A file moved from another directory is complete at once. A file that a program has just created is empty."""
    settling.note(TEMPLATE, FileChange.CREATED, 0.0)
    settling.look(fingerprints(content), 0.0)
    assert settling.due_at == wait_s


def test_change_without_a_file_event_is_found(settling: Settling) -> None:
    """Behind a link, no event reports the close, so the quiet time is longer."""
    assert settling.look(fingerprints(b"new"), 0.0) is False
    assert settling.due_at == UNSEEN_QUIET_S
    assert settling.look(fingerprints(b"new"), UNSEEN_QUIET_S) is True


def test_file_event_overrides_a_change_found_before(settling: Settling) -> None:
    """The files may be examined before the event arrives."""
    settling.look(fingerprints(b"new"), 0.0)
    settling.note(TEMPLATE, FileChange.REPLACED, 0.1)
    assert settling.due_at == 0.1
    assert settling.look(fingerprints(b"new"), 0.1) is True


def test_files_that_are_edited_together_are_read_together(settling: Settling) -> None:
    """The settings are complete, the template is still being written."""
    settling.note(SETTINGS, FileChange.REPLACED, 0.0)
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.0)
    assert settling.look(fingerprints(b"half", b"new"), 0.0) is False
    settling.note(TEMPLATE, FileChange.CLOSED, 1.0)
    settling.look(fingerprints(b"whole", b"new"), 1.0)
    assert settling.look(fingerprints(b"whole", b"new"), 1.0 + QUIET_S) is True


def test_removed_file_is_reported_after_a_quiet_time(settling: Settling) -> None:
    """Some editors remove the file for a moment."""
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.0)
    settling.note(TEMPLATE, FileChange.GONE, 0.0)
    assert settling.look(GONE, 0.0) is False
    assert settling.look(GONE, ABSENT_QUIET_S - STEP_S) is False
    assert settling.look(GONE, ABSENT_QUIET_S) is True


def test_file_that_is_removed_and_created_again_is_one_edit(settling: Settling) -> None:
    """The daemon does not read the moment without the file."""
    settling.note(TEMPLATE, FileChange.GONE, 0.0)
    assert settling.look(GONE, 0.3) is False
    settling.note(TEMPLATE, FileChange.CREATED, 0.3)
    settling.note(TEMPLATE, FileChange.WRITTEN, 0.3)
    settling.note(TEMPLATE, FileChange.CLOSED, 0.3)
    assert settling.look(fingerprints(b"new"), 0.3) is False
    assert settling.look(fingerprints(b"new"), 0.3 + QUIET_S) is True


@pytest.mark.parametrize("change", [FileChange.CLOSED, FileChange.REPLACED, FileChange.TOUCHED, FileChange.UNSEEN])
def test_empty_file_is_read_after_a_quiet_time(settling: Settling, change: FileChange) -> None:
    """A tool that empties a file usually fills it a moment later."""
    settling.note(TEMPLATE, change, 0.0)
    assert settling.look(fingerprints(b""), 0.0) is False
    assert settling.look(fingerprints(b""), ABSENT_QUIET_S - STEP_S) is False
    assert settling.look(fingerprints(b""), ABSENT_QUIET_S) is True


def test_fifo_is_read_after_a_short_quiet_time(settling: Settling) -> None:
    """A FIFO has no writer to wait for."""
    settling.note(TEMPLATE, FileChange.CREATED, 0.0)
    fifo = {TEMPLATE: FileState((2, 0)), SETTINGS: fingerprint(b"s")}
    assert settling.look(fifo, 0.0) is False
    assert settling.look(fifo, ABSENT_QUIET_S) is True


def test_missing_file_is_read_at_once_on_request(settling: Settling) -> None:
    settling.note(TEMPLATE, FileChange.ASKED, 0.0)
    assert settling.look(GONE, 0.0) is True


def test_missing_and_unreadable_files_have_a_fingerprint(tmp_path: Path) -> None:
    """Their creation or an edit changes the fingerprint."""
    file = tmp_path / "a.j2"
    absent = states_of_files([file])
    file.mkdir()
    folder = states_of_files([file])
    file.rmdir()
    file.write_text("a", encoding="utf-8")
    text = states_of_files([file])
    file.write_text("b", encoding="utf-8")
    looks = [absent, folder, text, states_of_files([file])]
    assert all(one != other for index, one in enumerate(looks) for other in looks[:index])
