"""Keeps two rolls over the same nodes apart, wherever in the cluster they run.

A roll responds to `QUERY` for as long as it runs, and starts only if no other one responds. So the lock ends with
the process, however that ends, and there is nothing to expire. The payload is JSON: the `id` of the asking roll, and
the tags of its nodes as `match`. A roll responds, with a description for people, if one of its nodes has these tags.
Of two that start together, the lower `id` wins.

An operator may drain a node that a roll has drained already. That changes no tag, so the roll would make the node ready
again. `rosterd drain` therefore tells the rolls, with the payload `{"keep": NODE}`.
"""

import asyncio
import contextlib
import json
import secrets
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Final

from rosterd.errors import RollStopped, SerfError
from rosterd.escaping import printable
from rosterd.serf.rpc import serf_errors
from serf_rpc import CommandRefused, QueryAnswer, QueryEvent, connect

QUERY: Final = "rosterd-roll"

ATTEMPTS: Final = 3
"""Gossip can lose a query, and a roll that starts at the same time may not listen yet."""

ATTEMPT_S = 1.0
MAX_DESCRIPTION: Final = 200
MAX_KEPT: Final = 10_000

_LOSING_ID: Final = "~"
"""Sorts after the hexadecimal id of every roll, so that a mere check gives way to a roll that is starting."""


async def refuse_other_roll(
    address: tuple[str, int], auth_key: str | None, match: Mapping[str, str], own_id: str = _LOSING_ID
) -> None:
    """Raise RollStopped if a roll runs over a node with these tags."""
    payload = json.dumps({"id": own_id, "match": dict(match)}).encode()
    with serf_errors():
        async with connect(address, auth_key=auth_key) as agent:
            for _ in range(ATTEMPTS):
                async for record in agent.query(QUERY, payload, within=ATTEMPT_S):
                    if isinstance(record, QueryAnswer):
                        description = printable(record.payload[:MAX_DESCRIPTION])
                        other = f"{description} at {printable(record.sender.encode())}"
                        raise RollStopped(f"another roll runs over these nodes ({other}); nothing was changed")


async def keep_drained(address: tuple[str, int], auth_key: str | None, node: str) -> None:
    """Tell a roll that has drained this node to leave it drained."""
    payload = json.dumps({"keep": node}).encode()
    with contextlib.suppress(SerfError), serf_errors():  # the drain itself has succeeded
        async with connect(address, auth_key=auth_key) as agent:
            async for _ in agent.query(QUERY, payload, within=ATTEMPT_S):
                pass


@contextlib.asynccontextmanager
async def roll_lock(
    address: tuple[str, int],
    auth_key: str | None,
    match: Mapping[str, str],
    overlaps: Callable[[Mapping[str, str]], bool],
    description: str,
) -> AsyncIterator[set[str]]:
    """Hold the lock on the nodes with the tags `match`; `overlaps` says whether other tags select one of them.

    The value of the context is a set, which collects the nodes that operators drain meanwhile.

    Raises:
        RollStopped: another roll holds it.
    """
    responder = _LockResponder(overlaps, description)
    responding = asyncio.create_task(responder.run(address, auth_key))
    try:
        await refuse_other_roll(address, auth_key, match, responder.own_id)
        responder.holds_lock = True
        yield responder.kept_drained
    finally:
        responding.cancel()
        await asyncio.gather(responding, return_exceptions=True)


class _LockResponder:
    """Handles the queries that reach a roll, from before it has the lock until it ends."""

    def __init__(self, overlaps: Callable[[Mapping[str, str]], bool], description: str) -> None:
        self.own_id = secrets.token_hex(8)
        self.holds_lock = False
        self.kept_drained: set[str] = set()
        self._overlaps = overlaps
        self._description = description

    async def run(self, address: tuple[str, int], auth_key: str | None) -> None:
        """Respond until cancelled, and reconnect if the agent is lost."""
        while True:
            with contextlib.suppress(SerfError), serf_errors():
                async with connect(address, auth_key=auth_key) as agent:
                    async for event in agent.stream(f"query:{QUERY}"):
                        if isinstance(event, QueryEvent) and self._handle(event.payload):
                            with contextlib.suppress(CommandRefused):  # the query is over, or has a response
                                await agent.respond(event, self._description.encode()[:MAX_DESCRIPTION])
            await asyncio.sleep(ATTEMPT_S / 4)

    def _handle(self, payload: bytes) -> bool:
        """Return whether the query is from another roll that must not start. Record a node that is to stay drained."""
        with contextlib.suppress(ValueError, RecursionError):
            match json.loads(payload):
                case {"id": str(other_id), "match": dict(tags)} if other_id != self.own_id:
                    has_precedence = self.holds_lock or self.own_id < other_id
                    return has_precedence and self._overlaps(tags)
                case {"keep": str(node)} if len(self.kept_drained) < MAX_KEPT:
                    self.kept_drained.add(node)
        return False
