from datetime import UTC, datetime
from typing import TYPE_CHECKING

import pytest

from demo.logs.lines import LARGEST_BACKLOG, Follower, Line, LineFilter, parse_line, passes, shown

if TYPE_CHECKING:
    from pathlib import Path

GOOD_REQUEST = (
    "2026-01-31T10:20:30.123Z haproxy[7]: 127.0.0.1:5 [31/Jan/2026:10:20:30.120] traffic nodes/web1-ab "
    '0/0/1/2/3 200 250 - - ---- 1/1/0/0/0 0/0 "GET / HTTP/1.1"'
)
AT = datetime(2026, 1, 31, 10, 20, 30, 123000, UTC)


def line(program: str, raw: str) -> Line:
    """Return a parsed line of a log."""
    found = parse_line("web1", program, raw)
    assert found is not None
    return found


# --- parsing ----------------------------------------------------------------------------------------------------


def test_structured_line_has_its_event_and_fields() -> None:
    """Fields keep their order and have quotes only if needed. The node is left out, because it has its own column."""
    raw = (
        '{"servers": 3, "event": "proxy.reloaded", "level": "warning", "time": "2026-01-31T10:20:30.123Z",'
        ' "node": "web1", "why": "a b", "members": ["x joined", "y left"], "error": "", "n": null}'
    )
    text = 'servers=3 why="a b" members=[x joined, y left] error="" n=null'
    assert line("rosterd", raw) == Line(AT, "web1", "rosterd", "warning", "proxy.reloaded", text)


def test_field_with_another_node_is_shown() -> None:
    """`node` is left out only if it repeats the column."""
    assert line("rosterd", '{"event": "member.joined", "node": "web2"}').text == "node=web2"


@pytest.mark.parametrize("raw", ['{"event": 5}', '{"half', "[1]", '{"message": "x"}'])
def test_json_without_an_event_is_shown_unchanged(raw: str) -> None:
    """Only lines of our own programs are structured."""
    assert line("app", raw) == Line(None, "web1", "app", "info", "", raw)


def test_time_of_serf_is_read_as_local_time() -> None:
    """The agent writes its time and level before the text."""
    found = line("serf", "    2026/01/31 10:20:30 [WARN] agent: Join failed")
    local = datetime(2026, 1, 31, 10, 20, 30).astimezone()

    assert (found.at, found.level, found.text) == (local, "warning", "agent: Join failed")


def test_time_of_supervisord_is_read_as_local_time() -> None:
    """It has milliseconds."""
    found = line("supervisord", "2026-01-31 10:20:30,123 INFO spawned: 'app' with pid 7")
    local = datetime(2026, 1, 31, 10, 20, 30, 123000).astimezone()

    assert (found.at, found.level, found.text) == (local, "info", "spawned: 'app' with pid 7")


def test_line_of_the_haproxy_master_has_a_level_and_no_time() -> None:
    """The master writes to standard error without a time."""
    found = line("haproxy", "[ALERT]    (7) : Cannot bind socket")
    assert (found.at, found.level, found.text) == (None, "error", "(7) : Cannot bind socket")


@pytest.mark.parametrize("raw", ["", "   \n", "\t"])
def test_empty_line_is_skipped(raw: str) -> None:
    """Serf's banner has many empty lines."""
    assert parse_line("web1", "serf", raw) is None


@pytest.mark.parametrize("raw", ["2026/13/99 99:99:99 [INFO] x", "2026-99-31T10:20:30.123Z x"])
def test_line_with_an_invalid_time_is_shown_without_it(raw: str) -> None:
    assert line("serf", raw).at is None


# --- filters ----------------------------------------------------------------------------------------------------


def test_successful_requests_are_hidden_by_default() -> None:
    """A hundred requests a second would hide all other lines."""
    request = line("access", GOOD_REQUEST)

    assert not passes(request, LineFilter())
    assert passes(request, LineFilter(program="access"))


@pytest.mark.parametrize(
    "raw",
    [
        GOOD_REQUEST.replace(" 200 ", " 503 "),
        GOOD_REQUEST.replace(" 200 ", " -1 "),
        GOOD_REQUEST.replace(" ---- ", " SH-- "),
        "2026-01-31T10:20:30.123Z haproxy[7]: Server nodes/web1-ab is DOWN.",
    ],
)
def test_errors_and_server_changes_in_the_access_log_are_shown(raw: str) -> None:
    """The cases are a server error, two broken sessions and a message about a server."""
    assert passes(line("access", raw), LineFilter())


@pytest.mark.parametrize(
    ("chosen", "expected"),
    [
        (LineFilter(), True),
        (LineFilter(node="web*"), True),
        (LineFilter(node="balancer,web1"), True),
        (LineFilter(node="web2"), False),
        (LineFilter(event="member.*"), True),
        (LineFilter(event="proxy.*"), False),
        (LineFilter(node="web1", program="serf"), False),
    ],
)
def test_line_has_to_match_each_given_pattern(chosen: LineFilter, expected: bool) -> None:  # noqa: FBT001  a table of expectations
    assert passes(line("rosterd", '{"event": "member.joined"}'), chosen) is expected


def test_event_pattern_excludes_plain_text() -> None:
    """Only structured lines have an event."""
    assert not passes(line("serf", "text"), LineFilter(event="*"))


def test_markup_in_a_log_line_is_shown_as_text() -> None:
    """A member's name cannot colour the terminal or break the display."""
    assert shown(line("serf", "[bold]x[/] [/nope]")).plain.endswith("[bold]x[/] [/nope]")


@pytest.mark.parametrize(
    ("raw", "expected"),
    [
        ("    2026/01/31 10:20:30 [INFO] serf: EventMemberJoin: a\x1b[2Jb 127.9.9.9", "a\\x1b[2Jb"),
        ('{"event": "member.joined", "member": "a\\u001b[2Jb"}', "member=a\\x1b[2Jb"),
        ('{"event": "member.joined", "members": ["a\\u202eb"]}', "members=[a\\u202eb]"),
    ],
)
def test_control_characters_in_a_name_are_escaped(raw: str, expected: str) -> None:
    """Escape sequences and reversed text in a member's name must not affect the terminal."""
    text = shown(line("serf", raw)).plain
    assert expected in text
    assert text.isprintable()


# --- following --------------------------------------------------------------------------------------------------


def log_file(directory: Path, node: str, program: str) -> Path:
    """Create the empty log of a program."""
    path = directory / node / "logs" / f"{program}.log"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    return path


def texts(follower: Follower) -> list[str]:
    """Return the texts of the new lines."""
    return [found.text for found in follower.new_lines()]


def test_lines_of_all_nodes_are_merged_by_time(tmp_path: Path) -> None:
    """Lines of one file keep their order."""
    log_file(tmp_path, "a", "syslog").write_text("2026-01-01T00:00:01.0Z one\nno time\n2026-01-01T00:00:04.0Z four\n")
    log_file(tmp_path, "b", "syslog").write_text("2026-01-01T00:00:00.5Z zero\n2026-01-01T00:00:03.0Z three\n")

    assert texts(Follower(tmp_path)) == ["zero", "one", "no time", "three", "four"]


def test_line_without_a_time_has_the_time_at_which_it_was_written(tmp_path: Path) -> None:
    """HAProxy's own lines have no time. The time of lines that existed before the first look is unknown."""
    path = log_file(tmp_path, "a", "haproxy")
    path.write_text("[NOTICE]   (7) : New worker (8) forked\n")
    follower = Follower(tmp_path)
    assert [found.at for found in follower.new_lines()] == [None]

    with path.open("a") as log:
        log.write("[WARNING]  (8) : Server nodes/web1 is DOWN\n")
    came_at = datetime.fromtimestamp(path.stat().st_mtime, UTC)
    assert [found.at for found in follower.new_lines()] == [came_at]


def test_each_line_is_shown_once_when_it_is_complete(tmp_path: Path) -> None:
    path = log_file(tmp_path, "a", "app")
    follower = Follower(tmp_path)
    for added, expected in (("one\ntw", ["one"]), ("o\n", ["two"]), ("", [])):
        with path.open("a") as log:
            log.write(added)
        assert texts(follower) == expected


def test_rotated_and_new_files_are_read_from_their_start(tmp_path: Path) -> None:
    """A missing file is no error."""
    path = log_file(tmp_path, "a", "app")
    path.write_text("one\ntwo\n")
    follower = Follower(tmp_path)
    assert texts(follower) == ["one", "two"]

    path.rename(path.with_suffix(".log.1"))
    path.write_text("three\n")
    assert texts(follower) == ["three"]
    path.write_text("4\n")
    assert texts(follower) == ["4"]
    path.unlink()
    assert texts(follower) == []


def test_long_file_is_read_from_near_its_end(tmp_path: Path) -> None:
    """The first look reads at most the last megabyte, and no partial line."""
    path = log_file(tmp_path, "a", "app")
    path.write_text("x" * LARGEST_BACKLOG + "\nlast\n")
    assert texts(Follower(tmp_path)) == ["last"]
