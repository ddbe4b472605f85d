"""`rosterd events` beside a real daemon: past and new events, also over a restart of the daemon."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from testbed.balancer import Balancer


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    """A running balancer with one web node."""
    with Balancer(tmp_path) as made:
        made.start()
        made.wait_served(made.add_web())
        yield made


@contextmanager
def following(balancer: Balancer, tmp_path: Path, *options: str) -> Iterator[Path]:
    """Follow events in a process of its own until Ctrl-C; its output is in the file, and its exit code is 0."""
    output = tmp_path / "followed"
    command = [sys.executable, "-m", "rosterd", "events", "--follow", *options]
    environment = os.environ | {"ROSTERD_SETTINGS": str(balancer.daemon.settings_file)}
    with (
        output.open("w") as out,
        subprocess.Popen(command, stdout=out, stderr=subprocess.STDOUT, env=environment) as it,
    ):
        try:
            yield output
            it.send_signal(signal.SIGINT)
            assert it.wait(60) == 0
        finally:
            it.kill()


def names(text: str) -> list[str]:
    """Return the names of the events that were printed as JSON."""
    return [json.loads(line)["event"] for line in text.splitlines() if line.startswith("{")]


def test_past_events_are_printed_in_order(balancer: Balancer) -> None:
    """They begin with the start of the daemon; `-n` limits them to the newest ones."""
    printed = balancer.daemon.command("events", "--json")
    assert printed.returncode == 0
    found = names(printed.stdout)
    assert found[0] == "daemon.started"
    assert found.index("member.joined") < found.index("servers.changed")

    def listed(*options: str) -> list[str]:
        return names(balancer.daemon.command("events", "--json", *options).stdout)

    balancer.until(lambda: listed("-n", "2") == listed()[-2:], "the newest two")  # a problem may end in between
    assert balancer.daemon.command("events", "-n", "0").returncode == 2


def test_each_event_is_printed_as_a_line_with_time_trace_and_fields(balancer: Balancer) -> None:
    joined = balancer.daemon.events("member.joined")[-1]
    line = [line for line in balancer.daemon.command("events").stdout.splitlines() if "member.joined" in line][-1]
    assert joined["trace"] in line.split()
    assert f"member={joined['member']}" in line
    assert line.startswith(joined["time"][:10])


def test_following_continues_over_a_restart_of_the_daemon(balancer: Balancer, tmp_path: Path) -> None:
    """The command reports the lost connection, and prints every event of the new daemon once."""
    with following(balancer, tmp_path, "--json", "-n", "1") as output:
        balancer.until(lambda: names(output.read_text()), "the newest event")
        node = balancer.add_web()
        balancer.until(lambda: "member.joined" in names(output.read_text()), "the join to be followed")
        balancer.restart_daemon()
        balancer.until(lambda: "daemon.ready" in names(output.read_text()), "the new daemon to be followed")
        balancer.remove(node)
        balancer.until(lambda: "member.left" in names(output.read_text()), "the leave to be followed")
    text = output.read_text()
    assert "trying again" in text
    found = names(text)
    assert found.index("daemon.stopped") < found.index("daemon.started") < found.index("member.left")
    ids = [json.loads(line)["id"] for line in text.splitlines() if line.startswith("{")]
    assert len(ids) == len(set(ids))


def test_events_without_a_daemon_are_an_error(balancer: Balancer) -> None:
    """This holds with `--follow` too, if no daemon answers at the start."""
    assert balancer.daemon.end() == 0
    for options in ([], ["--follow"]):
        printed = balancer.daemon.command("events", *options)
        assert printed.returncode == 7
        assert "no rosterd responds at" in printed.stderr
