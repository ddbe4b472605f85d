"""One address in front of several balancers, which keepalived moves from one to the other.

`rosterd init --vip` writes keepalived's configuration from the packaged one: it sets the lines that begin with `$`. A
file that it has written before keeps all its other lines, so an operator can edit them.
"""

from __future__ import annotations

import re
import shutil
import socket
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface, ip_network
from pathlib import Path
from typing import Final

import psutil

from rosterd.errors import SetupRefused
from rosterd.model import Address
from rosterd.settings import Settings, bind_endpoints, split_host_port

ROOT: Final = Path("/")
PACKAGED: Final = "usr/share/rosterd/keepalived.conf"
CONFIGURATION: Final = "etc/keepalived/keepalived.conf"
OURS: Final = "\n$ROSTERD="
"""Text that a configuration of `rosterd init` has, and no other one."""


@dataclass(frozen=True, slots=True)
class SharedAddress:
    """The address, with the length of its network's prefix, and the interface of this machine that gets it."""

    address: IPv4Interface | IPv6Interface
    interface: str


@dataclass(frozen=True, slots=True)
class VirtualRouter:
    """The addresses that a handover moves, and the interval of keepalived's advertisements."""

    addresses: tuple[Address, ...]
    interval_s: float

    def __str__(self) -> str:
        return " and ".join(map(str, self.addresses))


def virtual_router(text: str) -> VirtualRouter:
    """Read the instances that track the handover file from keepalived's configuration.

    Raises:
        SetupRefused: there is none, or a lower priority would not move its addresses.
    """
    text = re.sub(r"(?m)(^|[ \t])[#!].*$", "", text)
    values = dict(re.findall(r"(?m)^\s*\$(\w+)=(.*)$", text))
    text = re.sub(r"\$\{(\w+)\}|\$(\w+)", lambda found: values.get(found[1] or found[2], found[0]), text)
    instances = re.split(r"\bvrrp_instance\b", text)[1:]
    if not instances:
        raise SetupRefused("this machine shares no address with other balancers: `rosterd init --vip` sets one up")
    tracking = "".join(one for one in instances if re.search(r"\btrack_file\s*\{[^}]*\bhandover\b", one))
    if not tracking:
        raise SetupRefused(
            f"no vrrp_instance of /{CONFIGURATION} tracks the file `handover`: copy both `track_file` blocks from "
            f"/{PACKAGED}, and run `systemctl reload keepalived`"
        )
    if found := re.search(r"\b(nopreempt|preempt_delay)\b", tracking):
        raise SetupRefused(
            f"with `{found[1]}` in /{CONFIGURATION}, no balancer takes over from one with a lower priority: remove the "
            "line on all balancers, and run `systemctl reload keepalived`. With equal priorities, a balancer that "
            "returns does not take the address back"
        )
    blocks = re.findall(r"\bvirtual_ipaddress(?:_excluded)?\s*\{([^}]*)\}", tracking)
    try:
        addresses = [ip_interface(word).ip for word in re.findall(r"(?m)^\s*(\S+)", "\n".join(blocks))]
        interval_s = max(map(float, re.findall(r"\badvert_int\s+(\S+)", tracking)), default=1.0)
    except ValueError as error:
        raise SetupRefused(f"/{CONFIGURATION}: {error}; write addresses and `advert_int` out in this file") from None
    if not addresses:
        raise SetupRefused(f"/{CONFIGURATION} has no `virtual_ipaddress`: copy the block from /{PACKAGED}")
    return VirtualRouter(tuple(dict.fromkeys(addresses)), interval_s)


def shared_address(text: str, interface: str | None) -> SharedAddress:
    """Return the address that an operator has given; without an interface, that with the network of the address.

    Raises:
        SetupRefused: it is no such address, no interface fits, or keepalived is not installed.
    """
    try:
        address = ip_interface(text)
    except ValueError:
        raise SetupRefused(f"--vip {text} is no address: give it as 192.0.2.10/24") from None
    if address.is_loopback or address.is_multicast or address.is_unspecified:
        raise SetupRefused(f"--vip {text}: machines cannot have this address in a network")
    if interface is not None and interface not in psutil.net_if_addrs():
        raise SetupRefused(f"--vip-interface {interface}: this machine has no such interface")
    if interface is None and (interface := _interface_of(address)) is None:
        raise SetupRefused(f"no interface of this machine is in the network of {text}: name one by --vip-interface")
    if shutil.which("keepalived") is None:
        raise SetupRefused("--vip needs keepalived: run `apt install keepalived` first")
    return SharedAddress(address, interface)


def configuration(shared: SharedAddress, settings: Settings, packaged: str, present: str) -> str:
    """Return keepalived's configuration; `present` is that of the machine, empty if it has none.

    Raises:
        SetupRefused: the present one is the operator's, or the checks do not reach HAProxy or rosterd.
    """
    if present.strip() and OURS not in present:
        raise SetupRefused(
            f"/{CONFIGURATION} is not from `rosterd init`, and is not replaced: add what /{PACKAGED} has to it yourself"
        )
    text = present if present.strip() else packaged
    values = {
        "INTERFACE": shared.interface,
        "HAPROXY": _clients_endpoint(shared, settings),
        "ROSTERD": _admin_endpoint(settings),
    }
    if f"\n$ADDRESS={shared.address}\n" not in text:  # else the operator may have chosen another id
        values |= {"ADDRESS": str(shared.address), "ROUTER_ID": str(int(shared.address.ip) % 256 or 255)}
    for name, value in values.items():
        text = re.sub(rf"(?m)^\${name}=.*$", f"${name}={value}", text)
    return text


def _interface_of(address: IPv4Interface | IPv6Interface) -> str | None:
    """Return the interface whose network has the address; None if there is none."""
    for interface, present in psutil.net_if_addrs().items():
        for one in present:
            if one.family in (socket.AF_INET, socket.AF_INET6) and one.netmask:
                prefix = int(ip_address(one.netmask)).bit_count()
                if address.ip in ip_network((one.address.partition("%")[0], prefix), strict=False):
                    return interface
    return None


def _clients_endpoint(shared: SharedAddress, settings: Settings) -> str:
    """Return where this machine reaches its own HAProxy, which has to listen at every address."""
    has_http = any(service.mode == "http" for service in settings.services)
    binds = settings.proxy.http_bind if has_http else ",".join(one.bind or "" for one in settings.services)
    for address, port in bind_endpoints(binds):
        if address.is_unspecified and address.version >= shared.address.version:
            return f"{'127.0.0.1' if address.version == 4 else '::1'} {port}"
    raise SetupRefused(
        f"HAProxy listens at {binds}, and clients have to reach it at {shared.address.ip}: have it listen at every "
        f"address, with {'[::]' if shared.address.version == 6 else ''}:PORT in the settings"
    )


def _admin_endpoint(settings: Settings) -> str:
    """Return where rosterd answers without TLS."""
    listen = settings.admin.listen
    if listen.startswith("unix:") or settings.admin.tls_certificate_file is not None:
        raise SetupRefused(
            "keepalived asks rosterd at a TCP port without TLS: change the section admin of the settings"
        )
    host, port = split_host_port(listen)
    return f"{host} {port}"
