"""The simulation's engine. tests/e2e/test_engine_contract.py runs the same tests on a real one."""

import pytest

from rosterd_ctl.remote.hosts import Host
from tests.simulation.releases.connection import FakeEngine, Link, Machine
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.scheduler import Scheduler
from tests.support.engine_contract import EngineContract, Subject


@pytest.fixture
def subject(tmp_path):
    def until(condition):
        machine.scheduler.sleep(10)
        assert condition()

    def count_answers(container_id, name):
        (asking,) = (container for container in machine.docker.all() if container.id == container_id)
        return len(machine.docker.resolve(asking, name))

    machine = Machine("web1", tmp_path, Scheduler())
    machine.docker.build("app:1", "app1", {"true": Behaviour.COMPLETES, "false": Behaviour.CRASHES})
    host = Host("", FakeEngine(Link(machine), {}), "web1", "", "", "app:1")
    return Subject(host, "shop", "/srv", until, count_answers)


class TestFakeEngine(EngineContract):
    pass
