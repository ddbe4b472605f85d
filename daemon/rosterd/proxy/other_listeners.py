"""Finds other programs that listen on the addresses of a configuration, such as the HAProxy that rosterd replaces.

HAProxy binds with SO_REUSEPORT. So it starts beside another HAProxy of the same user, and the two share the clients.

The processes of the running balancer may be hidden, as they are from a one-off container. But its sockets can be
counted: it has one for each address of its configuration, and a reload or a replacement passes the same socket on.
Only sockets beyond that number are another program's. Where the number is not known, nothing is reported.
"""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import psutil

from rosterd.errors import ConfigFileError
from rosterd.model import Endpoint
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.start_requirements import Line, Listener
from rosterd.proxy.process import listening_process
from rosterd.proxy.runtime_api.master import Version
from rosterd.proxy.start_check import USER_OF_UNIT, needs_of, number_of, overlap, refuses_sharing
from rosterd.settings import ProxySettings
from rosterd.system.files import directory_locked
from rosterd.system.listeners import ListeningSocket, holders_of, listening_sockets

_THREAD_GROUPS_SINCE: Version = (3, 3)
"""From this version on, HAProxy may make several groups of threads by itself, each with a socket for every address."""

_UNCOUNTABLE = re.compile(r"(?m)^[^#\n]*(?:shards|thread-groups|cpu-policy)\b|^\s*bind\s+\S*\$|^\s*\.if\b")
"""Lines with which the sockets of a configuration cannot be counted."""

_NO_REUSEPORT = re.compile(r"(?m)^\s*noreuseport\b")


class OtherListener(NamedTuple):
    """Another program on the address of a line. HAProxy either shares the port with it, or cannot start."""

    line: Line
    port: int
    who: str
    is_sharing: bool


@dataclass(frozen=True, slots=True)
class _Balancer:
    """What is known of the sockets of the running balancer. `pids` is empty if its processes are hidden."""

    texts: Sequence[str] = ()
    """The configurations that it may run; none if it does not run."""
    pids: frozenset[int] = frozenset()
    uids: frozenset[int | None] = frozenset()
    """The users as which it may have bound."""
    is_countable: bool = True

    def sockets_among(self, found: Iterable[ListeningSocket], endpoint: Endpoint) -> int:
        """Return how many of the sockets on an endpoint may be its own."""
        if self.uids.isdisjoint(each.uid for each in found):
            return 0  # the daemon runs, but HAProxy has not got the port
        counts = (sum(_meet(endpoint, own) for _, own in _tcp_endpoints(text)) for text in self.texts)
        return max(counts, default=0)


def other_listeners(text: str, proxy: ProxySettings, uid: int, version: Version) -> Iterator[OtherListener]:
    """Yield one for each line that has any. `uid` is the user as which HAProxy binds."""
    sockets = listening_sockets()
    ports = {each.endpoint[1] for each in sockets}
    in_use = [(listener, endpoint) for listener, endpoint in _tcp_endpoints(text) if endpoint[1] in ports]
    if not in_use or (balancer := _running_balancer(proxy, uid, version)) is None:
        return
    reported = set()
    for listener, endpoint in in_use:
        found = [each for each in sockets if _meet(endpoint, each.endpoint)]
        own_count = balancer.sockets_among(found, endpoint)
        if listener.line in reported or len(found) <= own_count:
            continue
        holders = holders_of(found)
        others = {each: pids for each, pids in holders.items() if pids.isdisjoint(balancer.pids)}
        are_ours_known = len(others) < len(found)
        if not others or not (balancer.is_countable or are_ours_known):
            continue
        is_sharing = own_count > 0 or _can_share(text, listener, endpoint, others, uid)
        may_be_ours = own_count > 0 and not are_ours_known
        reported.add(listener.line)
        yield OtherListener(listener.line, endpoint[1], _who(others, may_be_ours=may_be_ours), is_sharing)


def _tcp_endpoints(text: str) -> Iterator[tuple[Listener, Endpoint]]:
    for listener in needs_of(text).listeners:
        if listener.transport == "tcp":
            yield from ((listener, endpoint) for endpoint in listener.endpoints)


def _meet(one: Endpoint, other: Endpoint) -> bool:
    """The kernel does not list whether a socket for IPv6 takes IPv4 too, so the two versions are kept apart."""
    return one[0].version == other[0].version and overlap(one, other)


def _running_balancer(proxy: ProxySettings, uid: int, version: Version) -> _Balancer | None:
    """Return None if this user cannot tell what the balancer listens on."""
    file = ConfigFile(proxy.config_file, proxy.state_dir)
    master = listening_process(proxy.master_socket)
    try:
        texts = [text for text in (file.read_good(), file.read()) if text]
    except ConfigFileError:
        return None
    if master is None and not (texts and _is_state_dir_in_use(proxy)):
        return _Balancer()
    pids = set()
    if master is not None:
        with suppress(psutil.Error):
            pids = {master.pid, *(worker.pid for worker in master.children())}
    is_countable = bool(texts) and version < _THREAD_GROUPS_SINCE and not any(map(_UNCOUNTABLE.search, texts))
    uids = {uid, number_of("user", USER_OF_UNIT)}
    with suppress(OSError):
        uids.add(proxy.config_file.stat().st_uid)  # the daemon's, and in a container HAProxy's too
    return _Balancer(texts, frozenset(pids), frozenset(uids), is_countable)


def _is_state_dir_in_use(proxy: ProxySettings) -> bool:
    """The daemon holds this lock, and so does a container that offers its sockets to its replacement."""
    try:
        with directory_locked(proxy.state_dir):
            return False
    except BlockingIOError:
        return True


def _can_share(
    text: str, listener: Listener, endpoint: Endpoint, others: Collection[ListeningSocket], uid: int
) -> bool:
    if _NO_REUSEPORT.search(text) or any(each.uid != uid for each in others):
        return False
    return uid != os.geteuid() or not refuses_sharing(listener, endpoint)  # only the same user can try it


def _who(others: Mapping[ListeningSocket, set[int]], *, may_be_ours: bool) -> str:
    """Name a process, or else the user and the command that shows the process."""
    pids = set() if may_be_ours else set().union(*others.values())
    for pid in sorted(pids):
        with suppress(psutil.Error):
            return f"{psutil.Process(pid).name()} (pid {pid})"
    first = next(iter(others))
    return f"another program of uid {first.uid} (see `ss -ltnp sport = :{first.endpoint[1]}` as root on the host)"
