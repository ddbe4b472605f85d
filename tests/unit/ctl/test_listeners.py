"""A deploy that no balancer can reach says where the app listens."""

from contextlib import closing

import pytest

from rosterd_ctl.remote.sockets import READ_TABLES
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import World
from tests.unit.ctl.socket_tables import IDLE


@pytest.mark.parametrize(
    ("sockets", "said"),
    [
        (["0100007F:1F40"], "listens on 127.0.0.1:8000"),
        (["00000000000000000000000001000000:1F40"], "listens on [::1]:8000"),
        (["0000000000000000FFFF00000100007F:1F40", "00000000:2328"], "listen on 0.0.0.0:8000"),
        (["0100007F:2328", "00000000:0BB8"], "rosterd.port=3000"),
        (["00000000000000000000000000000000:1F40"], "--wait"),
        ([], "--wait"),
    ],
)
def test_longer_wait_is_advised_only_if_it_can_help(tmp_path, sockets, said):
    tables = IDLE + "".join(f"1: {socket} 00000000:0000 0A\n" for socket in sockets)
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        world.web1.programs[READ_TABLES] = lambda _: (0, tables, "")
        world.build(web=Behaviour.FAILS_CHECKS)
        failed = world.deploy()
    assert failed.exit_code == 1
    assert said in failed.output
    assert ("--wait" in failed.output) is (said == "--wait")
