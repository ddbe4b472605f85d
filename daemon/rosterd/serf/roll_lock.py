"""Keeps two rolls over the same nodes apart, wherever in the cluster they run.

A roll answers the query `QUERY` for as long as it runs, and starts only if no other one responds. So the lock ends with
the process, however that ends, and there is nothing to expire. The payload is JSON: the `id` of the asking roll, and
the tags of its nodes as `match`. A roll responds, with a description for people, if one of its nodes has these tags.
Of two that start together, the lower `id` wins.

An operator's drain looks like the roll's own. So `rosterd drain` tells the rolls of a node that was drained already,
with the payload `{"keep": NODE}`.
"""

from __future__ import annotations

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


async def refuse_other_roll(
    address: tuple[str, int], auth_key: str | None, match: Mapping[str, str], own_id: str = "~"
) -> None:
    """Raise RollStopped if a roll runs over a node with these tags. The default id loses against every roll."""
    payload = json.dumps({"id": own_id, "match": dict(match)}).encode()
    with serf_errors():
        async with connect(address, auth_key=auth_key) as agent:
            for _ in range(ATTEMPTS):
                async for record in agent.query(QUERY, payload, within=ATTEMPT_S):
                    if isinstance(record, QueryAnswer):
                        other = f"{printable(record.payload[:MAX_DESCRIPTION])} at {printable(record.sender.encode())}"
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

    The context has the nodes that operators drain meanwhile.

    Raises:
        RollStopped: another roll holds it.
    """
    own_id, is_held, kept = secrets.token_hex(8), False, set[str]()

    def objects_to(payload: bytes) -> bool:
        with contextlib.suppress(ValueError, RecursionError):
            match json.loads(payload):
                case {"id": str(other), "match": dict(tags)} if other != own_id:
                    return (is_held or own_id < other) and overlaps(tags)
                case {"keep": str(node)} if len(kept) < MAX_KEPT:
                    kept.add(node)
        return False

    async def respond() -> None:
        while True:
            with contextlib.suppress(SerfError), serf_errors():
                async with connect(address, auth_key=auth_key) as agent:
                    async for event in agent.stream(f"query:{QUERY}"):
                        if isinstance(event, QueryEvent) and objects_to(event.payload):
                            with contextlib.suppress(CommandRefused):  # the query is over, or has a response
                                await agent.respond(event, description.encode()[:MAX_DESCRIPTION])
            await asyncio.sleep(ATTEMPT_S / 4)

    responder = asyncio.create_task(respond())
    try:
        await refuse_other_roll(address, auth_key, match, own_id)
        is_held = True
        yield kept
    finally:
        responder.cancel()
        await asyncio.gather(responder, return_exceptions=True)
