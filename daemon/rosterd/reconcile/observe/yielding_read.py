"""Reads all servers without holding up a change, since HAProxy takes long to list thousands."""

import asyncio
from collections.abc import Iterable
from typing import cast

from rosterd.model import Action, RemoveBackend, RemoveProbe, RemoveServer, Running
from rosterd.proxy.runtime_api.worker import observation_in_steps
from rosterd.proxy.socket import HAProxySocket


class YieldingRead:
    """A read that gives way when the loop is woken. Its answer is then dropped, since commands may outdate it."""

    def __init__(self, runtime: HAProxySocket, wakeup: asyncio.Event) -> None:
        self._runtime = runtime
        self._wakeup = wakeup
        self._answers: set[asyncio.Task[str]] = set()
        """Those that HAProxy is still writing."""

    async def observe(self, query: str) -> Running | None:
        """Return what HAProxy runs; None if the loop is woken first. Raises `ProxyUnreachable` or `ProxyGarbled`."""
        answer = asyncio.create_task(self._runtime.ask(query))
        self._answers.add(answer)
        answer.add_done_callback(self._forget)
        woken = asyncio.create_task(self._wakeup.wait())
        try:
            await asyncio.wait({answer, woken}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            woken.cancel()
        return await self._parse(answer.result()) if answer.done() else None

    async def wait_until_safe(self, actions: Iterable[Action]) -> None:
        """Let HAProxy end its list before a deletion: it keeps a pointer to the server that it will write next."""
        if self._answers and any(isinstance(each, RemoveServer | RemoveProbe | RemoveBackend) for each in actions):
            await asyncio.wait(self._answers)

    def close(self) -> None:
        for answer in self._answers:
            answer.cancel()

    async def _parse(self, text: str) -> Running | None:
        """Not in a thread, which would hold Python's lock while the news of a change comes in."""
        steps = observation_in_steps(text)
        try:
            while not self._wakeup.is_set():
                next(steps)
                await asyncio.sleep(0)
        except StopIteration as end:
            return cast("Running", end.value)
        return None

    def _forget(self, answer: asyncio.Task[str]) -> None:
        self._answers.discard(answer)
        if not answer.cancelled():
            answer.exception()  # nobody may wait for it any more, and the next poll meets the same error
