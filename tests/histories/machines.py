"""The application of a machine, and the agent that HAProxy's agent check asks."""

import asyncio
from contextlib import suppress

from testbed.loopback import free_address
from testbed.serf_fake import FakeMember
from tests.histories.sections import AGENT_PORT, APP_PORT


class Application:
    """Answers `/SECONDS` after that time, and one `/hold/NAME` of each name with a response that never ends.

    It runs on after a leave. Otherwise a request that reaches it would look like any failure.
    """

    ports = (APP_PORT,)

    def __init__(self, name):
        self.name = name
        self.address = free_address(*self.ports, AGENT_PORT)
        self.agent_says = "ready"
        self._listeners = []
        self._connections = {}
        self._held = set()

    def member(self, status, *, has_tag):
        tags = {"role": "backend", "state": "drain" if has_tag else "ready"}
        return FakeMember(self.name, self.address, tags=tags, status=status)

    async def start(self):
        if not self._listeners:
            handlers = dict.fromkeys(self.ports, self._serve) | {AGENT_PORT: self._answer_agent_check}
            self._listeners = [await asyncio.start_server(each, self.address, port) for port, each in handlers.items()]

    async def crash(self):
        listeners, self._listeners = self._listeners, []
        for listener in listeners:
            asyncio.get_running_loop().remove_reader(listener.sockets[0].fileno())
        await asyncio.sleep(0)  # asyncio leaks a connection whose listener closes in the turn after the accept
        for listener in listeners:
            listener.close()
        for writer in self._connections.values():
            writer.transport.abort()
        await asyncio.gather(*self._connections)

    async def _serve(self, reader, writer):
        self._connections[asyncio.current_task()] = writer
        with suppress(OSError, asyncio.IncompleteReadError):
            if self._listeners:
                await self._respond(await self._read_path(reader), reader, writer)
        writer.close()
        del self._connections[asyncio.current_task()]

    async def _read_path(self, reader):
        return (await reader.readuntil(b"\r\n\r\n")).split()[1].decode().lstrip("/")

    def _name_for(self, _writer):
        return self.name

    async def _respond(self, path, reader, writer):
        head = f"HTTP/1.1 200 OK\r\nconnection: close\r\nx-machine: {self._name_for(writer)}\r\n"
        if path.startswith("hold/") and path not in self._held:
            writer.write(f"{head}x-held: yes\r\ncontent-length: 2\r\n\r\n.".encode())
            self._held.add(path)
            try:
                await reader.read()
            finally:
                self._held.remove(path)
        else:
            await asyncio.sleep(0 if path in self._held else float(path))
            writer.write(f"{head}content-length: 0\r\n\r\n".encode())

    async def _answer_agent_check(self, _, writer):
        writer.write(f"{self.agent_says}\n".encode())
        writer.close()
