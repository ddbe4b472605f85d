"""The requirements of HAProxy's start beside a valid text: addresses, directories, rights, open files. No I/O.

`haproxy -c` reads a text and starts nothing, so it does not find an address in use or a missing directory. This module
reads the rendered text for the requirements that can be checked before a reload. Rules:

- Quotes are removed. A line with an escape or a variable is not checked, unless `with_bind_values` has resolved it.
- Lines between `.if` and `.endif` are not checked: HAProxy may skip them.

Sources: HAProxy's configuration manual, "Process management and security", "Address formats", `bind`, `peer`,
`dgram-bind`, and `program`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Literal, TypeAlias

from rosterd.model import Endpoint
from rosterd.proxy.config_text.environment import Environment, expanded_words
from rosterd.proxy.config_text.lines import ConfigLine, lines_with, section_texts
from rosterd.settings import bind_endpoints

_UNKNOWN = frozenset("\\$")
_UNENDED = frozenset("\"'")

_STREAM_PREFIXES = ("ipv4@", "ipv6@", "tcp@", "tcp4@", "tcp6@", "mptcp@", "mptcp4@", "mptcp6@")
_DATAGRAM_PREFIXES = ("udp@", "udp4@", "udp6@", "quic4@", "quic6@")
_UNIX_PREFIXES = ("unix@", "uxst@", "uxdg@")

ELSEWHERE = frozenset({"interface", "namespace"})
"""Options of a bind line that name a network; a test bind happens in the daemon's own network."""

_PEERS = ("peer", "server")
"""Lines of a section `peers` that name a peer; HAProxy listens on the address of the peer with its own name."""

_BINDS = ("bind", "dgram-bind")
_READ_WHOLE = ("global", "program", "peers")
"""Of the other sections, only the `_BINDS` matter."""

_OF_ADDRESS = ELSEWHERE | {"transparent", "v4v6"}

_OWNERS = ("user", "uid", "group", "gid")

_MAX_DIGITS = 12

Transport: TypeAlias = Literal["tcp", "udp"]

Line: TypeAlias = tuple[int, str]
"""The number of a line, and its text with single blanks."""


@dataclass(frozen=True, slots=True)
class Listener:
    """An address with its ports, on which HAProxy listens from its start."""

    line: Line
    address: str
    """The address as written; `endpoints` has an entry for each port of it."""
    endpoints: tuple[Endpoint, ...]
    transport: Transport
    can_be_transparent: bool
    """True if its line accepts the option `transparent`; the line of a peer does not."""
    is_transparent: bool
    takes_ipv4: bool
    """True if a listener on all IPv6 addresses accepts IPv4 as well."""


@dataclass(frozen=True, slots=True)
class NeededPath:
    """A path that HAProxy's start creates, enters or runs, and the line that names it."""

    line: Line
    path: str


@dataclass(frozen=True, slots=True)
class NeededFiles:
    """A number of files that HAProxy must be allowed to open, and the line that requires it."""

    line: Line
    count: int


@dataclass(slots=True)
class Needs:
    """The requirements of one text. `identities` has line, keyword and value of `user`, `uid`, `group` and `gid`."""

    listeners: list[Listener] = field(default_factory=list)
    possible: list[Endpoint] = field(default_factory=list)
    """Every address at the TCP ports of the `bind` lines that only HAProxy can read, such as `"${ADDRESS}:80"`."""
    socket_files: list[NeededPath] = field(default_factory=list)
    pidfiles: list[NeededPath] = field(default_factory=list)
    chroots: list[NeededPath] = field(default_factory=list)
    programs: list[NeededPath] = field(default_factory=list)
    identities: list[tuple[Line, str, str]] = field(default_factory=list)
    socket_owners: list[tuple[Line, str, str]] = field(default_factory=list)
    """The same for these words among the options of a unix socket."""
    open_files: list[NeededFiles] = field(default_factory=list)
    fd_hard_limit: int | None = None
    """The limit of open files that HAProxy sets for itself, as root or not."""
    is_strict: bool = True
    """True if HAProxy refuses to start with fewer open files than it needs."""


def read_needs(text: str, host_name: str = "") -> Needs:
    """Read the requirements of a text; `host_name` is HAProxy's own name among peers without a `localpeer` line."""
    lines = list(_plain_lines(text))
    words_of_global = [words for _, section, words in lines if section == "global"]
    own_name = _last_value(words_of_global, ["localpeer"]) or host_name
    prefix = _last_value(words_of_global, ["unix-bind", "prefix"])
    needs = Needs(possible=list(_possible_endpoints(text)))
    for line, section, words in lines:
        if section == "global":
            _take_global(needs, line, words)
        elif section == "program" and words[0] == "command":
            needs.programs.append(NeededPath(line, words[1]))
        elif words[0] in _BINDS:
            _take_addresses(needs, line, words[1], words[2:], prefix, "udp" if words[0] == "dgram-bind" else "tcp")
        elif section == "peers" and words[0] in _PEERS and words[1] == own_name and len(words) > 2:
            _take_addresses(needs, line, words[2], words[3:], prefix, "tcp")
    return needs


def binds_with_variables(text: str) -> list[ConfigLine]:
    return [line for line in lines_with(text, "bind") if line.words[0] == "bind" and "$" in " ".join(line.words)]


def with_bind_values(text: str, environment: Environment) -> str:
    """Return a text for `read_needs`, whose `bind` lines have these values. No other option may show a secret."""
    lines = text.split("\n")
    for line in binds_with_variables(text):
        words = list(expanded_words(line.words, environment))
        lines[line.number - 1] = " ".join((*words[:2], *filter(_OF_ADDRESS.__contains__, words[2:])))
    return "\n".join(lines)


def at_any_address(address: str) -> tuple[Endpoint, ...]:
    """Return the wildcard at each TCP port that an address names, whatever stands before its port."""
    bare, transport = without_prefix(address)
    return () if transport == "udp" or ":" not in bare else tuple(bind_endpoints(f":{bare.rpartition(':')[2]}"))


def _possible_endpoints(text: str) -> Iterator[Endpoint]:
    for number, section in section_texts(text):
        if section.head.keyword in ("frontend", "listen"):
            binds = (line for line in section.lines(number) if line.words[0] == "bind" and len(line.words) > 1)
            for line in (each for each in binds if each.is_conditional or not _is_certain(each.written)):
                yield from (each for address in line.words[1].split(",") for each in at_any_address(address))


def _last_value(lines: list[list[str]], before: list[str]) -> str:
    found = [words[len(before)] for words in lines if words[: len(before)] == before and len(words) > len(before)]
    return found[-1] if found else ""


def _plain_lines(text: str) -> Iterator[tuple[Line, str, list[str]]]:
    """Yield each relevant line of two words or more that HAProxy is certain to read as written, with its section."""
    for number, section in section_texts(text):
        if section.head.keyword == "backend":  # it listens nowhere, and may have thousands of lines
            continue
        for line in section.lines(number):
            is_relevant = section.head.keyword in _READ_WHOLE or line.words[0] in _BINDS
            if is_relevant and not line.is_conditional and len(line.words) > 1 and _is_certain(line.written):
                yield (line.number, " ".join(line.written)), line.section.keyword, list(line.words)


def _is_certain(written: Sequence[str]) -> bool:
    """True if HAProxy only removes quotes from these words; a quote that is not closed is a word of its own."""
    return not any(word in _UNENDED or _UNKNOWN & set(word) for word in written)


def _take_global(needs: Needs, line: Line, words: list[str]) -> None:
    match words:
        case ["stats", "socket", address, *options]:
            _take_addresses(needs, line, address, options, "", "tcp")
        case ["chroot", path]:
            needs.chroots = [NeededPath(line, path)]
        case ["pidfile", path]:
            needs.pidfiles = [NeededPath(line, path)]
        case [("user" | "uid" | "group" | "gid") as keyword, value]:
            needs.identities.append((line, keyword, value))
        case ["ulimit-n", count] if _is_number(count):
            needs.open_files.append(NeededFiles(line, int(count)))
        case ["maxconn", count] if _is_number(count):
            needs.open_files.append(NeededFiles(line, 2 * int(count)))
        case ["fd-hard-limit", count] if _is_number(count):
            needs.fd_hard_limit = int(count)
        case ["no", "strict-limits"]:
            needs.is_strict = False
        case _:
            pass


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) < _MAX_DIGITS


def _take_addresses(
    needs: Needs, line: Line, addresses: str, options: list[str], prefix: str, transport: Transport
) -> None:
    if ELSEWHERE & set(options):
        return
    for address in addresses.split(","):
        if path := socket_path(address):
            needs.socket_files.append(NeededPath(line, prefix + path))
            needs.socket_owners += ((line, word, value) for word, value in pairwise(options) if word in _OWNERS)
            continue
        bare, by_prefix = without_prefix(address)
        needs.listeners.append(
            Listener(
                line=line,
                address=address,
                endpoints=tuple(bind_endpoints(bare)),
                transport=by_prefix or transport,
                can_be_transparent=line[1].partition(" ")[0] not in _PEERS,
                is_transparent="transparent" in options,
                takes_ipv4="v4v6" in options,
            )
        )


def socket_path(address: str) -> str:
    """Return the path of a unix socket; empty for any other address."""
    if address.startswith("/"):
        return address
    prefix, _, path = address.partition("@")
    return path if f"{prefix}@" in _UNIX_PREFIXES else ""


def without_prefix(address: str) -> tuple[str, Transport | None]:
    """Return the address with no prefix but that of its IP version, and the transport that the prefix names."""
    address = address.removeprefix("stream+")
    bare = address.removeprefix("dgram+")
    named: Transport | None = "udp" if bare != address else None
    for prefix in (*_STREAM_PREFIXES, *_DATAGRAM_PREFIXES):
        if bare.startswith(prefix):
            version = "ipv6@" if "6" in prefix else "ipv4@" if "4" in prefix else ""
            return version + bare.removeprefix(prefix), "udp" if prefix in _DATAGRAM_PREFIXES else named
    return bare, named
