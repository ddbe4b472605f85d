"""Signals to the daemon at any moment, once and twice: it ends in order and in time, and HAProxy is not changed."""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from testbed.balancer import Balancer, throughout
from testbed.frozen import freeze
from tests.faults.schedule import moments

TRIALS = 12
LATEST_S = 0.9
"""The time from the start of its program until HAProxy has the desired state."""

ENDS_WITHIN_S = 30.0


@contextmanager
def without_daemon(directory: Path) -> Iterator[Balancer]:
    """Yield a balancer with a served web node, whose daemon has been stopped."""
    with Balancer(directory) as balancer:
        balancer.start()
        balancer.wait_served(balancer.add_web())
        assert balancer.daemon.end() == 0
        yield balancer


def spawn(balancer: Balancer) -> None:
    """Start the daemon, and wait until its own program handles signals, and not the start of Python."""
    balancer.daemon.spawn()
    path, hangup = Path(f"/proc/{balancer.daemon.pid}/status"), 1 << signal.SIGHUP - 1

    def handles_signals() -> bool:
        masks = [line.split() for line in path.read_text().splitlines() if line.startswith(("SigIgn", "SigCgt"))]
        return any(int(mask, 16) & hangup for _, mask in masks)

    balancer.until(handles_signals, "the daemon to handle signals")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_daemon_ends_in_order_when_it_is_stopped_twice_at_any_moment(tmp_path: Path, number: signal.Signals) -> None:
    """The exit code is 0, or the signal itself if the loop has not started yet. HAProxy is not changed."""
    when = moments()
    with without_daemon(tmp_path) as balancer:
        before = balancer.running(), balancer.file_identity()
        with balancer.traffic():
            for _ in range(TRIALS):
                spawn(balancer)
                time.sleep(when.uniform(0.0, LATEST_S))
                pid = balancer.daemon.pid
                os.kill(pid, number)
                time.sleep(when.uniform(0.0, 0.05))
                assert balancer.daemon.process is not None
                balancer.daemon.process.send_signal(number)
                assert balancer.daemon.process.wait(ENDS_WITHIN_S) in {0, -number}
        assert (balancer.running(), balancer.file_identity()) == before
        balancer.daemon.start()
        balancer.wait_ready()


def test_sighup_never_ends_the_daemon(tmp_path: Path) -> None:
    """This holds for signals during its start too. Later edits are applied as usual."""
    when = moments()
    with without_daemon(tmp_path) as balancer:
        with balancer.traffic():
            spawn(balancer)
            for _ in range(20):
                os.kill(balancer.daemon.pid, signal.SIGHUP)
                time.sleep(when.uniform(0.0, 0.1))
            mark = balancer.daemon.mark()
            balancer.edit_template(balancer.template.read_text().replace("\nglobal\n", "\nglobal\n    # hangup\n"))
            os.kill(balancer.daemon.pid, signal.SIGHUP)
            balancer.daemon.wait_event("proxy.reloaded", mark)
        balancer.wait_converged()
        balancer.wait_ready()


def test_no_server_is_removed_after_a_pause_of_the_whole_machine(tmp_path: Path) -> None:
    """Agent, daemon and HAProxy are stopped for half a minute, like on a virtual machine during a live migration."""
    with Balancer(tmp_path, {"policy": {"hold_s": 5.0, "max_hold_s": 5.0}}) as balancer:
        balancer.start()
        webs = [balancer.add_web() for _ in range(3)]
        balancer.wait_served(*webs)
        names = {web.name for web in webs}
        pids = (balancer.haproxy.pid, balancer.running().pid, balancer.daemon.pid, balancer.agent.pid)
        mark = balancer.daemon.mark()
        for pid in pids:
            freeze(pid)
        time.sleep(30.0)
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
        with balancer.traffic():
            throughout(lambda: balancer.running_names() == names, 10.0, "every server in HAProxy")
        balancer.wait_ready()
        balancer.wait_served(*webs)
        assert balancer.daemon.status()["reloads"] == 0
        assert len(balancer.daemon.log.splitlines()) - mark < 20
