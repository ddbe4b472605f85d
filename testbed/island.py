"""A separate network for a balancer, connected to the test's network by one cable, for tests of network failures.

    with Island() as island:
        balancer = Balancer(directory, island=island)
        web = balancer.add_web(island.outside())     # in the test's network, reached over the cable
        island.cut()
        island.heal()

Needs root and `ip` (Debian's iproute2). The island is a network namespace; the test's network has one more interface,
with the addresses that `outside` has returned. Both are removed when the context is left.
"""

import ctypes
import itertools
import os
import shutil
import socket
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Self

import pytest

from testbed.loopback import GOSSIP_PORT, own_numbers

if TYPE_CHECKING:
    from types import TracebackType

_SUBNETS = 250
_COMMAND_S = 60.0
_BRIDGE_MAC = "02:00:00:00:00:01"
"""Without one of its own, a bridge takes that of a cable, and changes it when the cable goes."""
_STRIDE = 37
"""So many numbers lie between two processes of which one was started right after the other: tests have workers."""

SHARED = "shared"
"""An island's interface in a shared network."""


def _gossip_rules(protocols: tuple[str, ...]) -> list[tuple[str, ...]]:
    # Only incoming packets: sending into a black hole is an error, which Serf takes for a fault of its own.
    # `ip` looks names up in /etc/protocols, which a bare Debian 12 lacks.
    numbers = {"tcp": socket.IPPROTO_TCP, "udp": socket.IPPROTO_UDP}
    return [
        ("pref", "10", "iif", "eth0", "ipproto", str(numbers[protocol]), end, str(GOSSIP_PORT), "blackhole")
        for protocol in protocols
        for end in ("sport", "dport")
    ]


def _subnet(number: int) -> str:
    return f"10.213.{number % _SUBNETS}"


def _free_number() -> int:
    """Return the next number whose subnet is free: tests that were killed leave theirs behind."""
    answer = subprocess.run(
        ["ip", "-oneline", "-4", "address"], capture_output=True, text=True, timeout=_COMMAND_S, check=True
    )
    return next(
        number
        for number in itertools.islice(own_numbers(_STRIDE), _SUBNETS)
        if f" {_subnet(number)}." not in answer.stdout
    )


class Island:
    """One namespace and its cable; the test is skipped if they cannot be made."""

    def __init__(self) -> None:
        if os.geteuid() != 0 or shutil.which("ip") is None:
            pytest.skip("needs root and the program ip (package iproute2) to make a network namespace")
        number = _free_number()
        self.name = f"rosterd-{number}"
        self.cable = f"rst{number % 10**8}"
        self._net = _subnet(number)
        self._hosts = itertools.count(10)

    @property
    def address(self) -> str:
        """The island's own address."""
        return f"{self._net}.2"

    @property
    def network(self) -> str:
        """The network of the island and all of its neighbours."""
        return f"{self._net}.0/24"

    @property
    def prefix(self) -> tuple[str, ...]:
        """The words before a command that runs on the island; the program replaces itself with the command."""
        return ("ip", "netns", "exec", self.name)

    def outside(self) -> str:
        """Add an address to the test's end of the cable, and return it."""
        address = f"{self._net}.{next(self._hosts)}"
        _ip("addr", "add", f"{address}/24", "dev", self.cable)
        return address

    def add_address(self) -> str:
        """Add an address to the island, and return it."""
        address = f"{self._net}.{next(self._hosts)}"
        self._inside("addr", "add", f"{address}/24", "dev", "eth0")
        return address

    # --- faults -------------------------------------------------------------------------------------------------

    def cut(self) -> None:
        """Pull the cable at the test's end: packets from the island are lost without an error there."""
        _ip("link", "set", self.cable, "down")

    def heal(self) -> None:
        """Plug the cable in again."""
        _ip("link", "set", self.cable, "up")

    def drop_gossip(self, protocols: tuple[str, ...] = ("udp", "tcp")) -> None:
        """Drop incoming packets from and to Serf's gossip port; all others pass."""
        for rule in _gossip_rules(protocols):
            self._inside("rule", "add", *rule)

    def restore_gossip(self, protocols: tuple[str, ...] = ("udp", "tcp")) -> None:
        """Let gossip pass again."""
        for rule in _gossip_rules(protocols):
            self._inside("rule", "del", *rule)

    # --- life ---------------------------------------------------------------------------------------------------

    def __enter__(self) -> Self:
        _ip("netns", "add", self.name)
        try:
            _ip("link", "add", self.cable, "type", "veth", "peer", "name", "eth0", "netns", self.name)
            _ip("addr", "add", f"{self._net}.1/24", "dev", self.cable)
            _ip("link", "set", self.cable, "up")
            self._inside("addr", "add", f"{self.address}/24", "dev", "eth0")
            for link in ("lo", "eth0"):
                self._inside("link", "set", link, "up")
            # Our rules go before the rule for packets to this host itself.
            self._inside("rule", "add", "pref", "100", "lookup", "local")
            self._inside("rule", "del", "pref", "0")
        except BaseException:
            self._remove()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._remove()

    def _remove(self) -> None:
        _ip("netns", "del", self.name)  # its end of the cable goes with it, and the other end with that

    def _inside(self, *arguments: str) -> None:
        _ip("-n", self.name, *arguments)


class SharedNetwork:
    """A network that islands or machines share: a bridge in a namespace, which a thread with clients can enter too."""

    def __init__(self) -> None:
        number = _free_number()
        self.name = f"rosterd-{number}"
        self._net = _subnet(number)
        self._hosts = itertools.count(10)

    @property
    def network(self) -> str:
        """The network of all its addresses."""
        return f"{self._net}.0/24"

    @property
    def address(self) -> str:
        """The address of the bridge, which a thread has after `enter`."""
        return f"{self._net}.1"

    def new_address(self) -> str:
        """Return an address that no island has."""
        return f"{self._net}.{next(self._hosts)}"

    def connect(self, island: Island) -> None:
        """Give an island the interface `shared`, with an address in this network."""
        _ip("-n", self.name, "link", "add", island.cable, "type", "veth", "peer", "name", SHARED, "netns", island.name)
        _ip("-n", self.name, "link", "set", island.cable, "master", "bridge", "up")
        _ip("-n", island.name, "addr", "add", f"{self.new_address()}/24", "dev", SHARED)
        _ip("-n", island.name, "link", "set", SHARED, "up")

    def connect_process(self, pid: int, address: str) -> None:
        """Give the network namespace of a process the interface `eth0`, with an address in this network."""
        cable = _cable_to(address)
        # The kernel removes the cable of a machine that has ended, but after the next boot if it is busy.
        with suppress(RuntimeError):
            _ip("-n", self.name, "link", "delete", cable)
        _ip("-n", self.name, "link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", str(pid))
        _ip("-n", self.name, "link", "set", cable, "master", "bridge", "up")
        inside = ("nsenter", f"--target={pid}", "--net")
        _ip("addr", "add", f"{address}/24", "dev", "eth0", prefix=inside)
        for link in ("lo", "eth0"):
            _ip("link", "set", link, "up", prefix=inside)

    def cut(self, island: Island) -> None:
        """Pull the cable of an island in this network; its other cables stay."""
        _ip("-n", self.name, "link", "set", island.cable, "down")

    def heal(self, island: Island) -> None:
        """Plug the cable in again."""
        _ip("-n", self.name, "link", "set", island.cable, "up")

    def cut_process(self, address: str) -> None:
        """Lose the packets from and to an address of `connect_process`. Its interface stays up, and notices nothing."""
        _ip("-n", self.name, "link", "set", _cable_to(address), "nomaster")

    def heal_process(self, address: str) -> None:
        """Let its packets pass again."""
        _ip("-n", self.name, "link", "set", _cable_to(address), "master", "bridge")

    def enter(self) -> None:
        """Move the calling thread into this network, for good."""
        with Path("/run/netns", self.name).open("rb") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
                raise OSError(ctypes.get_errno(), "cannot enter the shared network")

    def __enter__(self) -> Self:
        _ip("netns", "add", self.name)
        _ip("-n", self.name, "link", "add", "bridge", "address", _BRIDGE_MAC, "type", "bridge")
        _ip("-n", self.name, "addr", "add", f"{self.address}/24", "dev", "bridge")
        _ip("-n", self.name, "link", "set", "bridge", "up")
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        _ip("netns", "del", self.name)


def _cable_to(address: str) -> str:
    return f"cable{address.rpartition('.')[2]}"


def _ip(*arguments: str, prefix: tuple[str, ...] = ()) -> None:
    done = subprocess.run([*prefix, "ip", *arguments], capture_output=True, text=True, timeout=_COMMAND_S, check=False)
    if done.returncode:
        raise RuntimeError(f"ip {' '.join(arguments)}: {done.stderr.strip()}")
