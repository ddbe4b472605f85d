"""The Serf query by which commands and balancers exchange the list of services in maintenance and of node entries.

Query and response each carry their sender's whole list, and the later version wins. So one query serves to read the
list, to change it, and to catch up after an absence. Any member can send it, as any member can drain a node.

A command that sent a whole list would undo the commands that ran since it has read that list. So it sends a `Change`,
which each balancer makes in its own list. 0.13.0 ignores a change, and responds without a state.
"""

import json
import re
from collections.abc import Collection, Iterable
from dataclasses import asdict, dataclass
from typing import Final

from rosterd.members.node_entries import MAX_ENTRIES, MAX_USER, NodeEntry, entries_in, entry_in
from rosterd.serf.queries.balancer_query import InvalidPayload

QUERY: Final = "rosterd-maintenance"

MAX_NAMES_BYTES: Final = 600
"""Serf limits a query and a response to 1,024 bytes."""

MAX_ENTRIES_BYTES: Final = 400
"""The part of the list that node entries may take. The rest is always there for services."""

MIN_USER: Final = 5
"""With users' names of this length, `MAX_ENTRIES` always fit."""

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


@dataclass(frozen=True, slots=True)
class Change:
    """Words to add and to remove, at the time `at`. It needs a list that is no older than the version `after`."""

    after: int = 0
    at: int = 0
    add: tuple[str, ...] = ()
    remove: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Switches:
    """The services in maintenance, and the node entries. `version` is the time of the last command, in Unix ms."""

    version: int = 0
    services: frozenset[str] = frozenset()

    def merged(self, other: Switches) -> Switches:
        """Return the later list, or the union of two lists of the same version.

        The union may undo a command that ended a maintenance at the same moment. That command then repeats its change.
        """
        if self.version != other.version:
            return self if self.version > other.version else other
        return Switches(self.version, self.services | other.services)

    def switched(self, service: str, *, on: bool, now_ms: int) -> Switches:
        """Return the list with a service's maintenance turned on or off."""
        version = max(self.version + 1, now_ms)  # later even if this machine's clock is behind
        services = self.services | {service} if on else self.services - {service}
        return Switches(version, services)

    def changed(self, change: Change) -> Switches | None:
        """Return the list with a change, which may be repeated; None if there is no room for it."""
        added = entries_in(change.add)
        present = entries_in(self.services)
        ended = {each.slot for each in (*added, *entries_in(change.remove))}
        entries = [each for each in present if each in added or each.slot not in ended]
        entries += [each for each in added if each not in present]
        names = (self.names | _names(change.add)) - _names(change.remove)
        if names == self.names and set(entries) == set(present):
            return Switches(max(self.version, change.at), self.services)
        if len(entries) > max(MAX_ENTRIES, len(present)):
            return None
        words = _words(entries, room=min(MAX_ENTRIES_BYTES, MAX_NAMES_BYTES - _size(names)))
        result = Switches(max(self.version + 1, change.at), names | words)
        return result if result.fits else None

    @property
    def names(self) -> frozenset[str]:
        """The services in maintenance, without the node entries."""
        return _names(self.services)

    @property
    def fits(self) -> bool:
        """True if the list fits into a query."""
        return _size(self.services) <= MAX_NAMES_BYTES


def _names(words: Iterable[str]) -> frozenset[str]:
    return frozenset(word for word in words if entry_in(word) is None)


def _words(entries: Collection[NodeEntry], room: int) -> set[str]:
    """Return the entries as words, with as much of the users' names as there is room for."""
    choices = [{each.word(length) for each in entries} for length in range(MAX_USER, MIN_USER - 1, -1)]
    return next((words for words in choices if _size(words) <= room), choices[-1])


def _size(words: Iterable[str]) -> int:
    quotes_and_comma = 3
    return sum(len(word) + quotes_and_comma for word in words)


@dataclass(frozen=True, slots=True)
class Message:
    """A query may ask about a `service`, or bring a `change`. The response then has its `state` on that balancer."""

    switches: Switches
    service: str = ""
    state: str = ""
    change: Change | None = None


# The values of `Message.state`.
SERVING: Final = "serving"
"""HAProxy passes the service's requests to its servers."""
CLOSED: Final = "closed"
"""HAProxy has the service in maintenance."""
BY_KEY: Final = "key"
"""The settings have `maintenance = true` for the service."""
UNKNOWN: Final = "unknown"
"""The balancer has no such service."""
UNFIT: Final = "unfit"
"""The service is a canary, or in TCP mode."""
UNREACHABLE: Final = "unreachable"
"""HAProxy does not respond."""
FOLLOWS: Final = "follows"
"""The list has the change, and HAProxy has the servers of its nodes as the entries say."""
LAGS: Final = "lags"
"""The list or HAProxy does not have the change yet."""
FULL: Final = "full"
"""The list has no room for the change."""


def payload_of(message: Message) -> bytes:
    fields = {
        "at": message.switches.version,
        "services": sorted(message.switches.services),
        "service": message.service,
        "state": message.state,
        **({"change": asdict(message.change)} if message.change else {}),
    }
    return json.dumps(fields, separators=(",", ":")).encode()


def message_in(payload: bytes) -> Message:
    """Parse a query or a response. Raises InvalidPayload."""
    try:
        found = json.loads(payload)
    except ValueError, RecursionError:
        raise InvalidPayload("it is not JSON") from None
    match found:
        case {"at": int(version), "services": list(names), "service": str(service), "state": str(state)}:
            optional = [word for word in (service, state) if word]
            if _are_valid([version], [*names, *optional]):
                return Message(Switches(version, frozenset(names)), service, state, _change_in(found.get("change")))
    raise InvalidPayload("it has no valid list of services")


def _change_in(found: object) -> Change | None:
    match found:
        case None:
            return None
        case {"after": int(after), "at": int(at), "add": list(add), "remove": list(remove)}:
            if _are_valid([after, at], [*add, *remove]):
                return Change(after, at, tuple(add), tuple(remove))
    raise InvalidPayload("its change is not valid")


def _are_valid(versions: Iterable[int], words: Iterable[object]) -> bool:
    are_words_valid = all(isinstance(word, str) and NAME.fullmatch(word) for word in words)
    return are_words_valid and all(0 <= each < 2**63 for each in versions)
