"""Logs of a collector: the search for it, and following its file with the real program."""

import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from compose.containers.engine import COMPOSE_FILE
from demo.logs.collected import (
    LOOK_AGAIN_S,
    CollectedFollower,
    Collector,
    follow_command,
    lines_after,
    parse_collector,
)
from demo.logs.lines import FOLLOW_S
from demo.waiting import ask_until

LARGEST_PAST = 2000
WITHIN_S = 60.0


def described(image: str, **labels: str) -> dict[str, Any]:
    """Return a container of a project as `docker inspect` describes it."""
    named = {f"com.docker.compose.project{name}": value for name, value in labels.items()}
    return {"Id": "1", "Config": {"Image": image, "Labels": named}, "State": {"StartedAt": "2026-01-02T03:04:05Z"}}


# --- which collectors there are ---------------------------------------------------------------------------------


@pytest.mark.parametrize("image", ["rosterd-logs:dev", "rosterd-logs"])
def test_container_with_our_image_is_a_collector(image: str) -> None:
    """Its Compose file and its project do not matter."""
    assert parse_collector(described(image)) == Collector("1", "", "2026-01-02T03:04:05Z")


@pytest.mark.parametrize("file", ["compose/compose.yaml", str(COMPOSE_FILE), f"/other.yaml,{COMPOSE_FILE}"])
def test_container_of_our_compose_file_is_a_collector(file: str) -> None:
    """Compose 1 records the path as given, Compose 2 the absolute path. The image may have another name."""
    labels = {"": "p", ".config_files": file, ".working_dir": str(COMPOSE_FILE.parent)}
    assert parse_collector(described("registry/logs:1", **labels)) == Collector("1", "p", "2026-01-02T03:04:05Z")


@pytest.mark.parametrize("labels", [{}, {".config_files": "compose.yaml", ".working_dir": "/elsewhere"}])
def test_service_of_the_same_name_in_another_project_is_no_collector(labels: dict[str, str]) -> None:
    """`logs` is a common name."""
    assert parse_collector(described("theirs/rosterd-logs:1", **labels)) is None


# --- following --------------------------------------------------------------------------------------------------


class Collected:
    """A collector's directory, its follower, and the notices printed meanwhile."""

    def __init__(self, folder: Path) -> None:
        self.file = folder / "all.jsonl"
        self.process_id = folder / "pid"
        self.is_there = True
        self.notices: list[str] = []
        self.follower = CollectedFollower(self.find, self.notices.append)
        self.came: list[str] = []

    def find(self) -> list[str] | None:
        """Return the command that follows the file, or None without a collector. The command records its process id."""
        noting = ["sh", "-c", 'echo $$ >"$0"; exec "$@"', str(self.process_id)]
        return [*noting, *follow_command(self.file.parent, LARGEST_PAST)] if self.is_there else None

    def write(self, *texts: str) -> None:
        """Append lines as the collector does."""
        with self.file.open("a") as file:
            file.writelines(json.dumps({"node": "n", "program": "p", "text": text}) + "\n" for text in texts)

    def look(self) -> list[str]:
        """Return the lines that arrived since the last call."""
        return [line.text for line in self.follower.new_lines()]

    async def wait_for(self, *texts: str) -> None:
        """Wait until exactly these lines have arrived, in this order."""
        self.came = []

        def is_all() -> bool:
            self.came += self.look()
            return len(self.came) >= len(texts)

        await ask_until(is_all, WITHIN_S, "the lines")
        assert self.came == list(texts)


@pytest.fixture
def collected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Collected]:
    """A collector without any lines."""
    monkeypatch.setattr("demo.logs.collected.QUIET_S", WITHIN_S)
    monkeypatch.setattr("demo.logs.collected.CLOSE_WITHIN_S", WITHIN_S)
    made = Collected(tmp_path)
    yield made
    made.follower.close()


async def test_existing_lines_are_returned_first_and_new_ones_once(collected: Collected) -> None:
    """An incomplete line is returned when it is complete."""
    collected.write("one", "two")
    assert collected.look() == ["one", "two"]

    collected.write("three")
    await collected.wait_for("three")
    with collected.file.open("a") as file:
        file.write('{"node": "n", "program": "p", ')
    assert collected.look() == []
    with collected.file.open("a") as file:
        file.write('"text": "four"}\n')
    await collected.wait_for("four")


async def test_incomplete_last_line_is_completed(collected: Collected) -> None:
    """The collector may be writing a line when following starts."""
    collected.file.write_text('{"node": "n", "program"')
    assert collected.look() == []
    with collected.file.open("a") as file:
        file.write(': "p", "text": "one"}\n')
    await collected.wait_for("one")


def test_long_history_is_limited_to_its_last_part(collected: Collected) -> None:
    """The line that was cut is left out."""
    collected.write(*map(str, range(1000)))
    found = collected.look()
    assert 10 < len(found) < LARGEST_PAST
    assert found == [str(number) for number in range(1000 - len(found), 1000)]


async def test_rotated_file_is_followed(collected: Collected) -> None:
    """The history includes the rotated file. A rotation during following leads to the new file."""
    collected.write("one")
    collected.file.rename(collected.file.with_suffix(".jsonl.1"))
    collected.write("two")
    assert collected.look() == ["one", "two"]

    collected.file.rename(collected.file.with_suffix(".jsonl.1"))
    collected.write("three")
    await collected.wait_for("three")


async def test_collector_without_a_file_is_followed(collected: Collected) -> None:
    """Its first line is returned as a new one."""
    assert collected.look() == []
    collected.write("one")
    await collected.wait_for("one")


async def test_collector_is_followed_again_after_a_restart(collected: Collected) -> None:
    """The end and the return are reported, and the lines after the last known one are returned."""
    collected.write("one", "two")
    assert collected.look() == ["one", "two"]
    assert collected.follower.pause_s == FOLLOW_S

    collected.is_there = False
    os.killpg(int(collected.process_id.read_text()), signal.SIGKILL)
    await ask_until(lambda: not collected.look() and bool(collected.notices), WITHIN_S, "the report of the end")
    assert collected.look() == []
    assert collected.follower.pause_s == LOOK_AGAIN_S

    collected.write("two", "three")
    collected.is_there = True
    await collected.wait_for("three")
    assert collected.notices == ["the log collector has ended; waiting for another", "the log collector is there again"]


def test_all_lines_of_a_new_collector_are_returned(collected: Collected) -> None:
    """Its file does not have the last known line."""
    collected.write("one")
    assert collected.look() == ["one"]
    collected.follower.close()
    collected.file.write_text("")
    collected.write("two")
    assert collected.look() == ["two"]


@pytest.mark.parametrize("command", [["false"], ["sh", "-c", "echo x"]])
def test_failed_follower_is_started_again(command: list[str]) -> None:
    """The container may be removed at the wrong moment."""
    follower = CollectedFollower(lambda: command, print)
    assert follower.new_lines() == []
    assert follower.pause_s == LOOK_AGAIN_S


async def test_follower_ends_with_all_its_child_processes(collected: Collected) -> None:
    """It ends when its standard input is closed."""
    collected.write("one")
    collected.look()
    group = int(collected.process_id.read_text())
    os.killpg(group, 0)
    collected.follower.close()

    with pytest.raises(ProcessLookupError):
        os.killpg(group, 0)


@pytest.mark.parametrize(
    ("lines", "seen", "expected"),
    [
        ([b"a", b"b", b"c"], b"b", [b"c"]),
        ([b"a", b"b", b"a", b"c"], b"a", [b"c"]),
        ([b"a", b"b"], b"b", []),
        ([b"a", b"b"], b"x", [b"a", b"b"]),
        ([], b"x", []),
    ],
)
def test_lines_after_the_last_known_line_are_returned(lines: list[bytes], seen: bytes, expected: list[bytes]) -> None:
    """All lines are returned if the known line is missing."""
    assert lines_after(lines, seen) == expected
