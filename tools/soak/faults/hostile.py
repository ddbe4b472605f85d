"""Log readers, clients of the admin port, members and agents that misbehave."""

import asyncio
import os
from contextlib import AsyncExitStack, suppress
from signal import SIGCONT, SIGSTOP
from typing import ClassVar

from demo.waiting import WaitedInVainError
from testbed.serf_fake import FakeAgent, FakeMember, with_empty_maps
from tools.soak.census import SUPERVISOR
from tools.soak.faults.fault import Fault
from tools.soak.faults.template import Edited
from tools.soak.schedule import Part

_CLIENTS = 250
_REQUESTS = 300
_TOGGLES = 20
"""The number is high enough for flap damping. The time until the member returns is within the limit of the soak."""
_ANSWER_S = 20.0
_SOME_BYTES = 1000


class LogReaderStopped(Fault):
    """The reader of the logs hangs while the balancer's programs write many lines."""

    name = "log-reader-stopped"
    what = f"supervisord, which reads the logs, is stopped for 3 to 10 s, while {_REQUESTS} malformed requests arrive"
    parts = frozenset({Part.AGENT, Part.DAEMON, Part.PROXY})
    lasts: ClassVar[tuple[float, float]] = (3.0, 10.0)

    async def inject(self) -> None:
        """Stop the reader, and make the daemon write log lines."""
        self.pids = await self.place.pids_to_signal(SUPERVISOR)
        self.place.signal(self.pids, SIGSTOP)
        for _ in range(_REQUESTS):
            await response_to(self.place.balancer.address, self.place.cluster.ports.admin, b"\x01\x02 nonsense\r\n\r\n")

        async def answers() -> bool:
            return bool(await self.place.status())

        await self.place.until(answers, "rosterd to answer while nothing reads its log")

    async def heal(self) -> None:
        """Continue the reader."""
        self.place.signal(self.pids, SIGCONT)


class SilentVisitors(Fault):
    """Clients connect to the admin port and send nothing."""

    name = "silent-visitors"
    what = f"{_CLIENTS} clients connect to the admin port and send nothing, for 3 to 10 s"
    parts = frozenset({Part.VISITORS})
    lasts: ClassVar[tuple[float, float]] = (3.0, 10.0)

    async def inject(self) -> None:
        """Connect the clients, and make sure that rosterd answers others."""
        self.clients = AsyncExitStack()
        for _ in range(_CLIENTS):
            with suppress(OSError):
                _, writer = await asyncio.open_connection(self.place.balancer.address, self.place.cluster.ports.admin)
                self.clients.callback(writer.close)

        async def answers() -> bool:
            return bool(await self.place.status())

        await self.place.until(answers, "rosterd to answer beside silent clients")

    async def heal(self) -> None:
        """Disconnect the clients."""
        await self.clients.aclose()


class ForeignHost(Fault):
    """DNS rebinding: a browser sends requests for the host name of a web page to the balancer."""

    name = "foreign-host"
    what = f"{_REQUESTS} requests to the admin port name a foreign host; each is refused"
    parts = frozenset({Part.VISITORS})

    async def inject(self) -> None:
        """Send requests until at least one is refused. The daemon may be unavailable for a while."""
        refused = [await self._is_refused() for _ in range(_REQUESTS)]
        if not any(refused):
            await self.place.until(self._is_refused, "a foreign host to be refused")

    async def _is_refused(self) -> bool:
        """Send one request. Return False if the daemon does not answer.

        Raises:
            WaitedInVainError: the daemon answers anything but 421.
        """
        address, port = self.place.balancer.address, self.place.cluster.ports.admin
        head = await response_to(address, port, b"GET /v1/status HTTP/1.1\r\nHost: evil.example\r\n\r\n")
        if head and not head.startswith(b"HTTP/1.1 421 "):
            raise WaitedInVainError(f"the admin port answers a foreign host: {head[:80]!r}")
        return bool(head)


class TemplateIsPipe(Edited):
    """The template is a named pipe. Opening it would wait for a writer."""

    name = "template-is-pipe"
    what = "the template is replaced by a named pipe, for 0.5 to 4 s"

    async def inject(self) -> None:
        """Replace the template, and wait for the daemon's error."""
        self.remember()
        beside = self.place.balancer.template.with_name("template~")
        os.mkfifo(beside)
        beside.replace(self.place.balancer.template)
        await self.until_error()


class TagToggled(Fault):
    """A member changes its tag as fast as its agent accepts it."""

    name = "tag-toggled"
    what = f"a web node changes its role {_TOGGLES} times, as fast as its agent accepts it"
    parts = frozenset({Part.NODES})
    nodes = 1

    async def inject(self) -> None:
        """Change the tag repeatedly, and end with the right value."""
        for turn in range(_TOGGLES):
            await self.place.set_tags(self.victims[0], {"role": "elsewhere" if turn % 2 else "backend"})

    async def heal(self) -> None:
        """Set the original value."""
        await self.place.set_tags(self.victims[0], {"role": "backend"})


class HugeReply(Fault):
    """Another program listens on the agent's port, and answers with a table that would use up the memory."""

    name = "huge-reply"
    what = "a false agent replaces the balancer's and answers with 16 MB of empty maps, for 1 to 5 s"
    parts = frozenset({Part.AGENT})
    lasts: ClassVar[tuple[float, float]] = (1.0, 5.0)

    async def inject(self) -> None:
        """Replace the agent, and wait until rosterd has refused the answer."""
        await self.place.supervisorctl("stop", "serf")
        address = self.place.balancer.address
        key = self.place.secret("rpc_auth").read_text(encoding="utf-8")
        self.agent = FakeAgent(address, key, self.place.cluster.ports.rpc)
        self.agent.members["balancer"] = FakeMember("balancer", address)
        self.agent.garble = with_empty_maps
        await self.agent.start()

        async def is_refused() -> bool:
            return "undecodable" in ((await self.place.status()).get("agent") or {}).get("error", "")

        await self.place.until(is_refused, "rosterd to refuse the reply")

    async def heal(self) -> None:
        """Start the real agent again."""
        await self.agent.close()
        await self.place.supervisorctl("start", "serf")


async def response_to(address: str, port: int, request: bytes) -> bytes:
    """Send a request, and return the start of the response, or nothing if there is none."""
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(_ANSWER_S):
            reader, writer = await asyncio.open_connection(address, port)
            try:
                writer.write(request)
                await writer.drain()
                return await reader.read(_SOME_BYTES)
            finally:
                writer.close()
    return b""
