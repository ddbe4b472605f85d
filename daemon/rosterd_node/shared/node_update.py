"""The sequence by which a node is updated in place. `rosterd roll` runs all of it; the other commands each run a part.

1. `take_out`: drain the nodes, and wait until they are idle. Then the caller updates them.
2. `check`: wait for a new health check while they are still drained, so that a dead version gets no request.
3. `put_in`: end the drain, and wait until they are back. If real requests show that they are worse than the other
   servers, drain them again at once.

`rosterd-deploy` has new containers beside the old ones instead, and is rosterd/releases/deploy.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rosterd_node.shared.verdicts import Waiter


class Seen(Protocol):
    """The result of a watch. Its text is a line for the operator."""

    @property
    def is_worse(self) -> bool: ...


class Watch(Protocol):
    async def run(self, names: Sequence[str], serving: asyncio.Event, /) -> Seen:
        """Return as soon as the nodes are worse, and otherwise not before they are `serving`."""


class WorseError(Exception):
    """The nodes fail more requests than the other servers, and are drained again."""


@dataclass(frozen=True, slots=True)
class NodeUpdate:
    """`drain` and `ready` set the state of nodes. `within_s` limits each step, which then raises `WaitError`."""

    waiter: Waiter
    drain: Callable[[Sequence[str]], Awaitable[None]]
    ready: Callable[[Sequence[str]], Awaitable[None]]
    within_s: float

    async def take_out(self, names: Sequence[str], *, close: bool = False, lenient: bool = False) -> None:
        await self.drain(names)
        await self.waiter.idle(names, self.within_s, close=close, lenient=lenient)

    async def check(self, names: Sequence[str], since: float) -> None:
        await self.waiter.back(names, since, self.within_s, drained=True)

    async def put_in(self, names: Sequence[str], since: float, watch: Watch | None = None) -> None:
        """Only health checks count that began after `since`, on the monotonic clock."""
        serving = asyncio.Event()
        give_up_at = time.monotonic() + self.within_s

        async def bring_back() -> None:
            await self.ready(names)
            await self.waiter.back(names, since, give_up_at - time.monotonic())
            serving.set()

        if watch is None:
            await bring_back()
            return
        # The first balancer sends requests long before the nodes are back on all, so the watch begins first.
        watching = asyncio.create_task(watch.run(names, serving))
        returning = asyncio.create_task(bring_back())
        try:
            await asyncio.wait((watching, returning), return_when=asyncio.FIRST_COMPLETED)
            if not watching.done():
                returning.result()
            seen = await watching
        finally:
            watching.cancel()
            returning.cancel()
            await asyncio.gather(watching, returning, return_exceptions=True)
        line = f"{', '.join(names)}: {seen}"
        if seen.is_worse:
            await self.drain(names)
            raise WorseError(line)
        self.waiter.show(line)
