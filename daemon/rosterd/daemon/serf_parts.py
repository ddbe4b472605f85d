"""The parts that talk to the Serf agent, built from the settings."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Mapping

from rosterd.admin.on_demand import impatient_master
from rosterd.api.balancers import alive_balancers
from rosterd.daemon.balancer_answers import balancer_answers
from rosterd.daemon.lifecycle import Part
from rosterd.model import Snapshot
from rosterd.model.balancer import BalancerState
from rosterd.reconcile.parts import Loop
from rosterd.reconcile.report import Report
from rosterd.serf.anti_entropy import AntiEntropy
from rosterd.serf.balancer_query import QUERY, states_in
from rosterd.serf.balancer_responder import BalancerResponder
from rosterd.serf.rpc_call import ask_balancers
from rosterd.serf.seed_joiner import SeedJoiner
from rosterd.serf.seed_list import parse_seed
from rosterd.serf.subscription import SerfTiming, Subscription
from rosterd.settings import SerfSettings, Settings

BALANCERS_WITHIN_S = 2.0
"""How long other balancers may take to answer a query; on a network that is well they need some tenths of a second."""


def subscription(serf: SerfSettings, loop: Loop) -> Subscription:
    """Return the part that follows the members. It ends if the agent refuses the auth key at the start."""
    return Subscription(
        address=serf.host_port,
        auth_key=serf.plain_auth_key,
        timing=_timing(serf),
        listener=loop.inbox,
        rng=random.SystemRandom(),
    )


def serf_parts(settings: Settings, loop: Loop) -> Iterator[Part]:
    """Yield the other parts that talk to the Serf agent, each with connections of its own."""
    serf, timing = settings.serf, _timing(settings.serf)
    auth_key = serf.plain_auth_key

    def latest_snapshot() -> Snapshot | None:
        return loop.agent.snapshot

    yield AntiEntropy(
        address=serf.host_port,
        auth_key=auth_key,
        interval=serf.anti_entropy_interval_s,
        timeout=timing.join_timeout,
        latest=latest_snapshot,
        rng=random.SystemRandom(),
    ).run
    yield BalancerResponder(
        address=serf.host_port,
        auth_key=auth_key,
        answers=balancer_answers(loop, impatient_master(settings.proxy)),
        waits=(serf.backoff_first_s, serf.backoff_max_s),
        rng=random.SystemRandom(),
    ).run
    if serf.seeds:
        yield SeedJoiner(
            address=serf.host_port,
            auth_key=auth_key,
            seeds=tuple(map(parse_seed, serf.seeds)),
            interval=serf.seed_interval_s,
            join_timeout=timing.join_timeout,
            latest=latest_snapshot,
        ).run


def _timing(serf: SerfSettings) -> SerfTiming:
    return SerfTiming(
        request_timeout=serf.request_timeout_s,
        poll_interval=serf.poll_interval_s,
        members_interval=serf.members_interval_s,
        backoff_first=serf.backoff_first_s,
        backoff_max=serf.backoff_max_s,
    )


async def balancer_states(serf: SerfSettings, report: Callable[[], Report]) -> Mapping[str, BalancerState]:
    """Ask all balancers of the cluster for their states; one that does not answer in time is absent."""
    names = alive_balancers(report())
    return states_in(await ask_balancers(serf.host_port, serf.plain_auth_key, QUERY, b"", names, BALANCERS_WITHIN_S))
