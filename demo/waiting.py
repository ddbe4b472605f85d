"""Waits until a condition holds. The error after the deadline names the condition."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

POLL_S = 0.02


class WaitedInVainError(Exception):
    """The condition did not hold before the deadline."""


async def wait_until(condition: Callable[[], bool], deadline_s: float, what: str) -> float:
    """Check the condition every 20 ms, and return the seconds until it held.

    Raises:
        WaitedInVainError: the condition did not hold within `deadline_s` seconds.
    """

    async def holds() -> bool:
        return condition()

    return await ask_until(holds, deadline_s, what)


async def ask_until(condition: Callable[[], Awaitable[bool]], deadline_s: float, what: str) -> float:
    """Do the same as `wait_until`, for an asynchronous condition, which needs its own deadline."""
    loop = asyncio.get_running_loop()
    begin = loop.time()
    while not await condition():
        if loop.time() - begin > deadline_s:
            raise WaitedInVainError(f"waited {deadline_s:g} s for {what}")
        await asyncio.sleep(POLL_S)
    return loop.time() - begin
