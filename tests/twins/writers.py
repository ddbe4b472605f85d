"""Ten clients for each listener, whose writes overlap. Clients in step would leave gaps in which a server seems idle.

They run in a process of their own, so that the test's polling does not delay them. It writes a line for each write,
and ends when its standard input does.
"""

import asyncio
import itertools
import json
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

CLIENTS = 10
WRITE_S = 2.0
ANSWER_S = 30.0
MAX_WRITES = 600
"""For each client, which so ends by itself."""

_STRANGERS = itertools.count(CLIENTS)


def name_at(address):
    """Return the name of the machine at an address."""
    return f"web-{address}"


class Write(NamedTuple):
    ended_at: float
    server: str
    """The address of the machine that has answered; empty if the write has failed."""


@dataclass
class Client:
    """It has an address and a name of its own, keeps its cookie, and names the server that it had last."""

    listener: tuple[str, int]
    number: int
    headers: dict = field(default_factory=dict)

    async def write(self, lasts_s):
        try:
            async with asyncio.timeout(ANSWER_S):
                server = await self._exchange(lasts_s)
        except OSError, TimeoutError, asyncio.IncompleteReadError:
            server = ""
        return Write(time.monotonic(), server)

    async def _exchange(self, lasts_s):
        address = f"127.1.{self.number // 250 % 250}.{self.number % 250 + 1}"
        reader, writer = await asyncio.open_connection(*self.listener, local_addr=(address, 0))
        try:
            headers = {"host": "test", "connection": "close", "content-length": 0, "x-client": self.number}
            lines = "".join(f"{name}: {value}\r\n" for name, value in (headers | self.headers).items())
            writer.write(f"POST /wait/{lasts_s} HTTP/1.1\r\n{lines}\r\n".encode())
            status, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
            got = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
            await reader.readexactly(int(got.get("content-length", 0)))
        finally:
            writer.close()
        if " 200 " not in status:
            return ""
        self.headers["x-server"] = name_at(got["x-backend-ip"])
        if "set-cookie" in got:
            self.headers["cookie"] = got["set-cookie"].partition(";")[0]
        return got["x-backend-ip"]


def servers_for_strangers(listener, number=12):
    """Return the addresses of the machines that answer one write each of new clients."""

    async def run():
        strangers = [Client(listener, next(_STRANGERS)) for _ in range(number)]
        return await asyncio.gather(*(each.write(0) for each in strangers))

    return {write.server for write in asyncio.run(run())}


class Writes:
    """The writes that have ended, by listener."""

    def __init__(self, file):
        self._file, self._rest, self._known = file, "", defaultdict(list)

    def at(self, listener):
        *lines, self._rest = (self._rest + self._file.read()).split("\n")
        for address, port, *write in map(json.loads, lines):
            self._known[address, port].append(Write(*write))
        return self._known[listener]


@contextmanager
def writing(listeners, log):
    """Send writes to each listener meanwhile."""
    command = sys.executable, __file__, json.dumps(list(listeners))
    with (
        Path(log).open("w", encoding="utf-8") as output,
        Path(log).open(encoding="utf-8") as written,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output),
    ):
        yield Writes(written)


async def _keep_writing(client):
    await asyncio.sleep(WRITE_S * client.number / CLIENTS)
    for _ in range(MAX_WRITES):
        write = await client.write(WRITE_S)
        sys.stdout.write(json.dumps([*client.listener, *write]) + "\n")
        sys.stdout.flush()
        await asyncio.sleep(0 if write.server else WRITE_S)


async def _main(listeners):
    clients = [Client(tuple(listener), number) for listener in listeners for number in range(CLIENTS)]
    tasks = [asyncio.create_task(_keep_writing(client)) for client in clients]
    await asyncio.to_thread(sys.stdin.read)
    for task in tasks:
        task.cancel()


if __name__ == "__main__":
    asyncio.run(_main(json.loads(sys.argv[1])))
