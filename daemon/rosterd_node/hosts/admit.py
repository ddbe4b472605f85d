"""Admits a host under its name, after asking the other hosts about that name. `twins` has the rule."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING

from rosterd_node.hosts import config, listing, peer_lists, twins
from rosterd_node.hosts.address import detect_address, peer_addresses
from rosterd_node.hosts.address_note import last_used
from rosterd_node.hosts.config import HostConfig, HostError
from rosterd_node.hosts.twins import Admission
from rosterd_node.serf_agent import is_own
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

MAX_SEEDS = 16


class Inquiry:
    """What this host and the others know of its name. `holders` are addresses at which that name has been."""

    def __init__(self, host: HostConfig, peers: Sequence[str], holders: Collection[str] = ()) -> None:
        self._host = host
        self._lists = _lists_at([*peers, *holders])
        self._known = config.read_admissions()
        for body in filter(None, self._lists.values()):
            self._known = twins.merged(self._known, listing.admissions_in(body).items())
        self._holders = set(holders)
        if latest := self._known.get(host.name):
            self._holders.add(latest.address)
            if latest.address not in (*peers, *holders):
                self._lists |= _lists_at([latest.address])

    @property
    def has_response(self) -> bool:
        return bool(self._lists)

    def living_namesake(self) -> str | None:
        return living_namesake(self._host.name, self._lists, self._holders)

    def next_number(self) -> int:
        latest = self._known.get(self._host.name)
        return twins.next_number([self._host.admission, latest.number if latest else 0], time.time())


def living_namesake(name: str, lists: Mapping[str, bytes], holders: Collection[str]) -> str | None:
    """Return the address of a host that has responded, and holds this name.

    A list before 0.7.0 has no name, and so counts if it comes from an address at which the name has been.
    """
    for address, body in lists.items():
        its_name = listing.host_in(body) if body else None
        if its_name == name or (its_name is None and address in holders):
            return address
    return None


def _lists_at(addresses: Iterable[str]) -> dict[str, bytes]:
    others = {address for address in addresses if not is_own(address)}
    if not others:
        return {}
    key = config.read_keys()[0]
    return asyncio.run(peer_lists.lists_at(others, key))


def after_join(host: HostConfig) -> HostConfig:
    """Admit a host that has found no other of its name in gossip. Admitted earlier, it would supersede that one."""
    return replace(host, admission=Inquiry(host, peer_addresses(host)).next_number())


def after_restore(backed_up: HostConfig, peers: Sequence[str]) -> int:
    """Return the number for a restored host. Raises HostError if it would supersede one that serves.

    Without peers the two hosts never meet, so a backup can be tried out beside the original.
    """
    inquiry = Inquiry(backed_up, peers, [backed_up.address] if peers else [])
    if peers and (original := inquiry.living_namesake()):
        raise HostError(
            f"{backed_up.name} still responds at {original}, and would get no more requests after this restore: "
            "shut it down first. To try out a backup, use a machine that cannot reach the cluster"
        )
    return inquiry.next_number()


def at_start(host: HostConfig, address: str, seeds: Sequence[str] = ()) -> HostConfig:
    """Return the configuration for `up`, with a new admission if the host needs one. Raises HostError for a copy.

    `address` is the one that the operator has given, or empty.
    """
    peers = list(dict.fromkeys((*seeds, *peer_addresses(host))))
    wanted = address or (host.address if is_own(host.address) else _present_address(host, peers))
    has_moved = wanted != host.address
    if has_moved or seeds:
        # The others know only the old address, so this host has to find them.
        others = [peer for peer in peers if not is_own(peer)]
        changed = replace(host, seeds=tuple(others[:MAX_SEEDS]))
    else:
        changed = host
    latest = config.read_admissions().get(host.name)
    is_superseded = latest is not None and latest.supersedes(Admission(host.admission, host.address))
    if host.admission and not has_moved and not is_superseded:
        return changed

    inquiry = Inquiry(host, peers, {host.address, last_used(host.address)})
    if original := inquiry.living_namesake():
        raise HostError(_copy_refusal(host.name, wanted, original))
    if has_moved and peers and not address and not inquiry.has_response:
        raise HostError(
            f"{host.name} has the address {wanted} instead of {host.address}, and reaches no other host from there. "
            f"If {host.address} belongs to a VPN, start that. Otherwise name the new address in x-rosterd.addresses, "
            f"or run `{advice.on_host('up', '--address', wanted)}`"
        )
    former_address = "" if is_own(host.address) else host.address
    return replace(changed, address=wanted, former_address=former_address, admission=inquiry.next_number())


def _present_address(host: HostConfig, peers: Sequence[str]) -> str:
    last = last_used(host.address)
    address = last if is_own(last) else detect_address(peers)
    if not address:
        raise HostError(f"{host.name} lacks its address {host.address}, and has no other: check its network")
    return address


def _copy_refusal(name: str, address: str, original: str) -> str:
    return (
        f"{name} responds at {original}, so the machine at {address} is a copy or was replaced, and is not admitted. "
        f"To make it a cluster of its own, run `{advice.on_host('leave', '--purge')}` for it, and then "
        f"`{advice.INIT_HOST}` for it alone. "
        f"To have it take the place of {name}, first shut down the host at {original}"
    )
