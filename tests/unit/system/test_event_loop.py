"""Names are resolved beside all other work. A function that blocks represents a resolver that does not answer."""

import asyncio
import os
import socket
import threading
from functools import partial

import pytest

from rosterd.system.event_loop import EventLoop

WITHIN_S = 60.0
NAMES = [f"lb{number}.example" for number in range(2 * (os.cpu_count() or 1) + 10)]
"""More names than asyncio has threads."""


async def test_address_and_error_are_those_of_the_resolver() -> None:
    loop = EventLoop()
    try:
        ask = partial(loop.getaddrinfo, port=80, type=socket.SOCK_STREAM)
        found = await asyncio.to_thread(loop.run_until_complete, ask("127.0.0.1"))
        assert found == socket.getaddrinfo("127.0.0.1", 80, type=socket.SOCK_STREAM)
        with pytest.raises(UnicodeError):
            await asyncio.to_thread(loop.run_until_complete, ask("a" * 64))
    finally:
        loop.close()


def test_resolver_that_hangs_delays_neither_files_nor_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each name has one thread, however often it is requested."""
    answers, asked, ended = threading.Event(), list[str](), list[str]()

    def hang(host: str, *_: object, **__: object) -> None:
        asked.append(host)
        answers.wait(WITHIN_S)
        ended.append(host)

    async def main() -> None:
        lookups = [asyncio.create_task(asyncio.get_running_loop().getaddrinfo(name, 80)) for name in NAMES * 2]
        await asyncio.sleep(0)
        await asyncio.to_thread(int)
        lookups[0].cancel()

    monkeypatch.setattr(socket, "getaddrinfo", hang)
    with asyncio.Runner(loop_factory=EventLoop) as runner:
        runner.run(main())
    assert (sorted(asked), ended) == (sorted(NAMES), [])
    answers.set()
