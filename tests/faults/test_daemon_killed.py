"""The daemon is killed at random moments while members and template change: no change is left incomplete."""

import itertools
import os
import re
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from testbed.balancer import Balancer, WebNode
from testbed.haproxy_process import BINARY
from tests.faults.schedule import moments

KILLS = int(os.environ.get("KILLS", "60"))
"""Each needs a start of the daemon: seconds on a slow machine. `make faults KILLS=200` finds rarer problems."""

FEW_KILLS = 12
"""More follow, up to `KILLS`, until enough runs have had a reload."""

FIRST_LATEST_S = 0.5
LONGER, SHORTER = 1.2, 0.65
"""The latest moment adapts to the machine: it becomes later after a run without a reload, and earlier after a run with
one. So about a third of the runs have a reload."""

WEIGHTS = ("10", "20")
EDITS = ("    # the one", "    # the other")

_SERVER = re.compile(r"^    server (?P<name>\S+) (?P<at>\S+) id \d+ weight (?P<weight>\d+)$", re.MULTILINE)


@pytest.mark.minutes
@pytest.mark.parametrize("kills", [min(FEW_KILLS, KILLS), pytest.param(KILLS, marks=pytest.mark.release)])
def test_file_is_valid_and_no_request_fails_when_the_daemon_is_killed_at_random_moments(
    tmp_path: Path, kills: int
) -> None:
    """The file always has one of the desired states, and HAProxy has the last one in the end.

    Each run of the daemon has an edit that needs a reload, so some kills are between write, check, rename and reload.
    """
    when = moments()
    with Balancer(tmp_path, {"reload": {"debounce_s": 0.0, "min_interval_s": 0.0, "max_old_workers": 50}}) as balancer:
        balancer.start()
        webs = [balancer.add_web(weight=WEIGHTS[0]) for _ in range(2)]
        balancer.wait_served(*webs)
        with balancer.traffic(rate=50.0), changing(balancer, webs):
            latest_s = FIRST_LATEST_S
            for killed in range(KILLS):
                if killed >= kills and len(balancer.daemon.events("proxy.reloaded")) > kills / 10:
                    break
                assert balancer.daemon.process is not None
                balancer.daemon.end(signal.SIGKILL)
                assert_valid_file(balancer, webs)
                mark = balancer.daemon.mark()
                balancer.daemon.spawn()
                balancer.daemon.wait_event("agent.reached", mark)
                time.sleep(when.uniform(0.0, latest_s))
                latest_s *= SHORTER if balancer.daemon.events("proxy.reloaded", mark) else LONGER
        balancer.until(balancer.daemon.status, "the daemon to answer")
        balancer.put_back(balancer.template.read_text(), balancer.daemon.settings_file.read_text())
        balancer.wait_served(*webs)
        assert {path.name for path in tmp_path.iterdir() if path.name.startswith(".haproxy.cfg")} == set()
        assert balancer.daemon.command("plan").stdout.startswith("nothing")
        assert len(balancer.daemon.events("proxy.reloaded")) > kills / 10


@contextmanager
def changing(balancer: Balancer, webs: list[WebNode]) -> Iterator[None]:
    """Change weights and template repeatedly meanwhile."""
    stop = threading.Event()
    text = balancer.template.read_text()

    def change() -> None:
        for number in itertools.count():
            webs[number % 2].agent.set_tags(weight=WEIGHTS[number // 2 % 2])
            balancer.edit_template(text.replace("\nglobal\n", f"\nglobal\n{EDITS[number % 2]}\n"))
            if stop.wait(0.2):
                return

    thread = threading.Thread(target=change)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def assert_valid_file(balancer: Balancer, webs: list[WebNode]) -> None:
    """Check that HAProxy accepts the file, and that each line is from one of the desired states."""
    path = balancer.haproxy.config
    command = [BINARY, "-c", "-q", "-f", str(path)]
    checked = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert checked.returncode == 0, checked.stderr
    text = path.read_text()
    servers = {match["name"]: (match["at"], match["weight"]) for match in _SERVER.finditer(text)}
    assert set(servers) == {web.name for web in webs}
    for web in webs:
        at, weight = servers[web.name]
        assert at == f"{web.address}:{web.server.port}"
        assert weight in WEIGHTS
    assert sum(edit in text for edit in EDITS) <= 1
