"""The clients of one balancer: a steady load during a step, and a survey after it.

A survey sends one request at a time, from the same addresses in each run. So round robin and hashes give equal sets.
"""

import asyncio
import itertools
import time
from contextlib import asynccontextmanager

from tests.histories.clients import Client, Request, exchange

RATE = 12
MAX_REQUESTS = 2000
"""Of one load, which so ends by itself."""

SHORT_S = 0.05
LONG_S = 0.4
"""How long a request of the usual load takes, and one of a heavy load."""

SURVEYED = 12


class Clients:
    def __init__(self, listener):
        self._listener = listener
        self._crowds = itertools.count(1)
        self._sessions = {}
        self._regulars = {}
        """By machine: the new clients that it had in the last survey in which it had any."""

    @asynccontextmanager
    async def load(self, *, is_heavy):
        """Yield a list, which has all requests at the end. Every other one is that of a regular client."""
        tasks, requests = [], []

        async def send():
            regulars = itertools.cycle([clients[-1] for clients in self._regulars.values()] or [None])
            for number in range(MAX_REQUESTS):
                client = (number % 2 and next(regulars)) or Client.new()
                tasks.append(asyncio.create_task(self._request(client, LONG_S if is_heavy else SHORT_S)))
                await asyncio.sleep(1 / RATE)

        sender = asyncio.create_task(send())
        try:
            await asyncio.sleep(LONG_S if is_heavy else SHORT_S)
            yield requests
        finally:
            sender.cancel()
            requests += await asyncio.gather(*tasks)

    async def open_sessions(self, machines):
        """Open a session on each of these machines, as far as a crowd of new clients reaches them."""
        missing = set(machines)
        for client in self._crowd():
            if not missing:
                return
            request, has_begun = Request(None, "", time.monotonic()), asyncio.Event()
            path = f"hold/{client.address.rpartition('.')[0]}"
            self._sessions[asyncio.create_task(exchange(self._listener, request, client, path, has_begun))] = request
            await has_begun.wait()
            missing.discard(request.reached)

    def having_sessions(self):
        return {request.reached for task, request in self._sessions.items() if not task.done()}

    async def close(self):
        for task in self._sessions:
            task.cancel()
        await asyncio.gather(*self._sessions, return_exceptions=True)

    async def keeping_their_clients(self):
        """Return the machines to which all of their regular clients come back. Round robin never does so twice."""
        kept = set()
        for name, clients in self._regulars.items():
            if {(await self._request(client)).reached for client in clients for _ in range(2)} == {name}:
                kept.add(name)
        return kept

    async def getting_new_clients(self):
        """Return the machines that new clients reach. Those clients are their regular ones from now on."""
        reached = {}
        for client in self._crowd():
            reached.setdefault((await self._request(client)).reached, []).append(client)
        reached.pop("", None)
        self._regulars |= reached
        return set(reached)

    async def status_of(self, path):
        return (await self._request(Client.new(), path)).status

    def _crowd(self):
        number = next(self._crowds)
        return [Client(f"127.2.{number}.{each}") for each in range(1, SURVEYED + 1)]

    async def _request(self, client, path=0):
        request = Request(None, "", time.monotonic())
        await exchange(self._listener, request, client, str(path), asyncio.Event())
        return request
