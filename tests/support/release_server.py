"""A web server that plays one version of an application, in a process of its own.

Each answer has the headers `x-version` and `x-backend-ip`, and the head of the request as its body. `statuses` maps
patterns of `METHOD PATH` to a status; 0 closes the connection. Health checks are `CHECK PATH`. The default is 200.
A pattern may also be that of `host NAME`, or of `stranger METHOD PATH` for a request without a cookie, or of
`plain METHOD PATH` for one without X-Forwarded-Proto. In the place of a status may stand `hang`, a page that begins
with `<`, or the target of a redirect.
"""

import asyncio
import json
import re
import sys
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar

from testbed.web_server import WebServer


@dataclass(frozen=True, slots=True)
class ReleaseServer(WebServer):
    program: ClassVar[str] = "tests.support.release_server"

    def play(self, version: str, statuses: Mapping[str, int | str]) -> None:
        self._control("play", {"version": version, "statuses": statuses})

    def seen(self) -> list[str]:
        """Return `METHOD PATH` of each request of a client so far."""
        return self._control("seen", {})

    def _control(self, command: str, content: object) -> list[str]:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self.address}:{self.port}/control/{command}"
        with opener.open(url, json.dumps(content).encode(), timeout=30) as answer:
            return json.load(answer)


class _Version:
    def __init__(self, address: str) -> None:
        self._address, self._version, self._statuses, self._seen = address, "", {}, []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while await self._answer(reader, writer):
                await writer.drain()
        except OSError, asyncio.IncompleteReadError:
            return
        finally:
            writer.close()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
        head = await reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"(?i)\ncontent-length: (\d+)", head)
        content = await reader.readexactly(int(length[1]) if length else 0)
        method, path, _ = head.decode().split(" ", 2)
        status, body = 200, head
        if path == "/control/play":
            self._version, self._statuses = json.loads(content).values()
        if path.startswith("/control/"):
            body = json.dumps(self._seen).encode()
        else:
            request = f"{'CHECK' if b'rosterd-health-check' in head else method} {path}"
            self._seen += [] if request.startswith("CHECK") else [request]
            asked = request, *(f"host {name}" for name in re.findall(r"(?i)\nhost: (\S+)", head.decode()))
            if b"\ncookie:" not in head.lower():
                asked = *asked, f"stranger {request}"
            if b"\nx-forwarded-proto:" not in head.lower():
                asked = *asked, f"plain {request}"
            played = (
                each for pattern, each in self._statuses.items() if any(re.fullmatch(pattern, one) for one in asked)
            )
            status = next(played, 200)
        if status == "hang":
            await reader.read()
        if status in (0, "hang"):
            return False
        fields = ""
        if status == 101:
            body, fields = b"", "connection: upgrade\r\nupgrade: websocket\r\n"
            fields += "sec-websocket-accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"  # for the key in RFC 6455
        elif str(status).startswith("<"):
            status, body, fields = 200, status.encode(), "content-type: text/html\r\n"
        elif isinstance(status, str):
            status, fields = 302, f"location: {status}\r\n"
        fields += f"x-version: {self._version}\r\nx-backend-ip: {self._address}\r\nContent-Length: {len(body)}"
        writer.write(f"HTTP/1.1 {status} Played\r\n{fields}\r\n\r\n".encode() + (b"" if method == "HEAD" else body))
        return True


async def _main(address: str, port: int) -> None:
    async with await asyncio.start_server(_Version(address).serve, address, port) as server:
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1], int(sys.argv[2])))
