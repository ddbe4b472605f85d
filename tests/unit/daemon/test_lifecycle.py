"""What happens to the daemon when one of its parts fails."""

import asyncio

from structlog.testing import capture_logs

from rosterd.daemon.lifecycle import kept_running

WITHIN_S = 60.0


async def test_part_that_fails_or_ends_is_started_again() -> None:
    """Neither may end the daemon. The log event has the name of the part."""
    errors = iter([KeyError("a bug"), None])
    runs = asyncio.Event()

    async def draw_charts() -> None:
        for error in errors:
            if error is not None:
                raise error
            return
        runs.set()
        await asyncio.Event().wait()

    with capture_logs() as logs:
        part = asyncio.create_task(kept_running(draw_charts))
        async with asyncio.timeout(WITHIN_S):
            await runs.wait()
    part.cancel()
    await asyncio.gather(part, return_exceptions=True)
    assert part.cancelled()
    assert [(line["event"], line["part"].rpartition(".")[2], repr(line["exc_info"])) for line in logs] == [
        ("part.failed", "draw_charts", "KeyError('a bug')"),
        ("part.failed", "draw_charts", "None"),
    ]
