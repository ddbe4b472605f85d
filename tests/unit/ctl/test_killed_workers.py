"""A release names each container that Docker has to kill, with the key that gives it more time."""

from contextlib import closing

import pytest

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import World


@pytest.mark.parametrize("is_dropped", [False, True], ids=["replaced", "dropped"])
@pytest.mark.parametrize(("behaviour", "warnings"), [(Behaviour.IGNORES_STOP, 1), (Behaviour.RUNS, 0)])
def test_a_worker_that_is_killed_is_named_with_the_key(tmp_path, behaviour, warnings, is_dropped):
    with closing(World(tmp_path)) as world:
        world.build(worker=behaviour)
        world.deploy()
        world.build()
        if is_dropped:
            del world.services["worker"]
        command = world.deploy()
    lines = [line for line in command.output.splitlines() if "stop_grace_period" in line]
    assert (command.exit_code, len(lines)) == (0, warnings), command.output
    assert all("shop-worker-1 on web1 was killed" in line for line in lines)
