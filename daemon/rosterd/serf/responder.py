"""The daemon's responder to every query for balancers. It uses the agent's RPC; no handler script is involved."""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Mapping

import structlog

from rosterd.errors import SerfError
from rosterd.serf.queries.act_event import EVENT, act_in
from rosterd.serf.queries.balancer_query import InvalidPayload
from rosterd.serf.rpc import serf_errors
from serf_rpc import Agent, CommandRefused, QueryEvent, UserEvent, connect

log = structlog.get_logger(__name__)


MAX_TIME_SHARE = 0.1
"""Maximum share of the time spent responding, since every member can send queries."""

BURST_S = 1.0
"""Time of responding that needs no pause. A deploy sends a dozen queries in a row, some of which wait for the disk."""

MAX_PAUSE_S = 1.0
"""Maximum pause after a response; it takes precedence over `MAX_TIME_SHARE`. A query that comes meanwhile still gets
its response within the two seconds for which its sender waits."""

Answer = Callable[[bytes], Awaitable[bytes]]


class BalancerResponder:
    """Responds to queries for balancers, and logs audit events, over its own connection to the agent.

    `answers` maps each query to a function from payload to response. Of several responders, one has the audit event in
    its `user_events`. A lost connection is made again within `retry_s` once `is_agent_up`: with a back-off of its own,
    the responder would stay silent for seconds while the daemon is ready.
    """

    def __init__(
        self,
        *,
        address: tuple[str, int],
        auth_key: str | None,
        answers: Mapping[str, Answer],
        is_agent_up: Callable[[], bool],
        retry_s: float,
        user_events: tuple[str, ...] = (EVENT,),
    ) -> None:
        self._user_events = user_events
        self._address = address
        self._auth_key = auth_key
        self._answers = answers
        self._is_agent_up = is_agent_up
        self._retry_s = retry_s
        self._budget = ResponseBudget()

    async def run(self) -> None:
        """Respond until cancelled."""
        while True:
            try:
                with serf_errors():
                    await self._connect_and_respond()
            except SerfError as error:
                # No warning: the subscription reports an agent that does not respond.
                log.debug("balancers.unanswered", reason=str(error))
            await self._wait_for_agent()

    async def _connect_and_respond(self) -> None:
        async with connect(self._address, auth_key=self._auth_key) as agent:
            async for event in agent.stream(self._stream_filter()):
                if isinstance(event, QueryEvent):
                    await self._respond(agent, event)
                elif isinstance(event, UserEvent):
                    _log_act(event)

    async def _wait_for_agent(self) -> None:
        while True:
            await asyncio.sleep(self._retry_s)
            if self._is_agent_up():
                return

    def _stream_filter(self) -> str:
        events = [f"user:{name}" for name in self._user_events]
        queries = [f"query:{name}" for name in self._answers]
        return ",".join(events + queries)

    async def _respond(self, agent: Agent, query: QueryEvent) -> None:
        clock = asyncio.get_running_loop().time
        began_at = clock()
        with contextlib.suppress(InvalidPayload, CommandRefused):  # malformed, or the query has expired
            response = await self._answers[query.name](query.payload)
            await agent.respond(query, response)
        await asyncio.sleep(self._budget.pause_s(began_at, clock()))


def _log_act(event: UserEvent) -> None:
    """Log an audit event. Any member can send these too, but the log limits the rate of each kind of event."""
    act = act_in(event.payload)
    if act is not None:
        log.info("operator.acted", act=act.act, user=act.user, node=act.node, reason=act.reason)


class ResponseBudget:
    """A token bucket for the time spent responding."""

    def __init__(self) -> None:
        self._full_at = -math.inf
        """When the bucket will be full again, if no further query comes."""

    def pause_s(self, began_at: float, now: float) -> float:
        """Count a response that has just ended, and return how long to wait."""
        refill_s = (now - began_at) / MAX_TIME_SHARE
        full_at = max(self._full_at, began_at) + refill_s
        full_at_if_empty = now + BURST_S / MAX_TIME_SHARE
        self._full_at = min(full_at, full_at_if_empty + MAX_PAUSE_S)
        return max(0.0, self._full_at - full_at_if_empty)
