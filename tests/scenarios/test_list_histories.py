"""Histories of tests/simulation/lists on real processes: the same laws hold, and the lists end as in the model."""

import re
import signal
import time

import pytest

from testbed.balancer import Balancer
from tests.simulation.lists.balancer import file_of, simulated_balancer
from tests.simulation.lists.histories import Player, story_of
from tests.simulation.lists.known import ON_REAL_PROCESSES
from tests.simulation.lists.laws import Log
from tests.support.rendering import extending


class RealBalancer(Balancer):
    """Has the methods of `SimulatedBalancer`. It looks too seldom to see a worker's first request."""

    outline = extending(frontend="<rules>")
    warm_up_s = 4.0

    def __init__(self, directory):
        super().__init__(directory)
        self.log, self._worker = Log(), None

    def sleep(self, seconds, _cue):
        time.sleep(seconds)

    def changed(self, *_):
        """The kernel tells the daemon."""

    def ask(self, command):
        return self.haproxy.ask(command)

    def served(self):
        worker = self.running().pid
        if worker != self._worker:
            self._worker = worker
            self.log.add("reloaded")
        found = {}
        for kind in ("acl", "map"):
            for name in re.findall(rf"\((\S+\.{kind})\) pattern loaded", self.ask(f"show {kind}")):
                rows = re.findall(r"(?m)^0x\w+ (\S+) ?(.*)", self.ask(f"show {kind} {name}"))
                found[file_of(name)] = dict(reversed(rows))
        return found if self.running().pid == worker else self.served()

    def start_haproxy(self):
        super().start_haproxy()
        self.log.add("foreign")
        return True

    def foreign_reload(self):
        before = self.known_worker
        self.log.add("foreign")
        self.haproxy.ask("reload", self.haproxy.master_socket)
        self.wait_other_worker(before)

    def start_daemon(self):
        self.daemon.start()

    def kill_daemon(self):
        self.daemon.end(signal.SIGKILL)

    def request_reload(self, option):
        done = self.daemon.command("reload", *option.split())
        assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("name", ON_REAL_PROCESSES)
def test_history_ends_as_in_the_simulation(tmp_path, name):
    steps = ON_REAL_PROCESSES[name]
    with simulated_balancer(has_lua=True) as model:
        Player(model).play(steps)
        expected = model.served()
    with RealBalancer(tmp_path) as balancer:
        player = Player(balancer)
        balancer.agent.start()
        broken = player.play(steps)
        served = balancer.served()
        story = f"{story_of(player.told, balancer.log)}\n{balancer.daemon.tail()}"
        assert ({name: served[name] for name in expected}, broken) == (expected, []), story
