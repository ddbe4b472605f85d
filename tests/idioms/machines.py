"""The application of `tests/histories`, with a second port, two more checks, and a firewall."""

import asyncio
import ctypes
import socket
import struct
from ipaddress import IPv4Network

from tests.histories.machines import Application
from tests.histories.sections import APP_PORT

SECOND_PORT = 3002
CHECK = "0.0"
"""The path of the usual check. Its response is as prompt as a client's."""
WRITER = "web3"
"""The machine that all witnesses name."""

_NOBODY = "0.0.0.1"
_SO_ATTACH_FILTER = 26
_SOURCE_ADDRESS = -0x100000 + 12
"""Its place for a socket's filter: `SKF_NET_OFF`, and the offset in the header of IPv4."""


class Machine(Application):
    """`/ready` fails with 404 while it asks for a drain, and `/writer/NAME` with 503 for any but the writer."""

    ports = APP_PORT, SECOND_PORT

    def __init__(self, name, admitted):
        super().__init__(name)
        self.silent_connections = 0
        """Those that have ended without a request."""
        self._admitted = admitted
        self._sessions = []
        self._held_checks = None

    async def start(self):
        await super().start()
        self._filter(self._admitted)

    def hold_checks(self):
        self._held_checks = []

    def fail_newest_check(self):
        held, self._held_checks = self._held_checks, None
        for status in held:
            status.set_result(503 if status is held[-1] else 200)

    def unplug(self):
        """Answer nothing until the next start, and refuse nothing either."""
        self.end_sessions()
        self._filter(_NOBODY)

    def _filter(self, network):
        for listener in self._listeners:
            _admit_only(listener.sockets[0], IPv4Network(network))

    def end_sessions(self):
        """HAProxy does not notice that a client has gone while a response stands still."""
        while self._sessions:
            self._sessions.pop().close()

    async def _read_path(self, reader):
        try:
            return await super()._read_path(reader)
        except OSError, asyncio.IncompleteReadError:
            self.silent_connections += 1
            raise

    def _name_for(self, writer):
        _, port = writer.get_extra_info("sockname")
        return self.name if port == APP_PORT else f"{self.name}:{port}"

    async def _respond(self, path, reader, writer):
        if path == CHECK and self._held_checks is not None:
            self._held_checks.append(awaited := asyncio.get_running_loop().create_future())
            status = await awaited
        elif path == "ready":
            status = 200 if self.agent_says == "ready" else 404
        elif path.startswith("writer/"):
            status = 200 if path == f"writer/{WRITER}" else 503
        else:
            if path.startswith("hold/"):
                self._sessions.append(writer)
                path += self._name_for(writer)  # each port holds one
            await super()._respond(path, reader, writer)
            return
        writer.write(f"HTTP/1.1 {status} -\r\ncontent-length: 0\r\n\r\n".encode())


def _admit_only(listener, network):
    """Drop the packets of all other addresses, as a firewall does. A socket's filter needs no root."""
    load_word, and_with, jump_if_equal, keep_bytes = 0x20, 0x54, 0x15, 0x06
    instructions = (
        (load_word, 0, 0, _SOURCE_ADDRESS % 2**32),
        (and_with, 0, 0, int(network.netmask)),
        (jump_if_equal, 0, 1, int(network.network_address)),
        (keep_bytes, 0, 0, 2**32 - 1),
        (keep_bytes, 0, 0, 0),
    )
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    listener.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)
