"""The watch asks the agent for the distance of the zones, and keeps their order while the agent is silent."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from rosterd.errors import SerfUnreachable
from rosterd.model import Snapshot
from rosterd.reconcile.observe.watches.zone_watch import SETTLES_WITHIN_S, ZoneWatch
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.membership import Membership
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import EVERY_NAME, record

NODES = ServiceSettings(name="nodes", prefer="zone")
MEMBERS = (
    record("lb-1", role="balancer", zone="eu-1"),
    record("near", zone="eu-1"),
    record("far", zone="us-1"),
    record("next", zone="eu-2"),
)


@dataclass
class Agent:
    """An agent with these round-trip times in seconds. Without any it does not answer."""

    times: Mapping[str, float]
    asked: list[str] = field(default_factory=list)
    wake_ups: int = 0

    async def round_trips(self, names: Iterable[str]) -> Mapping[str, float]:
        """Return the times."""
        if not self.times:
            raise SerfUnreachable("gone")
        self.asked = list(names)
        return self.times

    def note(self) -> None:
        """Count a wake-up of the loop."""
        self.wake_ups += 1


def watch_of(agent: Agent, *services: ServiceSettings, age_s: float = SETTLES_WITHIN_S) -> ZoneWatch:
    """Return the watch of a balancer in the zone eu-1 that has reached its agent for this time."""
    state, membership = AgentState(0.0), Membership()
    state.reachability.record_response(0.0)
    state.snapshot = Snapshot(MEMBERS, 0, b"lb-1")
    membership.advance(state.snapshot, 0.0, PolicySettings(), served=EVERY_NAME, services=services)
    return ZoneWatch(
        agent=state,
        membership=membership,
        services=lambda: services,
        round_trips=agent.round_trips,
        clock=lambda: age_s,
        changed=agent.note,
    )


async def test_nearest_zones_are_first_and_keep_their_order_while_the_agent_is_silent() -> None:
    agent = Agent({"far": 0.09, "next": 0.01})
    watch = watch_of(agent, NODES)
    for times in (agent.times, {"far": 0.095, "next": 0.011}, {}):
        agent.times = times
        await watch.ask()
        assert watch.priorities_for(NODES) == (("eu-2",), ("us-1",))
    assert agent.asked == ["far", "next"]
    assert agent.wake_ups == 1


async def test_agent_is_not_asked_for_a_configured_order_or_before_its_estimates_have_settled() -> None:
    agent = Agent({"far": 0.09, "next": 0.01})
    given = NODES.model_copy(update={"spill_priority": ("us-1",)})
    for watch in (watch_of(agent, given, ServiceSettings(name="other")), watch_of(agent, NODES, age_s=1.0)):
        await watch.ask()
        assert watch.priorities_for(NODES) == ()
    assert agent.asked == []
