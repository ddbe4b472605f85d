"""New clients, sticky clients and open sessions for one section."""

import asyncio
import itertools
import time
from contextlib import suppress
from dataclasses import dataclass

from tests.histories.sections import Section
from tests.histories.steps import MACHINES

NEW_S = 0.15
STICKY_S = 0.4
"""How long a request takes. The next follows at once, so that a cut at any moment fails one."""

QUEUED_CLIENTS = 5
"""More than the servers of the section with a queue take at once. They come in bursts: while a queue never ends,
HAProxy gives nothing to a server that is put back."""

ANSWER_S = 30.0
MAX_REQUESTS = 5000
"""For each loop, which so ends by itself."""

_NUMBERS = itertools.count()


@dataclass
class Request:
    section: Section
    home: str
    """The machine that a sticky client has had; empty for a new client."""
    began_at: float
    ended_at: float | None = None
    reached: str = ""
    """The machine that has answered; empty if the request has failed."""
    status: int = 0


@dataclass
class Client:
    address: str
    cookie: str = ""
    home: str = ""
    """The machine to which its cookie or its entry in a stick table leads."""
    moved_from: str = ""
    """Its home until its last request. After a reload, the old worker's table may arrive later, and lead back there."""

    @classmethod
    def new(cls):
        number = next(_NUMBERS)
        return cls(f"127.1.{number // 250 % 250}.{number % 250 + 1}")


@dataclass
class Session:
    request: Request
    worker: int
    task: asyncio.Task


class Traffic:
    """`requests` has those that have ended, in that order."""

    def __init__(self, section, listener):
        self.section = section
        self.requests = []
        self.running = []
        self.sessions = {}
        self._listener = listener
        self._last_client = {}
        self._tasks = []

    def start(self):
        loops = [self._new_clients(QUEUED_CLIENTS if self.section.has_queue else 1)]
        loops += [self._sticky_client(name) for name in MACHINES if self.section.is_sticky]
        self._tasks = [asyncio.create_task(each) for each in loops]

    async def stop(self):
        tasks = [*self._tasks, *(each.task for each in self.sessions.values())]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def open_sessions(self, machines, worker):
        """Have one session on each of these machines, since a server that is idle skips the wait for its requests."""
        for name, session in list(self.sessions.items()):
            if session.worker != worker or session.task.done():
                self.sessions.pop(name).task.cancel()
        path = f"hold/{self.section.name}/{worker}"
        for _ in range(50):
            if machines <= self.sessions.keys():
                return
            request, has_begun = Request(self.section, "", time.monotonic()), asyncio.Event()
            task = asyncio.create_task(exchange(self._listener, request, Client.new(), path, has_begun))
            await has_begun.wait()
            if request.ended_at is None:
                self.sessions[request.reached] = Session(request, worker, task)

    async def _new_clients(self, at_once):
        for _ in range(MAX_REQUESTS):
            await asyncio.gather(*(self._new_client() for _ in range(at_once)))

    async def _new_client(self):
        client = Client.new()
        await self._request(client, NEW_S)
        self._last_client[client.home] = client

    async def _sticky_client(self, name):
        """The last new client of a machine comes again and again, also once the machine gets no new ones."""
        for _ in range(MAX_REQUESTS):
            if name in self._last_client:
                await self._request(self._last_client[name], STICKY_S)
            else:
                await asyncio.sleep(NEW_S)

    async def _request(self, client, lasts_s):
        request = Request(self.section, client.home, time.monotonic())
        self.running.append(request)
        await exchange(self._listener, request, client, str(lasts_s), asyncio.Event())
        self.running.remove(request)
        if request.reached and request.reached == client.moved_from:
            request.home = client.moved_from
        self.requests.append(request)
        if not request.reached:
            await asyncio.sleep(lasts_s)
        elif not (client.home and client.cookie):  # a client keeps its first cookie, but a table follows it
            client.moved_from = "" if request.reached == request.home else client.home
            client.home = request.reached


async def exchange(listener, request, client, path, has_begun):
    """Send a request, and note who has answered. The event is set once a held response has begun, or at the end."""
    writer = None
    try:
        with suppress(OSError, TimeoutError, asyncio.IncompleteReadError):
            async with asyncio.timeout(ANSWER_S):
                reader, writer = await asyncio.open_connection(*listener, local_addr=(client.address, 0))
                writer.write(f"POST /{path} HTTP/1.1\r\nhost: test\r\ncookie: {client.cookie}\r\n\r\n".encode())
                lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
            headers = dict(line.partition(": ")[::2] for line in lines)
            request.reached = headers.get("x-machine", "")
            client.cookie = client.cookie or headers.get("set-cookie", "").partition(";")[0]
            if "x-held" in headers:
                has_begun.set()
                await reader.read()
        request.ended_at = time.monotonic()
    finally:
        has_begun.set()
        if writer is not None:
            writer.close()
