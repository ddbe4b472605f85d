"""Trial of new listening ports before HAProxy binds them."""

import contextlib
import os
import random
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.errors import ConfigRefused
from rosterd.proxy.start_check import try_start
from testbed.loopback import free_address

PROBE = """
import encodings.ascii, encodings.idna, os, pathlib, sys  # later imports may not be readable without root
from rosterd.errors import ConfigRefused
from rosterd.proxy.start_check import try_start
os.setgid(65534), os.setuid(65534)
for address in sys.argv[1:]:
    try:
        try_start(f"frontend a\\n    bind {address}\\n", "", None, (2, 6), pathlib.Path("x"))
        print("free")
    except ConfigRefused:
        print("taken")
"""
HUGE = f":{'9' * 5000}"
FILE = Path("/etc/haproxy/haproxy.cfg")


@pytest.fixture
def taken() -> Iterator[tuple[str, int]]:
    """A port with a listener."""
    with socket.socket() as listener:
        listener.bind((free_address(), 0))
        listener.listen()
        yield listener.getsockname()


def try_new_binds(text: str, held: str | None, shown_as: Path) -> None:
    """Try the listeners of a text while HAProxy runs the text `held`."""
    try_start(text, held, None, (2, 6), shown_as)


def frontend(*binds: str) -> str:
    """Return a text with these addresses."""
    return "frontend a\n" + "".join(f"    bind {bind}\n" for bind in binds)


def test_port_in_use_is_named_with_file_and_line(taken: tuple[str, int]) -> None:
    """The message has the format of HAProxy's own."""
    address, port = taken
    with pytest.raises(ConfigRefused, match=rf"\[/etc/haproxy/haproxy.cfg:3\].*{port} is taken"):
        try_new_binds(frontend(":1", f"{address}:{port} ssl"), frontend(":1"), FILE)


def test_port_held_by_haproxy_is_accepted(taken: tuple[str, int]) -> None:
    """The port is in use by HAProxy itself. Another address with the same port is accepted too."""
    address, port = taken
    try_new_binds(frontend(f"{address}:{port}", f"127.0.0.1:{port}"), frontend(f"{address}:{port}"), FILE)


def test_free_port_is_accepted(taken: tuple[str, int]) -> None:
    """Several ports and a range of ports are accepted too."""
    address, _ = taken
    with socket.socket() as probe:
        probe.bind((address, 0))
        free = probe.getsockname()[1]
    try_new_binds(frontend(f"{address}:{free}", f"{address}:{free}-{free}"), "", FILE)


def test_ipv4_listener_does_not_block_an_ipv6_only_port(taken: tuple[str, int]) -> None:
    """A listener on all IPv6 addresses does."""
    _, port = taken
    try_new_binds(frontend(f"[::]:{port} v6only"), "", FILE)
    with socket.socket(socket.AF_INET6) as listener:
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.bind(("::", 0))
        listener.listen()
        with pytest.raises(ConfigRefused):
            try_new_binds(frontend(f"ipv6@:{listener.getsockname()[1]}"), "", FILE)


@pytest.mark.parametrize(
    "bind",
    [
        "/run/x.sock",
        "unix@x",
        "abns@x",
        "fd@3",
        "${ADDRESS}:80",
        "host.example:80",
        ":",
        "300.0.0.1:80",
        ":99999",
        f":{'9' * 5000}",
    ],
)
def test_address_that_cannot_be_tried_is_accepted(bind: str) -> None:
    """HAProxy itself reports what is wrong with it."""
    try_new_binds(frontend(bind), "", FILE)


@pytest.mark.parametrize("held", ["{address}:{port}", ":{port}", "*:{port}"])
def test_only_an_overlapping_address_counts_as_held_by_haproxy(taken: tuple[str, int], held: str) -> None:
    """The same address and the wildcard address overlap. Another address with the same port is tried."""
    address, port = taken
    try_new_binds(frontend(f"{address}:{port}"), frontend(held.format(address=address, port=port)), FILE)
    with pytest.raises(ConfigRefused):
        try_new_binds(frontend(f"127.0.0.1:{port}", f"{address}:{port}"), frontend(f"127.0.0.1:{port}"), FILE)


def test_runtime_api_on_a_port_is_tried(taken: tuple[str, int]) -> None:
    address, port = taken
    with pytest.raises(ConfigRefused, match=f":2.*{port} is taken"):
        try_new_binds(f"global\n    stats socket {address}:{port} level admin\n", "", FILE)


def privileged_ports(listener: socket.socket, address: str) -> tuple[int, int]:
    """Bind the listener to a port below 1024. Return that port, and another one that is free."""
    free: list[int] = []
    for port in random.SystemRandom().sample(range(600, 1000), 100):
        if not free:
            with contextlib.suppress(OSError), socket.socket(listener.family) as trial:
                trial.bind((address, port))
                free.append(port)
            continue
        with contextlib.suppress(OSError):
            listener.bind((address, port))
            listener.listen()
            return port, free[0]
    raise RuntimeError(f"no free port below 1024 at {address}")


def end_connection_from(address: tuple[str, int], listener: socket.socket) -> None:
    """Leave a connection in the state TIME_WAIT on this address."""
    with socket.create_connection(listener.getsockname(), source_address=address):
        accepted, _ = listener.accept()
    accepted.close()


def test_privileged_port_is_looked_up_without_the_right_to_bind_it(taken: tuple[str, int]) -> None:
    """The check reads the kernel's table of listeners instead. The test runs it as another user."""
    if os.geteuid() != 0:
        pytest.skip("needs root to listen on a privileged port and to drop that right")
    with (
        socket.socket() as listener,
        socket.socket(socket.AF_INET6) as listener6,
        socket.socket(socket.AF_INET6) as of_both,
        socket.socket(socket.AF_INET6) as of_ipv6,
    ):
        of_both.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        of_ipv6.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        port, free = privileged_ports(listener, taken[0])
        end_connection_from((taken[0], free), listener)
        port6, free6 = privileged_ports(listener6, "::1")
        port_of_both, port_of_ipv6 = privileged_ports(of_both, "::")[0], privileged_ports(of_ipv6, "::")[0]
        places = [f"{taken[0]}:{port}", f"{taken[0]}:{free}", f"[::1]:{port6}", f"[::1]:{free6}"]
        places += [f"{taken[0]}:{port_of_both}", f"{taken[0]}:{port_of_ipv6}"]
        done = subprocess.run(
            [sys.executable, "-c", PROBE, *places],
            capture_output=True,
            text=True,
            check=True,
        )
    assert done.stdout.split() == ["taken", "free", "taken", "free", "taken", "free"]


ABSENT = ("192.0.2.77", "2001:db8::77")
"""Addresses reserved for documentation, which no machine has."""


@pytest.mark.parametrize("address", ABSENT)
@pytest.mark.parametrize("held", [None, ""])
def test_address_of_another_machine_is_refused_with_the_remedy(address: str, held: str | None) -> None:
    """HAProxy cannot hold such an address, so the result does not depend on its running configuration."""
    family = "ipv6" if ":" in address else "ipv4"
    with pytest.raises(ConfigRefused, match=rf":2.*does not have the address {address}.*net.{family}.ip_nonlocal_bind"):
        try_new_binds(frontend(f"[{address}]:8080" if family == "ipv6" else f"{address}:8080"), held, FILE)


@pytest.mark.parametrize("address", ABSENT)
def test_transparent_listener_may_have_an_address_of_another_machine(address: str) -> None:
    """HAProxy can listen there before the machine gets the address."""
    bind = f"[{address}]:8080" if ":" in address else f"{address}:8080"
    try_new_binds(frontend(f"{bind} transparent"), "", FILE)


def test_held_address_is_accepted_after_the_machine_has_lost_it() -> None:
    """A virtual address moves to the other balancer, and the new worker inherits the listener."""
    text = frontend("192.0.2.77:8080")
    try_new_binds(text, text, FILE)


SECTIONS = (
    "listen a\n    bind {}\n",
    "peers a\n    bind {}\n",
    "ring a\n    bind {}\n",
    "log-forward a\n    bind {}\n",
    "global\n    localpeer me\npeers a\n    peer me {}\n    peer other 127.0.0.1:1\n",
    "global\n    localpeer me\npeers a\n    server me {}\n",
)


@pytest.mark.parametrize("text", SECTIONS)
def test_listeners_of_each_section_are_tried(taken: tuple[str, int], text: str) -> None:
    """A start fails on each of them."""
    address, port = taken
    with pytest.raises(ConfigRefused, match=f"{port} is taken"):
        try_new_binds(text.format(f"{address}:{port}"), "", FILE)
    with pytest.raises(ConfigRefused, match="does not have the address"):
        try_new_binds(text.format("192.0.2.77:8080"), "", FILE)


@pytest.mark.parametrize("address", ABSENT)
def test_remedy_for_a_missing_address_fits_its_line(address: str) -> None:
    """A `peer` line does not accept the option `transparent`."""
    endpoint = f"[{address}]:8080" if ":" in address else f"{address}:8080"
    for line, is_offered in (("bind", True), ("dgram-bind", True), ("peer me", False), ("server me", False)):
        with pytest.raises(ConfigRefused, match="ip_nonlocal_bind") as refused:
            try_new_binds(f"global\n    localpeer me\npeers a\n    {line} {endpoint}\n", "", FILE)
        assert ("transparent" in str(refused.value)) is is_offered


def test_address_of_another_peer_is_not_tried(taken: tuple[str, int]) -> None:
    """That peer itself uses the port."""
    try_new_binds(f"global\n    localpeer me\npeers a\n    peer other {taken[0]}:{taken[1]}\n", "", FILE)


@pytest.mark.parametrize("line", ["dgram-bind {}", "bind quic4@{}", "bind udp@{}"])
def test_udp_port_is_tried_apart_from_the_tcp_port(taken: tuple[str, int], line: str) -> None:
    """The same number is one port for UDP and another for TCP."""
    address, _ = taken
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as receiver:
        receiver.bind((address, 0))
        udp_port = receiver.getsockname()[1]
        with pytest.raises(ConfigRefused, match=f"{udp_port} is taken"):
            try_new_binds(f"log-forward a\n    {line.format(f'{address}:{udp_port}')}\n", "", FILE)
        text = f"log-forward a\n    bind {address}:{udp_port}\n"
        with pytest.raises(ConfigRefused, match=f"{udp_port} is taken"):
            try_new_binds(f"{text}    {line.format(f'{address}:{udp_port}')}\n", text, FILE)


@pytest.mark.parametrize("bind", ["{} interface eth9", "{} namespace blue"])
def test_listener_of_another_network_is_accepted(taken: tuple[str, int], bind: str) -> None:
    """The trial can only use the network of its own process."""
    try_new_binds(frontend(bind.format(f"{taken[0]}:{taken[1]}")), "", FILE)


def test_conditional_lines_are_not_tried(taken: tuple[str, int]) -> None:
    """HAProxy may skip such lines."""
    address, port = taken
    try_new_binds(f"frontend a\n.if feature(QUIC)\n    bind {address}:{port}\n.endif\n", "", FILE)
