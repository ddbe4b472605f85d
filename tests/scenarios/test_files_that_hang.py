"""Settings and templates that block their reader: FIFOs, files on a mount that hangs, and endless templates.

None of them blocks the daemon: a web node that joins is served, the admin interface answers, and SIGTERM ends it.
"""

import os
import re
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.config.editing.last_good import GOOD_TEMPLATE
from testbed.balancer import Balancer, replace
from tests.support.hanging import ENVIRON, hanging
from tests.support.rendering import command_line, rendering_processes

WITHIN_S = 60.0
SILENT_S = 5.0
"""A daemon that does not answer for so long hangs: normally it answers within milliseconds."""

MAX_GROWTH_MB = 20.0
"""The memory that the daemon may gain by an endless template, which could take hundreds of megabytes in a moment."""

IS_FIFO = "it is a FIFO: put a regular file in its place"
ENDLESS = "{% for a in range(100000) %}{% for b in range(100000) %}{% endfor %}{% endfor %}\n"


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A balancer with one web node; calls for its files can be made to block."""
    with Balancer(tmp_path_factory.mktemp("b")) as made:
        made.daemon.environ = ENVIRON
        made.start()
        made.wait_served(made.add_web())
        yield made


@pytest.fixture
def balancer(running: Balancer) -> Iterator[Balancer]:
    """The same balancer; files and daemon are restored afterwards."""
    template, settings = running.template.read_text(), running.daemon.settings_file.read_text()
    yield running
    if running.daemon.process is None or running.daemon.process.poll() is not None:
        replace(running.template, template)
        replace(running.daemon.settings_file, settings)
        running.daemon.start()
        running.wait_converged()
    else:
        running.put_back(template, settings)


def put_fifo(path: Path) -> None:
    """Put a FIFO in the place of a file."""
    beside = path.with_name(f"{path.name}~")
    os.mkfifo(beside)
    beside.replace(path)


def assert_serves_a_node_that_joins(balancer: Balancer) -> None:
    """Make a web node join and leave, and check that it serves meanwhile."""
    web = balancer.add_web()
    balancer.wait_served(web)
    assert balancer.daemon.get("/healthz") != {}
    balancer.remove(web)


def renderer(balancer: Balancer) -> int:
    """Return the daemon's process that renders, when the short-lived process for a trial has ended."""

    def only_one() -> int:
        found = rendering_processes(balancer.daemon.pid)
        return found[0] if len(found) == 1 else 0

    return balancer.until(only_one, "one process that renders", WITHIN_S)


def resident_mb(pid: int) -> float:
    """Return the resident memory of a process in megabytes."""
    (line,) = (line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith("VmRSS:"))
    return int(line.split()[1]) * 1024 / 1_000_000


def test_fifo_in_place_of_the_template_is_an_edit_that_is_rejected(balancer: Balancer) -> None:
    """A daemon that starts with the FIFO uses the last good template."""
    mark = balancer.daemon.mark()
    put_fifo(balancer.template)
    line = balancer.daemon.wait_event("config.candidate_rejected", mark, WITHIN_S)
    assert line["error"].startswith(f"{balancer.template}: cannot be read: {IS_FIFO}")
    done = balancer.daemon.command("check")
    assert (done.returncode, done.stdout) == (4, "")
    assert done.stderr.startswith(f"rosterd: {balancer.template}: cannot be read: {IS_FIFO}")
    assert balancer.daemon.end(within=WITHIN_S) == 0
    mark = balancer.daemon.mark()
    balancer.daemon.start()
    balancer.daemon.wait_event("config.candidate_rejected", mark, WITHIN_S)
    assert_serves_a_node_that_joins(balancer)


def test_fifo_in_place_of_the_settings_is_an_edit_that_is_rejected(balancer: Balancer) -> None:
    settings, mark = balancer.daemon.settings_file, balancer.daemon.mark()
    put_fifo(settings)
    line = balancer.daemon.wait_event("config.candidate_rejected", mark, WITHIN_S)
    assert line["error"] == f"{settings}: cannot be read: {IS_FIFO}"
    done = balancer.daemon.command("check")
    assert (done.returncode, done.stderr) == (3, f"rosterd: {settings}: cannot be read: {IS_FIFO}\n")


def test_fifo_in_place_of_a_file_that_the_daemon_writes_does_not_block_it(balancer: Balancer) -> None:
    balancer.wait_converged()
    kept = balancer.directory / GOOD_TEMPLATE
    for path in (balancer.haproxy.config, kept):
        put_fifo(path)
    mark = balancer.daemon.mark()
    balancer.edit_template(balancer.template.read_text().replace("\nglobal\n", "\nglobal\n    # edited\n"))
    assert IS_FIFO in balancer.daemon.wait_event("reload.failed", mark)["error"]
    web = balancer.add_web()
    balancer.until(lambda: web.address in balancer.answering(), "the node that joins to serve")
    balancer.haproxy.config.unlink()
    balancer.wait_converged()
    balancer.until(kept.is_file, "the copy of the template to be a file again")
    balancer.remove(web)


def test_endless_template_is_an_edit_that_is_rejected(balancer: Balancer) -> None:
    """It is rendered in a process with limits: members that join are served with the last good template."""
    mark, before_mb = balancer.daemon.mark(), resident_mb(balancer.daemon.pid)
    replace(balancer.template, balancer.template.read_text() + ENDLESS)
    assert_serves_a_node_that_joins(balancer)
    line = balancer.daemon.wait_event("config.candidate_rejected", mark, WITHIN_S)
    # On a machine under heavy load, the process may get less than two seconds of processor time in thirty seconds.
    assert re.search(
        "takes more than 2 s of processor time: is there a loop|was not rendered within 30 s", line["error"]
    )
    assert resident_mb(balancer.daemon.pid) < before_mb + MAX_GROWTH_MB
    assert renderer(balancer)
    balancer.daemon.only_event("config.candidate_rejected", mark)


def test_file_whose_reading_blocks_is_an_edit_that_is_rejected(balancer: Balancer) -> None:
    """A thread is blocked in the kernel; one SIGTERM ends the daemon in order all the same."""
    mark = balancer.daemon.mark()
    with hanging(balancer.template):
        line = balancer.daemon.wait_event("config.candidate_rejected", mark, WITHIN_S)
        assert "not read within 5 s: is the file system responding?" in line["error"]
    balancer.daemon.wait_event("config.candidate_accepted", mark, WITHIN_S)
    assert balancer.daemon.events("config.candidate_loaded", mark) == []
    with hanging(balancer.template):
        assert_serves_a_node_that_joins(balancer)  # this takes longer than the time between two readings of the files
        assert balancer.daemon.end(within=WITHIN_S) == 0


def test_directory_that_hangs_does_not_block_a_reload(balancer: Balancer) -> None:
    """The template names the directory, but only HAProxy uses it."""
    place, mark = balancer.directory / "away", balancer.daemon.mark()
    place.mkdir()
    edited = balancer.template.read_text().replace("\nglobal\n", f"\nglobal\n    stats socket {place}/more.sock\n")
    with hanging(place):
        balancer.edit_template(edited)
        balancer.daemon.wait_event("proxy.reloaded", mark, WITHIN_S)
        assert_serves_a_node_that_joins(balancer)
        assert balancer.daemon.command("check").returncode == 0


def test_edit_with_a_port_in_use_is_rejected_although_a_directory_hangs(balancer: Balancer) -> None:
    """Otherwise the new worker would take the traffic away from the old one for a moment, and fail."""
    place, mark = balancer.directory / "away", balancer.daemon.mark()
    place.mkdir(exist_ok=True)
    with socket.socket() as other:
        other.bind((balancer.address, 0))
        other.listen()
        taken = f"{balancer.address}:{other.getsockname()[1]}"
        edited = balancer.template.read_text().replace("\nglobal\n", f"\nglobal\n    stats socket {place}/more.sock\n")
        with hanging(place):
            balancer.edit_template(f"{edited}\nfrontend more\n    mode http\n    bind {taken}\n")
            line = balancer.daemon.wait_event("config.candidate_rejected", mark, WITHIN_S)
            checked = balancer.daemon.command("check")
    assert f"bind {taken}: the port" in line["error"]
    assert f"bind {taken}: the port" in checked.stderr
    assert balancer.daemon.events("proxy.reloaded", mark) == []


def test_second_sigterm_ends_a_daemon_whose_loop_hangs(balancer: Balancer) -> None:
    """The daemon's own configuration file is on a disk that hangs. HAProxy continues to serve."""
    worker = balancer.running().pid
    with hanging(balancer.haproxy.config):
        balancer.until(lambda: not balancer.daemon.get("/healthz", SILENT_S), "the loop to hang", WITHIN_S)
        process = balancer.daemon.process
        assert process is not None
        process.send_signal(signal.SIGTERM)
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(1.0)
        assert balancer.daemon.end(within=WITHIN_S) == -signal.SIGTERM
    assert balancer.running().pid == worker


def test_process_that_renders_is_replaced_when_it_is_killed_and_ends_with_the_daemon(balancer: Balancer) -> None:
    """It has none of the daemon's sockets, and the kernel kills it first when memory is short."""
    mark, before = balancer.daemon.mark(), renderer(balancer)
    os.kill(before, signal.SIGKILL)
    assert_serves_a_node_that_joins(balancer)
    assert balancer.daemon.events("config.candidate_rejected", mark) == []
    process = renderer(balancer)
    assert process != before
    opened = {int(each.name): str(each.readlink()) for each in Path(f"/proc/{process}/fd").iterdir()}
    assert opened.pop(0).startswith("socket:")
    assert opened == {1: "/dev/null", 2: "/dev/null"}
    assert Path(f"/proc/{process}/oom_score_adj").read_text() == "1000\n"
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:  # signals to the whole group are meant for the daemon
        os.kill(process, number)
    assert renderer(balancer) == process
    balancer.daemon.end(signal.SIGKILL, WITHIN_S)
    balancer.until(lambda: command_line(process) == "", "the process that renders to end", WITHIN_S)
