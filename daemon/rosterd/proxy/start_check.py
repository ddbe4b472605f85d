"""Finds what `haproxy -c` misses and a start fails on: addresses, directories and privileges.

A reload with an address that cannot be bound makes the old worker refuse clients for about two seconds. Up to HAProxy
3.0, some of the other failures end the master together with the serving worker.

- Only addresses that HAProxy does not hold yet are test-bound. It holds one if it listens on it, or on that port of
  every address. A port that needs privileges which the daemon lacks is looked up in the kernel's list of listeners.
- Paths, privileges and limits are checked as they apply to HAProxy's process, with its root and working directory.
- What cannot be checked from here (a host name, another network namespace) passes, and the reload shows the result.
"""

import errno
import grp
import pwd
import socket
import stat
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import lru_cache, partial
from ipaddress import IPv6Address, ip_address
from pathlib import Path
from typing import TypeAlias

import psutil

from rosterd.errors import ConfigRefused
from rosterd.model import Endpoint
from rosterd.proxy.config_text.start_requirements import Line, Listener, Needs, Transport, read_needs
from rosterd.proxy.process import Capability, ProcessContext
from rosterd.proxy.runtime_api.master import CHROOT_AUTO_SINCE, CHROOT_NEEDS_RIGHT_BEFORE, Version
from rosterd.system.file_reader import FilesHang, read_within

USER_OF_UNIT = "haproxy"
"""The user as which systemd starts HAProxy."""

_MAX_PORTS = 100
"""Ports of one range that are tested, each by itself."""

_ACCEPT_S = 0.2

_IP_FREEBIND = 15
_IPV6_FREEBIND = 78
"""Linux options to bind to an address that this machine does not have; Python's socket module does not name them."""

_Own: TypeAlias = tuple[Endpoint, Transport]
"""An endpoint that HAProxy holds."""


def try_listeners(needs: Needs, held: Needs | None, shown_as: Path) -> None:
    """Raise `ConfigRefused`, with file and line, where HAProxy cannot listen.

    `held` has the addresses that HAProxy listens on. Without it, any port may be HAProxy's own, so a port that is in
    use is no problem, and only addresses are checked.
    """
    _refuse(listener_problems(needs, held), shown_as)


def listener_problems(needs: Needs, held: Needs | None) -> Iterator[tuple[Line, str]]:
    ours = None if held is None else _all_own(held)
    for listener in needs.listeners:
        for endpoint, _ in _own(listener):
            if problem := _problem(listener, endpoint, ours):
                yield listener.line, problem
                break


def _refuse(problems: Iterable[tuple[Line, str]], shown_as: Path) -> None:
    if found := sorted(problems):
        message = "\n".join(f"[{shown_as}:{number}] : {words}: {why}" for (number, words), why in found)
        starts = (f"[{shown_as}:{number}] : {' '.join(words.split()[:2])}: {why}" for (number, words), why in found)
        raise ConfigRefused(message).logged_as("\n".join(starts))  # only addresses, paths and users


def _all_own(held: Needs) -> set[_Own]:
    """Return where HAProxy listens, or may."""
    certain = {own for listener in held.listeners for own in _own(listener)}
    return certain.union((endpoint, "tcp") for endpoint in held.possible)


def _own(listener: Listener) -> Iterator[_Own]:
    return ((endpoint, listener.transport) for endpoint in listener.endpoints[:_MAX_PORTS])


def _problem(listener: Listener, endpoint: Endpoint, ours: set[_Own] | None) -> str:
    """Return why HAProxy cannot listen on this endpoint; empty if it already does, or if no reason is found."""
    if ours is not None and (endpoint, listener.transport) in ours:
        return ""
    address, port = endpoint
    match _bind_error(listener, endpoint):
        case errno.EADDRNOTAVAIL:
            family = "ipv6" if address.version == 6 else "ipv4"
            option = "give the line 'transparent' or " if listener.can_be_transparent else ""
            return (
                f"this machine does not have the address {address}: {option}set net.{family}.ip_nonlocal_bind = 1 "
                "if the address comes later, as a virtual one does"
            )
        case errno.EAFNOSUPPORT:
            return f"this machine has no IPv{address.version}: leave the line out"
        case errno.EADDRINUSE if ours is not None and not _is_ours(endpoint, listener.transport, ours):
            return f"the port {port} is taken by another program"
        case _:
            return ""


def _is_ours(endpoint: Endpoint, transport: Transport, ours: set[_Own]) -> bool:
    return any(overlap(endpoint, own) for own, its in ours if its == transport)


def overlap(one: Endpoint, other: Endpoint) -> bool:
    """True if both endpoints have the same port, and the same address or one that stands for every address."""
    if one[1] != other[1]:
        return False
    return one[0] == other[0] or one[0].is_unspecified or other[0].is_unspecified


def refuses_sharing(listener: Listener, endpoint: Endpoint) -> bool:
    """Return whether it is certain that the present listener lets no other socket of this user share its port."""
    address, port = endpoint
    try:
        with socket.socket(socket.AF_INET6 if address.version == 6 else socket.AF_INET) as trial:
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            if address.version == 6:
                trial.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, int(not listener.takes_ipv4))
            trial.bind((str(address), port))  # it never listens, or it would get some of the clients
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def can_bind(endpoint: Endpoint) -> bool:
    """Return False if it is certain that HAProxy would fail at this TCP address."""
    plain = Listener((0, ""), "", (endpoint,), "tcp", can_be_transparent=False, is_transparent=False, takes_ipv4=False)
    return _bind_error(plain, endpoint) not in (errno.EADDRINUSE, errno.EADDRNOTAVAIL)


def _bind_error(listener: Listener, endpoint: Endpoint) -> int:
    """Bind as HAProxy does, and return the kernel's error number; 0 if the bind succeeds."""
    address, port = endpoint
    family = socket.AF_INET6 if address.version == 6 else socket.AF_INET
    kind = socket.SOCK_DGRAM if listener.transport == "udp" else socket.SOCK_STREAM
    try:
        with socket.socket(family, kind) as trial:
            if kind == socket.SOCK_STREAM:
                trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                # Without `v4v6` on the line, a listener on the same port for IPv4 does not conflict.
                trial.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, int(not listener.takes_ipv4))
            if listener.is_transparent:
                _let_bind_anywhere(trial)
            trial.bind((str(address), port))
            if kind == socket.SOCK_STREAM:
                trial.listen(1)
    except PermissionError:
        return errno.EADDRINUSE if _is_listed(endpoint, listener.transport) else 0
    except OSError as error:
        return error.errno or 0
    return 0


def _let_bind_anywhere(trial: socket.socket) -> None:
    """Set the option that HAProxy sets for a `transparent` line; unlike others of HAProxy's, it needs no rights."""
    if trial.family == socket.AF_INET6:
        trial.setsockopt(socket.IPPROTO_IPV6, _IPV6_FREEBIND, 1)
    else:
        trial.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)


def _is_listed(endpoint: Endpoint, transport: Transport) -> bool:
    """True if the kernel lists a listener there; a listener on all of IPv6 may accept IPv4 as well."""
    address, port = endpoint
    if any(overlap(endpoint, other) for other in _listeners(address.version, transport)):
        return True
    both = address.version == 4 and (IPv6Address("::"), port) in set(_listeners(6, transport))
    return both and transport == "tcp" and _accepts("127.0.0.1" if address.is_unspecified else str(address), port)


def _accepts(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=_ACCEPT_S).close()
    except OSError:
        return False
    return True


def _listeners(version: int, transport: Transport) -> Iterator[Endpoint]:
    """Yield the listeners of this machine; none if the kernel does not list them."""
    try:
        found = psutil.net_connections(f"{transport}{version}")
    except OSError, psutil.Error:
        return
    for each in found:
        # A UDP socket has no state: one that takes datagrams from everywhere has no peer.
        if each.laddr and (each.status == psutil.CONN_LISTEN or (transport == "udp" and not each.raddr)):
            yield ip_address(each.laddr.ip), each.laddr.port


# --- paths, privileges and limits ------------------------------------------------------------------------------------

_FIRST_UNPRIVILEGED = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")


def try_start(text: str, held: str | None, seen_by: ProcessContext | None, version: Version, shown_as: Path) -> None:
    """Raise `ConfigRefused` with file and line if HAProxy of this version cannot start with `text`.

    `held` is the text that HAProxy was last proven to run, or None if it is unknown. `seen_by` is the context of
    HAProxy's process, or None if this machine does not show it: then only the listeners are checked. A directory or a
    user database that does not answer passes.
    """
    needs = needs_of(text)
    with suppress(FilesHang):
        read_within(partial(try_paths_and_rights, needs, seen_by, version, shown_as))
    try_new_listeners(needs, held, seen_by, shown_as)


@lru_cache(maxsize=2)  # the text of one reload is the held one of the next
def needs_of(text: str) -> Needs:
    return read_needs(text, socket.gethostname())


def try_new_listeners(needs: Needs, held: str | None, seen_by: ProcessContext | None, shown_as: Path) -> None:
    """Raise `ConfigRefused` if HAProxy cannot listen on an address that it does not hold yet."""
    if seen_by is None or not seen_by.is_in_other_network:
        try_listeners(needs, None if held is None else needs_of(held), shown_as)


def try_paths_and_rights(needs: Needs, seen_by: ProcessContext | None, version: Version, shown_as: Path) -> None:
    """Raise `ConfigRefused` for a missing path or right. A mount or a user database that hangs blocks the caller."""
    if seen_by is not None:
        _refuse(path_and_right_problems(needs, seen_by, version), shown_as)


def path_and_right_problems(needs: Needs, seen_by: ProcessContext, version: Version) -> list[tuple[Line, str]]:
    return [
        *_chroot_problems(needs, seen_by, version),
        *_folder_problems(needs, seen_by),
        *_program_problems(needs, seen_by),
        *_identity_problems(needs, seen_by),
        *_open_file_problems(needs, seen_by),
        *_low_port_problems(needs, seen_by),
    ]


def _chroot_problems(needs: Needs, seen_by: ProcessContext, version: Version) -> Iterator[tuple[Line, str]]:
    for chroot in needs.chroots:
        if chroot.path == "auto":
            if version < CHROOT_AUTO_SINCE:
                yield chroot.line, "HAProxy knows 'auto' since 3.4: give the path of an empty directory"
            continue
        if version < CHROOT_NEEDS_RIGHT_BEFORE and seen_by.lacks(Capability.SYS_CHROOT):
            yield chroot.line, "HAProxy does not run as root, and may not change its root: leave the line out"
        elif reason := _no_directory(seen_by.path(chroot.path)):
            yield chroot.line, f"{chroot.path} {reason}: create an empty directory there, or name another one"


def _folder_problems(needs: Needs, seen_by: ProcessContext) -> Iterator[tuple[Line, str]]:
    for needed in (*needs.socket_files, *needs.pidfiles):
        folder = needed.path.rpartition("/")[0] or ("/" if needed.path.startswith("/") else ".")
        if reason := _no_directory(seen_by.path(folder)):
            yield needed.line, f"the directory {folder} {reason}: create it, or name another one"
        elif seen_by.cannot_write(folder):
            yield (
                needed.line,
                f"HAProxy's user may not create files in {folder}: let it write there, or remove the line",
            )
        elif _is_directory(seen_by.path(needed.path)):
            yield needed.line, f"{needed.path} is a directory: name a file in it, or remove it"


def _program_problems(needs: Needs, seen_by: ProcessContext) -> Iterator[tuple[Line, str]]:
    for program in needs.programs:
        if "/" in program.path:
            places = [seen_by.path(program.path)]
        elif seen_by.program_path is not None:  # HAProxy looks a bare name up as a shell does
            places = [seen_by.path(f"{folder or '.'}/{program.path}") for folder in seen_by.program_path.split(":")]
        else:
            continue
        if all(place is not None and _cannot_be_run(place) for place in places):
            yield program.line, f"{program.path} is not there: install the program, or name another one"


def _identity_problems(needs: Needs, seen_by: ProcessContext) -> Iterator[tuple[Line, str]]:
    for line, keyword, value in needs.identities:
        is_user = keyword in ("user", "uid")
        number = number_of(keyword, value)
        own = seen_by.uid if is_user else seen_by.gid
        right = Capability.SETUID if is_user else Capability.SETGID
        if number is not None and own is not None and number != own and seen_by.lacks(right):
            kind = "user" if is_user else "group"
            yield line, f"HAProxy does not run as root, and may not become another {kind}: leave the line out"


def number_of(keyword: str, value: str) -> int | None:
    """Return the id that a `user`, `uid`, `group` or `gid` names; None if this machine does not know it."""
    try:
        match keyword:
            case "user":
                return pwd.getpwnam(value).pw_uid
            case "group":
                return grp.getgrnam(value).gr_gid
            case _:
                return int(value)
    except KeyError, ValueError:
        return None


def _open_file_problems(needs: Needs, seen_by: ProcessContext) -> Iterator[tuple[Line, str]]:
    if not needs.is_strict:
        return
    own = needs.fd_hard_limit
    outer = seen_by.max_open_files
    for needed in needs.open_files:
        takes = f"it takes {needed.count} open files or more, and"
        if own is not None and needed.count > own:
            yield needed.line, f"{takes} 'fd-hard-limit' allows {own}: lower the one, or raise the other"
        elif outer is not None and needed.count > outer and seen_by.lacks(Capability.SYS_RESOURCE):
            remedy = "lower the number, or raise the limit of its service (LimitNOFILE=, ulimit -Hn)"
            yield needed.line, f"{takes} HAProxy may open {outer}: {remedy}"


def _low_port_problems(needs: Needs, seen_by: ProcessContext) -> Iterator[tuple[Line, str]]:
    first_free = _first_unprivileged_port()
    if not seen_by.lacks(Capability.NET_BIND_SERVICE) or seen_by.is_in_other_network:
        return
    remedy = "start it as root, or give it CAP_NET_BIND_SERVICE (AmbientCapabilities= of its service)"
    for listener in needs.listeners:
        if any(port < first_free for _, port in listener.endpoints[:1]):
            yield listener.line, f"HAProxy may not listen on ports below {first_free}: {remedy}"


def _first_unprivileged_port() -> int:
    try:
        return int(_FIRST_UNPRIVILEGED.read_text(encoding="ascii"))
    except OSError, ValueError:
        return 0


def _no_directory(path: Path | None) -> str:
    """Return why a path is not an existing directory; empty if it is one, or if the daemon cannot see it."""
    if path is None:
        return ""
    if _is_absent(path):
        return "does not exist"
    try:
        return "" if path.is_dir() else "is no directory"
    except OSError:
        return ""


def _is_directory(path: Path | None) -> bool:
    try:
        return path is not None and path.is_dir()
    except OSError:
        return False


def _cannot_be_run(path: Path) -> bool:
    """True if it is certain that this is no program for any user: absent, no regular file, or not executable."""
    try:
        mode = path.stat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return True
    except OSError:
        return False
    return not stat.S_ISREG(mode) or not mode & (stat.S_IXUSR | stat.S_IXGRP | stat.S_IXOTH)


def _is_absent(path: Path | None) -> bool:
    if path is None:
        return False
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return True
    except OSError:
        return False
    return False
