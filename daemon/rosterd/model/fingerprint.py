"""Generations: fingerprints of the desired state, the file, and what HAProxy runs.

A generation covers the config hash and the servers with weight and state, but not health or ids: equal digests, on one
balancer or two, mean that the same requests go to the same servers. rosterd drains with weight 0, so such a server's
state counts as `ready`, whatever HAProxy reports. In `unweighted` services each balancer computes its own weights, so a
weight counts as 0 or 1.

The digest is the sum of a hash of each server. It is independent of their order, and a change rehashes only the changed
servers.
"""

from collections import deque
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from hashlib import sha256
from typing import Final

from rosterd.model import Address, AdminState, Desired, Running, RunningServer, Server, ServerKey
from rosterd.model.layered import changed_keys, with_changes

_ServersByName = Mapping[str, Server | RunningServer]
_Sums = Mapping[str, tuple[_ServersByName, int]]
_Row = tuple[str, str, Address | None, int, int, AdminState]

NO_SUMS: Final[_Sums] = {}

_INTERNAL: Final = "rosterd:"
"""The prefix of the shipped template's own backends. They are no services, and other releases lack them."""

_HASH_BYTES: Final = 8
_MODULUS: Final = 1 << 8 * _HASH_BYTES


@dataclass(frozen=True, eq=False)
class Generation:
    """The state that is desired, in the file or running, and since when; `servers` are those of each service."""

    structure: str
    servers: Mapping[str, _ServersByName] = field(repr=False)
    since: float
    unweighted: frozenset[str] = frozenset()
    known: _Sums = field(default_factory=lambda: NO_SUMS, repr=False)
    """The sums of an earlier generation, from which this one's are updated."""

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Generation):
            return NotImplemented
        one = (self.structure, self.since)
        two = (other.structure, other.since)
        return one == two and self.servers_digest == other.servers_digest

    def __hash__(self) -> int:
        return hash((self.structure, self.since))

    @property
    def servers_digest(self) -> str:
        """Digest that is equal on any two balancers with the same servers."""
        return _as_text(sum(total for _, total in self.sums.values()))

    @property
    def service_digests(self) -> Mapping[str, str]:
        """Digest of the servers of each service that has any."""
        return {service: _as_text(total)[:8] for service, (servers, total) in self.sums.items() if servers}

    @cached_property
    def sums(self) -> _Sums:
        """The servers of each service, with the sum of their hashes; computed on first use, and then kept."""
        deque(self.add_up(), maxlen=0)
        found: _Sums = vars(self)["sums"]
        return found

    def add_up(self) -> Iterator[None]:
        """Compute `sums` in steps, since the first time takes long among thousands of servers."""
        if "sums" in vars(self):
            return
        found = {}
        for service, servers in self.servers.items():
            if service.startswith(_INTERNAL):
                continue
            before, total = self.known.get(service, ({}, 0))
            for name in changed_keys(before, servers):
                total += self._hash_in(service, servers.get(name)) - self._hash_in(service, before.get(name))
                yield
            found[service] = servers, total % _MODULUS
        vars(self)["sums"] = found

    def _hash_in(self, service: str, server: Server | RunningServer | None) -> int:
        if server is None:
            return 0
        _, name, address, port, weight, state = _row(service, server, self.unweighted)
        text = f"{service} {name} {address} {port} {weight} {state.value}"
        return int.from_bytes(sha256(text.encode("utf-8", "surrogateescape")).digest()[:_HASH_BYTES], "big")


def of_desired(
    desired: Desired,
    now: float,
    last: Generation | None,
    before: Desired | None = None,
    unweighted: frozenset[str] = frozenset(),
) -> Generation:
    """Return the generation of the desired state; `last` itself if nothing has changed since.

    `before` is the state for which `last` was returned: then only servers that have changed since are compared.
    """
    found = _of_desired(desired, now, unweighted, _sums_of(last, unweighted))
    return _following(found, last, None if before is None else _of_desired(before, now, unweighted))


def of_running(
    running: Running,
    now: float,
    last: Generation | None,
    before: Running | None = None,
    unweighted: frozenset[str] = frozenset(),
) -> Generation:
    """Return the generation of the observed state; `last` itself if nothing has changed since.

    `before` is the state for which `last` was returned: then only servers that have changed since are compared.
    """
    found = _of_running(running, now, unweighted, _sums_of(last, unweighted))
    return _following(found, last, None if before is None else _of_running(before, now, unweighted))


def without_servers(generation: Generation | None, keys: Collection[ServerKey]) -> Generation | None:
    """Return the generation without these servers, which another balancer need not have."""
    if generation is None or not keys:
        return generation
    servers = dict(generation.servers)
    for service, name in keys:
        if name in servers.get(service, ()):
            servers[service] = with_changes(servers[service], {}, (name,))
    return replace(generation, servers=servers, known=generation.sums)


def _sums_of(last: Generation | None, unweighted: frozenset[str]) -> _Sums:
    """Return the sums of the last generation that has any, without a reference to the generation itself."""
    if last is None or last.unweighted != unweighted:
        return NO_SUMS
    return last.sums if "sums" in vars(last) else last.known


def _of_desired(desired: Desired, now: float, unweighted: frozenset[str], known: _Sums = NO_SUMS) -> Generation:
    return Generation(desired.structure, desired.lines, now, unweighted, known)


def _of_running(running: Running, now: float, unweighted: frozenset[str], known: _Sums = NO_SUMS) -> Generation:
    return Generation(running.structure, running.backends, now, unweighted, known)


def _following(found: Generation, last: Generation | None, before: Generation | None) -> Generation:
    """Return `last` if `found` is equivalent; `before` is known to be, and is cheaper to compare with."""
    if last is None or (last.structure, last.unweighted) != (found.structure, found.unweighted):
        return found
    old_servers = (before or last).servers
    are_same = old_servers.keys() == found.servers.keys() and all(
        (old := old_servers[service].get(name)) is not None
        and (new := found.servers[service].get(name)) is not None
        and _row(service, old, found.unweighted) == _row(service, new, found.unweighted)
        for service in changed_keys(old_servers, found.servers)
        for name in changed_keys(old_servers[service], found.servers[service])
    )
    return last if are_same else found


def _as_text(total: int) -> str:
    return f"{total % _MODULUS:0{2 * _HASH_BYTES}x}"


def _row(service: str, server: Server | RunningServer, unweighted: frozenset[str]) -> _Row:
    state = server.state
    weight = server.weight
    if isinstance(server, RunningServer) and server.standby:
        weight = 1
    if state is AdminState.DRAIN and weight == 0:
        state = AdminState.READY
    return service, server.name, server.address, server.port, min(weight, 1) if service in unweighted else weight, state
