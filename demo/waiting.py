"""Waits until a condition holds. The error after the deadline names the condition."""

import asyncio
from inspect import isawaitable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

POLL_S = 0.02


class WaitedInVainError(Exception):
    """The condition did not hold before the deadline."""


async def ask_until(condition: Callable[[], object], deadline_s: float, what: str, every_s: float = POLL_S) -> float:
    """Poll the condition, and return the seconds until it held. An asynchronous one needs its own deadline.

    Raises:
        WaitedInVainError: the condition did not hold within `deadline_s` seconds.
    """
    loop = asyncio.get_running_loop()
    begin = loop.time()
    while True:
        holds = condition()
        if isawaitable(holds):
            holds = await holds
        if holds:
            return loop.time() - begin
        if loop.time() - begin > deadline_s:
            raise WaitedInVainError(f"waited {deadline_s:g} s for {what}")
        await asyncio.sleep(every_s)
