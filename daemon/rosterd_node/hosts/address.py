"""Decides at which address the host's agent runs, and waits until there is one.

A host that lacks its own address may have moved, may wait for a VPN, or may be a copy of another machine's disk.
It never dials that address. A host without peers takes another one after a minute, until its own appears. A host with
peers waits for an admission, and meanwhile tells the cluster where it is.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from dataclasses import replace
from typing import TYPE_CHECKING

from rosterd_node.hosts import config, twins
from rosterd_node.hosts.address_note import AddressNote, last_used, write_note
from rosterd_node.hosts.gossip import Gossip
from rosterd_node.json_log import log
from rosterd_node.member.own_address import outer_addresses, own_address
from rosterd_node.serf_agent import is_own
from rosterd_node.shared import advice
from rosterd_node.shared.endpoints import join_endpoint, split_endpoint

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rosterd_node.hosts.config import HostConfig

TAKE_AFTER_S = 60.0
ANNOUNCE_AFTER_S = 5.0
"""At boot, Docker may start before the network is up."""
LOST_AFTER_S = 10.0
"""A VPN restarts sooner, and a lease is renewed sooner."""
POLL_S = 0.5
JOIN_INTERVAL_S = 5.0
MAX_JOINS = 8


def choose_address(
    own: str, last: str, detected: str, present: Collection[str], *, has_peers: bool, waited_s: float
) -> str | None:
    """Return the address to use; None to wait. `present` has those among `own` and `last` that the host has."""
    if own in present:
        return own
    if has_peers:
        return None
    if last in present:
        return last
    if detected and waited_s >= TAKE_AFTER_S:
        return detected
    return None


def stored_peers(host: HostConfig, in_use: str) -> dict[str, str]:
    """Return the kinds of the remembered peers, without this host's own agents at an earlier address."""
    stored = config.read_stored(config.INVENTORY) or {"peers": {}}
    earlier = {stored.get("address", host.former_address), host.address} - {in_use}
    return {peer: kind for peer, kind in stored["peers"].items() if split_endpoint(peer, 0)[0] not in earlier}


def peer_addresses(host: HostConfig) -> list[str]:
    """Return the addresses of the seeds and of the remembered peers on other machines."""
    endpoints = (*host.seeds, *stored_peers(host, in_use=""))
    addresses = dict.fromkeys(split_endpoint(endpoint, 0)[0] for endpoint in endpoints)
    return [address for address in addresses if address != host.address]


def detect_address(peers: Sequence[str]) -> str:
    """Return the IPv4 address that a new host with these seeds would take; empty if there is none."""
    address = own_address(peers, outer_addresses()) or ""
    return "" if ":" in address or address.startswith("127.") else address


async def await_address(host: HostConfig) -> str:
    """Return the address to use, once there is one."""
    began_at = time.monotonic()
    peers = peer_addresses(host)
    last = last_used(host.address)
    reported = announced = ""
    async with contextlib.AsyncExitStack() as announcement:
        while True:
            waited_s = time.monotonic() - began_at
            detected = detect_address(peers)
            present = [address for address in (host.address, last) if is_own(address)]
            chosen = choose_address(host.address, last, detected, present, has_peers=bool(peers), waited_s=waited_s)
            if chosen:
                write_note(AddressNote(host.address, chosen))
                return chosen
            problem = _waiting_problem(host.address, detected, has_peers=bool(peers))
            if problem != reported:
                reported = problem
                log("host.address_missing", "warning", reason=problem)
                write_note(AddressNote(host.address, last, problem))
            if peers and detected != announced and waited_s >= ANNOUNCE_AFTER_S:
                await announcement.aclose()
                announced = detected
                if detected:
                    announcement.push_async_callback(_cancel, asyncio.create_task(_announce(host, detected, peers)))
            await asyncio.sleep(POLL_S)


async def await_change(own: str, in_use: str) -> None:
    """Return once the address in use is gone, or the host's own is back."""
    seen_at = time.monotonic()
    while in_use == own or not is_own(own):
        if is_own(in_use):
            seen_at = time.monotonic()
        elif time.monotonic() > seen_at + LOST_AFTER_S:
            return
        await asyncio.sleep(2 * POLL_S)


async def _announce(host: HostConfig, address: str, peers: Sequence[str]) -> None:
    """Be a member that is no host, so that the status of every balancer names both addresses."""
    gossip = Gossip(replace(host, address=address))
    endpoints = [join_endpoint(peer, config.GOSSIP_PORT) for peer in peers if peer != address]
    async with gossip.running(awaited_address=host.address):
        while True:
            with contextlib.suppress(OSError, ValueError):  # Serf rewrites the file in place
                config.pass_on_key(config.read_keys()[0])  # a rotation includes this member
            members = await gossip.members()
            if sum(member.is_alive for member in members) == 1:
                await asyncio.gather(*map(gossip.join, endpoints[:MAX_JOINS]))
                endpoints = endpoints[MAX_JOINS:] + endpoints[:MAX_JOINS]
            await asyncio.sleep(JOIN_INTERVAL_S if members else POLL_S)


async def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.wait([task])


def _waiting_problem(own: str, detected: str, *, has_peers: bool) -> str:
    if not detected:
        return f"this host lacks its address {own}, and has no other: check its network"
    if has_peers:
        return twins.moved_problem(own, detected)
    return f"{twins.moved_problem(own, detected)}, or wait a minute for the host to take {detected} by itself"


def temporary_problem(own: str, in_use: str) -> str:
    return (
        f"this host serves at {in_use}, since it lacks its address {own}, and returns there if that appears. "
        f"To keep {in_use}, run `{advice.UPDATE_HOST}`, which also names the ports that are published at {own}"
    )
