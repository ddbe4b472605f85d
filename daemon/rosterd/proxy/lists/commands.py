"""The commands of the runtime API for one list or map, and their replies. Pure."""

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from rosterd.proxy.lists.entries import MAX_LINE, Changes, Entries

_LISTED: Final = re.compile(rb"(?m)^-?\d+ \((.+?)\) pattern loaded from .* entry_cnt=(\d+)")
_METHOD: Final = re.compile(rb"(?m)^type=(\S+), case=(\w+),")
_SPECIAL: Final = re.compile(rb"[\\ \t;<]")
_PROMPTS: Final = re.compile(rb"(?m)^(?:[>+] )+")
_IN_TREES: Final = frozenset({(b"str", b"sensitive"), (b"beg", b"sensitive")})
"""The methods, besides `ip`, by which the longest key wins. By all others, the first one does."""


def sizes_in(reply: bytes) -> dict[str, int]:
    """Return the lists that HAProxy has loaded from files, by its reply to `show acl` or `show map`.

    A size counts each entry once for each method that matches against the list. HAProxy leaves out a list that hundreds
    of rules use, since its line would name them all. It also counts one less for each entry that it has refused,
    so a size may have wrapped around.
    """
    return {os.fsdecode(name): int(size) if int(size) < 2**63 else 0 for name, size in _LISTED.findall(reply)}


class Methods(NamedTuple):
    """The match methods with which the configuration uses a list, each with its case."""

    used: tuple[tuple[bytes, bytes], ...]

    @classmethod
    def in_reply(cls, reply: bytes) -> Methods:
        """Parse the reply to any `get`."""
        return cls(tuple(_METHOD.findall(reply)))

    @property
    def has_addresses(self) -> bool:
        return any(method == b"ip" for method, _ in self.used)

    @property
    def has_exact(self) -> bool:
        return any(method == b"str" for method, _ in self.used)

    @property
    def first_wins(self) -> bool:
        return any(each[0] != b"ip" and each not in _IN_TREES for each in self.used)


@dataclass(frozen=True, slots=True)
class Commands:
    """`name` is the one by which HAProxy knows the list. A list that an ACL reads with `-M` is a map."""

    name: str
    is_map: bool

    def line(self, verb: bytes, *arguments: bytes, version: bytes = b"") -> bytes:
        kind = b"map" if self.is_map else b"acl"
        words = (verb, kind, *([version] if version else []), os.fsencode(self.name), *arguments)
        return b" ".join(map(_escaped, words))

    def additions(self, entries: Entries, version: bytes = b"") -> list[bytes]:
        start = self.line(b"add", version=version)
        if self.is_map:
            lines = (b"%s %s\n" % entry for entry in entries.items())
            return [b"%s <<\n%s" % (start, payload) for payload in _payloads(lines)]
        return [b"%s %s" % (start, _escaped(key)) for key in entries]

    def settings(self, changes: Changes) -> list[bytes]:
        """Return the commands that give the keys of a map their new values, if it has them."""
        return [self.line(b"set", key, value) for key, value in changes.items() if value is not None]

    def deletions(self, changes: Changes) -> list[bytes]:
        return [self.line(b"del", key) for key, value in changes.items() if value is None]


def _escaped(word: bytes) -> bytes:
    return _SPECIAL.sub(rb"\\\g<0>", word) if _SPECIAL.search(word) else word


def _payloads(lines: Iterable[bytes]) -> Iterator[bytes]:
    """HAProxy 2.6 drops a payload that is larger than its buffer, and says nothing."""
    payload = bytearray()
    for line in lines:
        if payload and len(payload) + len(line) > MAX_LINE:
            yield bytes(payload)
            payload.clear()
        payload += line
    if payload:
        yield bytes(payload)


def can_be_sent(key: bytes, value: bytes | None) -> bool:
    """Return whether HAProxy would store just this entry. Only one that a request has stored can fail."""
    text = value or b""
    is_one_line = not re.search(rb"[\r\n]", key + text) and len(key) + len(text) <= MAX_LINE
    return is_one_line and not (text and (b"\t" in key or text[:1] in b" \t"))


def needs_version(key: bytes, value: bytes | None) -> bool:
    """`set` takes no empty value, and both `set` and `del` take a key like `#0x1f` for a pointer."""
    return value == b"" or key.startswith(b"#0x")


def messages_in(reply: bytes) -> list[bytes]:
    """Return the lines of replies, without prompts and empty lines."""
    return [line for line in _PROMPTS.sub(b"", reply).split(b"\n") if line]


def value_in(reply: bytes, key: bytes, shown: bytes) -> bytes | None:
    """Return the value of just this key in the reply to one `get`; None if that has found another entry or none.

    The reply has a line for each method. That of an ACL has no value, so the `shown` one stands.
    """
    found = [line.partition(b", idx=")[2].partition(b", ")[2] for line in reply.split(b"\n")]
    start = b'key="%s", value="' % key
    for each in found:
        if each.startswith(start):
            return each[len(start) :].rpartition(b'", type="')[0]
    return shown if b'pattern="%s"' % key in found or b'key="%s", value=none' % key in found else None
