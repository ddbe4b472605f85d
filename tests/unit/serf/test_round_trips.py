"""Round-trip times from coordinates. Members send any coordinates, and none may end the daemon."""

from math import inf, nan

from rosterd.serf.rpc import round_trips
from testbed.serf_fake import FakeAgent, FakeMember


async def test_coordinate_without_a_valid_distance_is_left_out() -> None:
    """A coordinate that is only implausible is far away."""
    agent = await FakeAgent().start()
    claims = {"near": [0.03, 0.04], "absurd": [1e200, 0.0], "nan": [nan, 0.0], "inf": [inf, 0.0], "flat": [0.0]}
    agent.coordinates = {agent.own_name: [0.0, 0.0], **claims}
    for name in agent.coordinates:
        agent.put(FakeMember(name, tags={}))
    try:
        found = await round_trips(agent.rpc_address, None, [*claims, "absent"])
    finally:
        await agent.close()
    assert found == {"near": 0.05, "absurd": 1e200}
