"""The format of log lines, in a process of its own, since logging is configured for a whole process."""

import json
import subprocess
import sys
from functools import cache

import pytest

SECRET = "correct horse"  # noqa: S105  a test's own

SCRIPT = """
import asyncio, logging, sys, time
import structlog
from rosterd.telemetry.logging import configure
from rosterd.telemetry.logging import StdlibLogs
from rosterd.telemetry.logging import LogWriter

seen = []

def keep(_logger, _method, event):
    seen.append(event["event"])
    return event

def admit(_logger, _method, event):
    if event["event"] == "member.updated":
        raise structlog.DropEvent
    return event

early = structlog.get_logger("early")
writer = LogWriter(sys.stderr.fileno())
configure(sys.argv[1], sys.argv[2], admit, keep, writer, StdlibLogs(time.monotonic))
log = structlog.get_logger("late")

def fail():
    key = "correct " + "horse"
    raise ValueError("it broke")

early.info("member.joined", member="web-1", weight=7)
log.debug("member.seen")
log.info("member.updated", member="web-1")
try:
    fail()
except ValueError:
    log.exception("reconcile.failed")

async def speak():
    logging.getLogger("library").info("chatter")
    logging.getLogger("library").warning("something is wrong")

asyncio.run(speak())
writer.close()
"""


@cache
def written(level: str, style: str) -> str:
    """Return the script's standard error; its standard output must be empty."""
    command = [sys.executable, "-c", SCRIPT, level, style]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert result.stdout == ""
    return result.stderr


@pytest.mark.parametrize("style", ["json", "auto"])
def test_log_without_a_terminal_is_json(style: str) -> None:
    """Each line is an object: time, level and event, and then the fields in the order of the call."""
    joined, failed, library = written("info", style).splitlines()
    line = json.loads(joined)
    assert list(line) == ["time", "level", "event", "member", "weight"]
    assert line.pop("time").endswith("Z")
    assert line == {"event": "member.joined", "level": "info", "member": "web-1", "weight": 7}
    assert (json.loads(failed)["event"], json.loads(failed)["level"]) == ("reconcile.failed", "error")
    line = json.loads(library)
    assert (line["event"], line["library"], line["error"]) == ("library.warned", "library", "something is wrong")


@pytest.mark.parametrize("style", ["json", "console"])
def test_traceback_has_no_values_of_variables(style: str) -> None:
    """One of them may be a secret."""
    text = written("info", style)
    assert "it broke" in text
    assert "fail" in text
    assert SECRET not in text


def test_lines_below_the_level_are_not_written() -> None:
    assert "member.seen" in written("debug", "json")
    assert "member.seen" not in written("info", "json")
    assert "member.joined" not in written("error", "json")
    assert "reconcile.failed" in written("error", "json")
