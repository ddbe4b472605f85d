"""`rosterd handover`: another balancer takes the shared address, and no request fails for it.

An address that moves resets every connection that is open. So the connections end first:

1. HAProxy answers each request with `Connection: close`. Idle connections end by `timeout http-keep-alive`.
2. nftables drops the first packet of each new connection, and the last requests end. Clients send that packet again
   after a second.
3. keepalived lowers its priority, because of a file that it tracks. Another balancer then ignores its advertisements,
   and takes the address when it has had no valid one for three intervals. Without another one, the address stays.

A command that is stopped before that leaves the address where it was.

`root` is the folder of a machine's files.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Final

import typer

from rosterd.cli.shared_address import CONFIGURATION, ROOT, VirtualRouter, virtual_router
from rosterd.errors import ProxyUnreachable, SetupRefused
from rosterd.model import Address
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import load
from rosterd.system.interfaces import read_addresses
from rosterd.system.tcp_connections import new_connections_held, open_connections

HANDOVER: Final = "run/rosterd-handover"
"""The file that keepalived watches. It is gone after a boot."""

CLOSING: Final = "experimental-mode on; set var proc.handover int({})"
"""Has HAProxy close each connection after its answer (haproxy.cfg.j2). A reload resets it."""

HAPROXY_WITHIN_S: Final = 2.0
LAST_REQUESTS_S: Final = 2.0

EARLIEST_MOVE: Final = 2
LATEST_MOVE: Final = 4
"""The address moves this many advertisement intervals after the priority was lowered (RFC 5798, section 6.1)."""

MOVED_WITHIN_S: Final = 10.0
POLL_S: Final = 0.02


def hand_over(settings_file: Path | None, root: Path = ROOT) -> int:
    """Have another balancer take the address, and return when this machine does not have it.

    Raises:
        SetupRefused: there is no such address, or no other balancer takes it.
    """
    proxy = load(settings_file).proxy
    if os.geteuid() != 0:
        raise SetupRefused("this changes what keepalived does: run it as root")
    shared = virtual_router(_configuration(root))
    _end_in_order()
    if not _has_any(shared):
        _lower_priority(root)
    else:
        with _connections_closing(proxy.runtime_socket), undone_if_stopped(root):
            time.sleep(proxy.keep_alive_timeout_s)
            _move(shared, root)
    typer.echo(f"this machine does not have {shared}, and does not take it until `rosterd handover --end` or a boot")
    return 0


def end_handover(root: Path = ROOT) -> int:
    """Let this machine take the address again if another balancer fails."""
    (root / HANDOVER).unlink(missing_ok=True)
    return 0


def _configuration(root: Path) -> str:
    try:
        return (root / CONFIGURATION).read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""


@contextmanager
def _connections_closing(runtime_socket: Path) -> Iterator[None]:
    """Have HAProxy close each connection after its next answer. One that does not answer changes nothing."""
    haproxy = HAProxySocket(runtime_socket, HAPROXY_WITHIN_S)
    with contextlib.suppress(ProxyUnreachable):
        asyncio.run(haproxy.ask(CLOSING.format(1)))
    try:
        yield
    finally:
        with contextlib.suppress(ProxyUnreachable):
            asyncio.run(haproxy.ask(CLOSING.format(0)))


def _end_in_order() -> None:
    """Have the command undo its steps also where it is stopped by SIGTERM, or its terminal goes away."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


def _lower_priority(root: Path) -> None:
    (root / HANDOVER).write_text("1\n", encoding="ascii")


@contextmanager
def undone_if_stopped(root: Path) -> Iterator[None]:
    """Let this machine take the address again if its handover fails or is interrupted."""
    try:
        yield
    except OSError as error:
        end_handover(root)
        raise SetupRefused(f"this machine cannot give its address away, and keeps it: {error}") from error
    except BaseException:
        end_handover(root)
        raise


def _move(shared: VirtualRouter, root: Path) -> None:
    """Let the last requests end, and have another balancer take the addresses."""
    connections = _Connections(shared.addresses)

    def has_moved() -> bool:
        if not _has_any(shared):
            return True
        connections.are_closed()
        return False

    held_s = LATEST_MOVE * shared.interval_s
    with _connections_held(shared.addresses, LAST_REQUESTS_S + held_s):
        # Requests also have the time until the earliest move, which shortens the wait of new connections.
        _wait(connections.are_closed, LAST_REQUESTS_S - EARLIEST_MOVE * shared.interval_s)
        _lower_priority(root)
        _wait(has_moved, held_s)
    if not _wait(has_moved, MOVED_WITHIN_S):
        raise SetupRefused(
            f"no other balancer takes {shared}, and this one keeps it: check that keepalived runs on another one, that "
            "it is not in a handover itself, and that its configuration has no `nopreempt` or `preempt_delay`"
        )
    if connections.open:
        typer.echo(f"connections that were still open, and are reset: {connections.open}")


class _Connections:
    """Counts the open connections of the shared addresses."""

    def __init__(self, addresses: Sequence[Address]) -> None:
        self._addresses = addresses
        self.open = 1

    def are_closed(self) -> bool:
        """Count again. The kernel's list can miss a connection that changes its state, so two counts must be 0."""
        before, self.open = self.open, sum(map(open_connections, self._addresses))
        return not (before or self.open)


def _has_any(shared: VirtualRouter) -> bool:
    present = read_addresses()
    return any(address in present for address in shared.addresses)


def _wait(condition: Callable[[], bool], within_s: float) -> bool:
    give_up_at = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > give_up_at:
            return False
        time.sleep(POLL_S)
    return True


def _connections_held(addresses: Sequence[Address], longest_s: float) -> AbstractContextManager[None]:
    if nft := shutil.which("nft"):
        return new_connections_held(addresses, longest_s, nft)
    typer.echo("requests that are in progress fail: `apt install nftables` prevents it", err=True)
    return contextlib.nullcontext()
