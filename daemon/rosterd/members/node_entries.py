"""Node entries: the tags `state` and `weight` that the balancers keep for nodes that cannot set them. Pure.

An entry is a word in the list of `serf/queries/maintenance_query.py`. 0.13.0 takes it for the name of a service that it
does not have, and so stores it and passes it on. The word has digests in place of names, so that any names fit:

| characters | content |
|---|---|
| 2 | `0.` |
| 5 | the digest of the node's name |
| 3, or 1 | the digest of the service's name, or `.` for all services |
| 3 | the value, and the node's own one at that time |
| 4 | the minute, since 2026 |
| the rest | the user; `.` ends a name that was cut |

An entry applies only while the node's own tag is as it was then.
"""

import base64
import hashlib
import re
import string
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, NamedTuple

from rosterd.escaping import printable
from rosterd.members.validation import stripped_tags
from rosterd.model import MemberRecord

STATE: Final = "state"
WEIGHT: Final = "weight"

OUT_BY_ENTRY: Final = "out_by_entry"
"""The tag that a balancer adds to a member that an entry takes out. Its manual states then last."""

MAX_ENTRIES: Final = 16
MAX_USER: Final = 16

_PREFIX: Final = "0."
_ALL_SERVICES: Final = "."
_CUT: Final = "."
_EPOCH: Final = 1_767_225_600
_DIGITS: Final = f"{string.ascii_uppercase}{string.ascii_lowercase}{string.digits}-_"
_STATES: Final = ("ready", "drain", "maint")
_INVALID: Final = "?"
_VALUES: Final = (*_STATES, *map(str, range(257)), "", _INVALID)
"""What a tag can be, in the order of the format. A weight is empty without the tag."""

_WORD: Final = re.compile(r"0\.([\w-]{5})(\.|[\w-]{3})([\w-]{3})([\w-]{4})([\w-]*\.?)", re.ASCII)


class Slot(NamedTuple):
    """What an entry is about: the digests of a node and a service, and `state` or `weight`."""

    node: str
    service: str
    kind: str

    @classmethod
    def of(cls, node: str, service: str, kind: str) -> Slot:
        """Return the slot for these names; the service is empty for the whole node."""
        key = node_key(node.encode())
        return cls(key, _digest(f"{key}{service}".encode())[:3] if service else _ALL_SERVICES, kind)

    @property
    def id(self) -> str:
        """The name for commands, if that of the node or of the service is not known any more."""
        return f"{_PREFIX}{self.node}{self.service}".removesuffix(_ALL_SERVICES)

    def services_among(self, names: Iterable[str]) -> list[str]:
        """Return the service that is meant: an empty name for all, and none if it is not among these."""
        if self.service == _ALL_SERVICES:
            return [""]
        return [name for name in names if _digest(f"{self.node}{name}".encode())[:3] == self.service]


@dataclass(frozen=True, slots=True)
class NodeEntry:
    """`user` has set `value` at the Unix time `at`, when the node's tag was `own`. Equal entries act alike."""

    slot: Slot
    value: str
    own: str
    at: int = field(default=_EPOCH, compare=False)
    user: str = field(default="", compare=False)

    def word(self, user_length: int = MAX_USER) -> str:
        """Return the entry as a word of the list."""
        values = _VALUES.index(self.value) * len(_VALUES) + _VALUES.index(self.own)
        minute = max(0, self.at - _EPOCH) // 60
        user = re.sub(r"[^\w-]", "_", self.user.removesuffix("…"), flags=re.ASCII) + _CUT * self.user.endswith("…")
        if len(user) > user_length:
            user = user[: user_length - 1] + _CUT
        return f"{_PREFIX}{self.slot.node}{self.slot.service}{_text(values, 3)}{_text(minute, 4)}{user}"

    @property
    def takes_out(self) -> bool:
        return self.value in ("drain", "maint", "0")


class Match(NamedTuple):
    """An entry with a member that it is about. `service` is empty for the whole node."""

    entry: NodeEntry
    record: MemberRecord
    service: str

    @property
    def applies(self) -> bool:
        return own_value(self.record, self.entry.slot.kind, self.service) == self.entry.own


def entry_in(word: str) -> NodeEntry | None:
    """Return the entry of a word of the list; None for the name of a service."""
    if not (found := _WORD.fullmatch(word)):
        return None
    node, service, values, minute, user = found.groups()
    value, own = divmod(_number(values), len(_VALUES))
    if value >= _VALUES.index(""):
        return None
    slot = Slot(node, service, STATE if _VALUES[value] in _STATES else WEIGHT)
    return NodeEntry(slot, _VALUES[value], _VALUES[own], _EPOCH + 60 * _number(minute), user.replace(_CUT, "…"))


def entries_in(words: Iterable[str]) -> tuple[NodeEntry, ...]:
    """Return the entries of a list. Of two for one slot, which a merge can leave, the later one counts."""
    found = sorted(filter(None, map(entry_in, sorted(words))), key=lambda each: each.at)
    return tuple({each.slot: each for each in found}.values())


def tag_of(kind: str, service: str) -> str:
    return f"{kind}.{service}" if service else kind


def own_value(record: MemberRecord, kind: str, service: str) -> str:
    """Return a member's own tag, as an entry records it."""
    value = printable(stripped_tags(record.tags).get(tag_of(kind, service).encode(), b"")).lower()
    if kind == STATE:
        value = value or "ready"
    return value if value in _VALUES else _INVALID


@lru_cache(maxsize=32_768)
def node_key(name: bytes) -> str:
    return _digest(name)[:5]


def keys_of(record: MemberRecord) -> tuple[str, str]:
    """Return the digests of a member's node, which outlasts a restart of its agent, and of its Serf name."""
    return node_key(record.tags.get(b"node", record.name).strip()), node_key(record.name)


def matches(
    entries: Sequence[NodeEntry], records: Iterable[MemberRecord], services: Collection[str]
) -> Iterator[Match]:
    """Yield each entry with each member that it is about."""
    by_key: dict[str, list[tuple[NodeEntry, str]]] = {}
    for entry in entries:
        by_key.setdefault(entry.slot.node, []).extend((entry, each) for each in entry.slot.services_among(services))
    for record in records if by_key else ():
        for key in dict.fromkeys(keys_of(record)):
            for entry, service in by_key.get(key, ()):
                yield Match(entry, record, service)


def with_entries(records: Iterable[MemberRecord], found: Iterable[Match]) -> tuple[MemberRecord, ...]:
    """Return the members with the tags of the entries that apply."""
    tags: dict[bytes, dict[bytes, bytes]] = {}
    for entry, record, service in (each for each in found if each.applies):
        added = {tag_of(entry.slot.kind, service): entry.value} | ({OUT_BY_ENTRY: "true"} if entry.takes_out else {})
        tags.setdefault(record.name, dict(record.tags)).update((k.encode(), v.encode()) for k, v in added.items())
    return tuple(each._replace(tags=tags[each.name]) if each.name in tags else each for each in records)


def outdated(found: Iterable[Match]) -> set[NodeEntry]:
    """Return the entries whose nodes have changed their own tags since."""
    alive = [each for each in found if each.record.status == b"alive"]
    return {each.entry for each in alive} - {each.entry for each in alive if each.applies}


def names_of(found: Iterable[Match]) -> Mapping[str, str]:
    """Return the name behind the digest of each of these entries."""
    names = ((each.entry.slot.node, each.record) for each in found)
    pairs = ((key, name.strip()) for key, record in names for name in (record.name, record.tags.get(b"node", b"")))
    return {key: printable(name) for key, name in pairs if node_key(name) == key}


def _digest(text: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(text).digest()).decode()


def _text(number: int, length: int) -> str:
    return "".join(_DIGITS[number >> 6 * place & 63] for place in reversed(range(length)))


def _number(text: str) -> int:
    return sum(_DIGITS.index(digit) << 6 * place for place, digit in enumerate(reversed(text)))
