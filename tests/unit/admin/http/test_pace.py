"""Pace of clients: they are served in the order of their arrival, and at most one in each interval."""

import asyncio
import time

from rosterd.admin.http.connection import RateLimiter


async def test_turns_are_given_in_the_order_of_the_calls() -> None:
    now = 0.0
    pace = RateLimiter(lambda: now, interval_s=1e-9)
    order: list[int] = []

    async def visit(number: int) -> None:
        await pace.turn()
        order.append(number)

    await asyncio.gather(*(visit(number) for number in range(10)))
    assert order == list(range(10))


async def test_many_callers_are_served_at_the_set_pace() -> None:
    pace = RateLimiter(time.monotonic, interval_s=0.001)
    began_at = time.monotonic()
    await asyncio.gather(*(pace.turn() for _ in range(21)))
    assert time.monotonic() - began_at >= 0.02
