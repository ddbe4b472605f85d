"""Commands that were planned for one worker reach the next one, which has the weights of the file."""

from pathlib import Path

import pytest

from tests.simulation.manner import LEASTCONN
from tests.simulation.script import Incident, play
from tests.simulation.world import world


@pytest.mark.parametrize(("what", "value"), [("leaves", ""), ("state", "maint")])
async def test_own_maintenance_of_a_standby_server_is_no_manual_state(tmp_path: Path, what: str, value: str) -> None:
    """A note of it would keep the member out when it returns."""
    async with world(tmp_path, 1, LEASTCONN) as place:
        (balancer,) = place.balancers
        for node in (0, 1, 3):
            await play(place, Incident("joins", node, 0, "", 100.0, (0,)))
        await balancer.stop()
        # The next daemon parks the server and reads its sessions with that, so a removal needs no further poll.
        await place.pass_time(0.01)
        assert balancer.haproxy.weights()["web-1"] == 0
        manual, noted = balancer.loop.parts.manual, list[object]()
        manual.on_change = lambda: noted.extend(manual.lasting.stored)
        balancer.haproxy.restart()
        await play(place, Incident(what, 1, 0, value, 100.0, (0,)))
        assert "web-1" not in balancer.haproxy.weights()
        assert noted == []
