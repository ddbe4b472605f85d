"""A DNS server on loopback, and a view of the file system in which programs ask only that one. Needs root."""

import os
import socket
import struct
import threading
from contextlib import suppress
from pathlib import Path
from typing import Self

import pytest

from testbed.loopback import free_address

_A, _NO_ERROR, _NO_SUCH_NAME = 1, 0x8180, 0x8183
_HEADER = struct.Struct("!6H")
_RECORD = struct.pack("!HHHIH", 0xC000 | _HEADER.size, _A, 1, 1, 4)


class NameServer:
    """Answers from `addresses`, where blanks separate those of one name.

    It never answers a query that comes while it `is_silent`, and holds its answers while it `is_slow`. `hosts` is the
    hosts file behind `prefix`, and `options` are those of its resolv.conf.
    """

    def __init__(self, directory: Path, hosts: str = "", options: str = "") -> None:
        if os.geteuid() != 0:
            pytest.skip("needs root to listen on port 53, and for a mount namespace")
        self.addresses: dict[str, str] = {}
        self.is_silent = self.is_slow = False
        address = free_address()
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind((address, 53))
        self._socket.settimeout(0.1)
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._serve)
        resolv_conf = f"nameserver {address}\nsearch corp.test\noptions {options}\n"
        (directory / "resolv.conf").write_text(resolv_conf, encoding="ascii")
        (directory / "hosts").write_text(f"127.0.0.1 localhost\n{hosts}\n", encoding="ascii")
        script = 'mount --bind "$0/resolv.conf" /etc/resolv.conf && mount --bind "$0/hosts" /etc/hosts && exec "$@"'
        self.prefix = ("unshare", "--mount", "sh", "-c", script, str(directory))

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._thread.join()
        self._socket.close()

    def _serve(self) -> None:
        held = []
        while not self._ends.is_set():
            with suppress(OSError):
                received = self._socket.recvfrom(4096)
                if not self.is_silent:
                    held.append(received)
            while held and not self.is_slow:
                query, client = held.pop(0)
                with suppress(OSError):
                    self._socket.sendto(self._response(query), client)

    def _response(self, query: bytes) -> bytes:
        labels, at = [], _HEADER.size
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        addresses, records = self.addresses.get(".".join(labels), "").split(), []
        if int.from_bytes(query[at + 1 : at + 3]) == _A:
            records = [_RECORD + socket.inet_aton(address) for address in addresses]
        flags = _NO_ERROR if addresses else _NO_SUCH_NAME
        header = _HEADER.pack(int.from_bytes(query[:2]), flags, 1, len(records), 0, 0)
        return header + query[_HEADER.size : at + 5] + b"".join(records)
