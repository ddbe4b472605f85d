"""The listening sockets of the admin interface. The daemon opens them before it loads the HTTP server.

A unix socket never has wider permissions than 660, and gets `socket_group` before the group's permissions.
"""

import asyncio
import os
import shutil
import socket
import stat
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path

from rosterd.errors import AdminAddressTaken
from rosterd.paths import UNIX_PREFIX
from rosterd.settings import split_host_port

BACKLOG = 128


@asynccontextmanager
async def listening(listen: str, socket_group: str | None) -> AsyncIterator[list[socket.socket]]:
    """Listen at `listen` (host:port or unix:PATH) until the context exits. Raises AdminAddressTaken if that fails."""
    sockets: list[socket.socket] = []
    try:
        if listen.startswith(UNIX_PREFIX):
            path = Path(listen.removeprefix(UNIX_PREFIX))
            await _refuse_if_served(path)
            sockets = [_unix_socket(path, socket_group)]
        else:
            sockets = await _tcp_sockets(*split_host_port(listen))
    except LookupError as error:
        raise AdminAddressTaken(
            f"admin.socket_group {socket_group}: there is no such group; "
            f"make it with `groupadd --system {socket_group}`, or name another"
        ) from error
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
        raise AdminAddressTaken(f"admin.listen {listen}: cannot be listened on: {reason}") from error
    try:
        yield sockets
    finally:
        for each in sockets:
            each.close()


async def _tcp_sockets(host: str, port: int) -> list[socket.socket]:
    """Return a listening socket for each address of the host."""
    found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    sockets: list[socket.socket] = []
    try:
        for family, kind, protocol, _, address in dict.fromkeys(found):
            listener = socket.socket(family, kind, protocol)
            sockets.append(listener)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            listener.setblocking(False)
            listener.bind(address)
            listener.listen(BACKLOG)
    except OSError:
        for each in sockets:
            each.close()
        raise
    return sockets


def _unix_socket(path: Path, group: str | None) -> socket.socket:
    with suppress(FileNotFoundError):
        if stat.S_ISSOCK(path.lstat().st_mode):
            path.unlink()  # left by a daemon that has ended
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        listener.setblocking(False)
        with _umask(0o117 if group is None else 0o177):
            listener.bind(str(path))
        if group is not None:
            _give_to_group(path, group)
        listener.listen(BACKLOG)
    except OSError, LookupError:
        listener.close()
        raise
    return listener


def _give_to_group(path: Path, group: str) -> None:
    try:
        shutil.chown(path, group=group)
    except PermissionError as error:
        raise AdminAddressTaken(
            f"admin.socket_group {group}: the socket cannot be given to it: {os.strerror(error.errno or 0)}; "
            "make the daemon's user a member of the group (SupplementaryGroups= under systemd)"
        ) from error
    path.chmod(0o660)  # after chown: before it, this mode would have let the daemon's own group in


@contextmanager
def _umask(mask: int) -> Iterator[None]:
    before = os.umask(mask)
    try:
        yield
    finally:
        os.umask(before)


async def _refuse_if_served(path: Path) -> None:
    """Raise AdminAddressTaken if another daemon still answers on the socket."""
    try:
        _, writer = await asyncio.open_unix_connection(path)
    except OSError:
        return
    writer.close()
    raise AdminAddressTaken(f"admin.listen unix:{path}: another daemon is listening there")
