"""The incidents of a simulation. The same seed always leads to the same script.

An incident is a value with everything that it needs, so that a script can be run after some incidents were removed. An
incident that is no longer possible has no effect.
"""

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from tests.simulation.laws import GIVEN_UP_S, check_handover
from tests.simulation.world import ZONES, Balancer, Node, World, possible_servers
from tests.support.haproxy_fake import Mood

LONGEST_PAUSE_S = 400.0
"""The pause may last until the end of a hold."""


@dataclass(frozen=True, slots=True)
class Incident:
    """An incident with its node, its balancer, and the pause after it.

    `heard` has the numbers of the balancers whose agents are updated before the pause. The others are updated with a
    later incident.
    """

    what: str
    node: int
    balancer: int
    value: str
    pause_s: float
    heard: tuple[int, ...]


def _name(number: int) -> str:
    return f"web-{number}"


def _servers(number: int) -> list[str]:
    return possible_servers(_name(number))


def _join(world: World, incident: Incident) -> None:
    """A node joins or returns, with a range if the value has a count."""
    number = incident.node
    known = world.cluster.nodes.get(_name(number))
    _pass_checks(world, incident)
    if known is None:
        declaration = ("role", "nodes"), ("hosts", f"site{number % 4}.test")
        world.cluster.nodes[_name(number)] = Node(
            _name(number),
            f"10.0.{number // 250}.{number % 250 + 1}",
            tags=(("zone", ZONES[number % len(ZONES)]), *(declaration if world.cluster.declares else ())),
        )
    else:
        world.cluster.change(known.name, status="alive")
    if incident.value:
        _tag("port_count")(world, incident)


def _status(status: str) -> Callable[[World, Incident], None]:
    def change(world: World, incident: Incident) -> None:
        known = world.cluster.nodes.get(_name(incident.node))
        if known is not None and known.status == "alive":
            world.cluster.change(known.name, status=status)

    return change


def _move(world: World, incident: Incident) -> None:
    """A node returns with another address."""
    known = world.cluster.nodes.get(_name(incident.node))
    if known is not None:
        world.cluster.change(known.name, status="alive", address=f"10.{incident.value}.0.{incident.node + 1}")


def _fail_checks(world: World, incident: Incident) -> None:
    world.cluster.failures.update(dict.fromkeys(_servers(incident.node), incident.value))


def _fail_port(world: World, incident: Incident) -> None:
    world.cluster.failures[f"{_name(incident.node)}:{incident.value}"] = "L4CON"


def _scale_in(world: World, incident: Incident) -> None:
    """All machines but so many are switched off, without a leave."""
    alive = [node.name for node in world.cluster.nodes.values() if node.status == "alive"]
    for name in alive[int(incident.value) :]:
        world.cluster.change(name, status="failed")
        world.cluster.failures.update(dict.fromkeys(possible_servers(name), "L4CON"))


def _forget(world: World, incident: Incident) -> None:
    for balancer in world.balancers:
        balancer.forget(_name(incident.node))


def _pass_checks(world: World, incident: Incident) -> None:
    for name in _servers(incident.node):
        world.cluster.failures.pop(name, None)


def _fail_requests(world: World, incident: Incident) -> None:
    outliers = world.cluster.outliers
    (outliers.update if incident.value else outliers.difference_update)(_servers(incident.node))


def _tag(tag: str) -> Callable[[World, Incident], None]:
    def change(world: World, incident: Incident) -> None:
        known = world.cluster.nodes.get(_name(incident.node))
        if known is not None:
            tags = dict(known.tags) | {tag: incident.value}
            world.cluster.change(known.name, tags=tuple((key, value) for key, value in tags.items() if value))

    return change


def _at_balancer(act: Callable[[Balancer, Incident], None]) -> Callable[[World, Incident], None]:
    def change(world: World, incident: Incident) -> None:
        act(world.balancers[incident.balancer % len(world.balancers)], incident)

    return change


def _agent_back(balancer: Balancer, _incident: Incident) -> None:
    balancer.has_agent = True


def _restart(balancer: Balancer, _incident: Incident) -> None:
    balancer.has_to_restart = True


def _kill(balancer: Balancer, incident: Incident) -> None:
    """Kill the daemon during its next changes, and restart it."""
    balancer.haproxy.kills_after = int(incident.value)


def _misbehave(balancer: Balancer, incident: Incident) -> None:
    balancer.misbehave(Mood(incident.value))


def _by_hand(balancer: Balancer, incident: Incident) -> None:
    for name in _servers(incident.node):
        balancer.touched.add(name)
        balancer.haproxy.execute(f"set server nodes/{name} state {incident.value}")


SCALE_IN: Final = "scale-in to"
STOPS: Final = "the daemon stops gracefully"

KINDS: Final[Mapping[str, tuple[int, tuple[str, ...], Callable[[World, Incident], None]]]] = {
    "joins": (10, ("", "", "", "2", "3"), _join),
    "count of ports": (2, ("", "1", "2", "3"), _tag("port_count")),
    "fails at port": (1, ("3000", "3001"), _fail_port),
    SCALE_IN: (1, ("1", "2"), _scale_in),
    "is forgotten": (1, ("",), _forget),
    "leaves": (3, ("",), _status("left")),
    "fails": (3, ("",), _status("failed")),
    "moves": (1, ("1", "2"), _move),
    "fails checks": (3, ("L4CON", "L7STS"), _fail_checks),
    "passes checks": (2, ("",), _pass_checks),
    "fails requests": (2, ("", "500"), _fail_requests),
    "weight": (4, ("", "0", "1", "50", "256"), _tag("weight")),
    "zone": (1, ("", *ZONES), _tag("zone")),
    "bad weight": (1, ("many",), _tag("weight")),
    "state": (3, ("", "drain", "maint"), _tag("state")),
    "agent is lost": (1, ("",), _at_balancer(lambda balancer, _: balancer.lose_agent())),
    "agent is back": (2, ("",), _at_balancer(_agent_back)),
    "agent starts anew": (1, ("",), _at_balancer(lambda balancer, _: balancer.restart_agent())),
    "the daemon starts anew": (1, ("",), _at_balancer(_restart)),
    STOPS: (1, ("",), _at_balancer(_restart)),
    "the daemon dies": (2, ("0", "1", "2", "5"), _at_balancer(_kill)),
    "HAProxy starts anew": (1, ("",), _at_balancer(lambda balancer, _: balancer.haproxy.restart())),
    "HAProxy answers badly": (1, ("garbled", "cut short"), _at_balancer(_misbehave)),
    "HAProxy is gone": (1, ("silent",), _at_balancer(_misbehave)),
    "HAProxy answers": (1, ("well",), _at_balancer(_misbehave)),
    "an operator sets": (1, ("ready", "drain", "maint"), _at_balancer(_by_hand)),
}
"""The kinds of incidents, each with its frequency, its values and its function."""


def script_of(seed: int, *, length: int, members: int, balancers: int) -> list[Incident]:
    """Generate a script."""
    rng = random.Random(seed)  # noqa: S311  no secret
    kinds, often = list(KINDS), [share for share, _, _ in KINDS.values()]
    script = []
    for _ in range(length):
        (what,) = rng.choices(kinds, often)
        pauses = (1.0, GIVEN_UP_S) if what == SCALE_IN else (0.0, 0.01, 1.0, rng.uniform(0.0, LONGEST_PAUSE_S))
        script.append(
            Incident(
                what=what,
                node=rng.randrange(members),
                balancer=rng.randrange(balancers),
                value=rng.choice(KINDS[what][1]),
                pause_s=round(rng.choice(pauses), 3),
                heard=tuple(number for number in range(balancers) if rng.random() < 0.8),
            )
        )
    return script


async def play(world: World, incident: Incident) -> None:
    """Apply an incident, update the agents, and let time pass."""
    if incident.what == STOPS:
        await check_handover(world.balancers[incident.balancer % len(world.balancers)])
    KINDS[incident.what][2](world, incident)
    for number in incident.heard:
        if number < len(world.balancers) and incident.what != "agent starts anew":
            world.balancers[number].update_agent(world.cluster)
    await world.pass_time(incident.pause_s)
