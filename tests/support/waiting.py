"""Waiting for a state that sends no event: that of another process, thread or loop."""

import asyncio
import math
from collections.abc import Awaitable, Callable

from demo.waiting import ask_until

POLL_S = 0.005
WITHIN_S = 60.0


async def until(holds: Callable[[], bool | Awaitable[bool]], within_s: float = WITHIN_S) -> None:
    """Wait until a condition holds, which may itself have to wait; TimeoutError if it does not."""
    async with asyncio.timeout(within_s):  # this also ends a condition that hangs
        await ask_until(holds, math.inf, "a condition", POLL_S)
