"""Runs scripts, and shortens a script that breaks a law."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from shutil import rmtree
from typing import NamedTuple

from tests.simulation.laws import (
    GIVEN_UP_S,
    NOTICED_S,
    REST_S,
    LawBroken,
    check_dead_servers,
    check_rest,
    check_routes,
    check_silence,
    check_traffic,
    check_weights,
    declared_hosts,
    settle,
)
from tests.simulation.manner import Manner, manner_of
from tests.simulation.script import Incident, play, script_of
from tests.simulation.work import HOUR_S, Work, counted_work
from tests.simulation.world import World, world


class Size(NamedTuple):
    """The size of the clusters, and the number of incidents."""

    members: int
    balancers: int
    incidents: int


@dataclass(frozen=True, slots=True)
class Broken:
    """A seed whose script breaks a law."""

    seed: int
    script: list[Incident]


def _script(seed: int, size: Size) -> list[Incident]:
    return script_of(seed, length=size.incidents, members=size.members, balancers=size.balancers)


def hours(seed: int, size: Size) -> float:
    """Return the simulated hours of a seed."""
    return (sum(incident.pause_s for incident in _script(seed, size)) + REST_S + HOUR_S) / 3600


async def first_broken(directory: Path, seeds: Iterable[int], size: Size) -> Broken | None:
    """Run the scripts of these seeds until one breaks a law."""
    for seed in seeds:
        script = _script(seed, size)
        if await broken_law(directory / f"seed-{seed}", script, size, manner_of(seed)):
            return Broken(seed, script)
        rmtree(directory / f"seed-{seed}")
    return None


async def broken_law(directory: Path, script: Sequence[Incident], size: Size, manner: Manner) -> str:
    """Run a script. Return the broken law, or an empty text if all laws hold."""
    with counted_work() as work:
        async with world(directory, size.balancers, manner) as place:
            return await _broken_law(place, script, work)


async def _broken_law(place: World, script: Sequence[Incident], work: Work) -> str:
    try:
        for incident in script:
            before = [balancer.served_names & balancer.answered_names for balancer in place.balancers]
            was_silent = [not balancer.has_agent for balancer in place.balancers]
            hosts = {balancer.name: declared_hosts(balancer) for balancer in place.balancers}
            await play(place, incident)
            work.check(place, incident.pause_s)
            for balancer, served, silent in zip(place.balancers, before, was_silent, strict=True):
                if silent:
                    check_silence(balancer, served)
                if incident.pause_s >= NOTICED_S:
                    check_traffic(balancer, place.cluster)
                    check_routes(balancer, hosts[balancer.name])
                    check_weights(balancer, place.cluster)
                if incident.pause_s >= GIVEN_UP_S:
                    check_dead_servers(balancer, place.cluster)
        await settle(place)
        check_rest(place)
        await work.check_quiet_hour(place)
    except (LawBroken, AssertionError) as error:
        return str(error) or type(error).__name__
    return ""


async def shortened(directory: Path, broken: Broken, size: Size) -> tuple[list[Incident], str]:
    """Remove incidents that the failure does not need. Return the remaining ones and the broken law."""
    script, manner, tries, is_shorter = broken.script, manner_of(broken.seed), 0, True
    while is_shorter:
        is_shorter = False
        for place in range(len(script) - 1, -1, -1):
            tries += 1
            less = script[:place] + script[place + 1 :]
            if await broken_law(directory / f"try-{tries}", less, size, manner):
                script, is_shorter = less, True
    return script, await broken_law(directory / "last", script, size, manner)
