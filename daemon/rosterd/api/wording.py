"""Services, servers, changes and balancers as text, for the page, `rosterd top` and `rosterd status`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from functools import partial
from itertools import islice
from typing import Any

# Words for servers and times, for the page, `rosterd top` and `rosterd status`.
#
# Pure functions of rows of `/v1/status`, so that all three use the same words. A field that a daemon of another version
# does not have is shown as not known. The results are plain text without markup; the caller escapes them.

Json = Mapping[str, Any]

UNKNOWN = "-"
"""Shown in place of a value that is not known."""


class Mood(Enum):
    """The class of a server's state. Views show it as a sign or a colour beside the word, never instead of it."""

    GOOD = "good"
    BAD = "bad"
    OUT = "out"
    """The server is out of service on purpose: in drain, in maintenance or leaving."""
    WAITING = "waiting"


UNKNOWN_STATE = "unknown"
"""The state of a server whose health HAProxy has not reported yet."""

_BY_CHECK = {True: ("up", Mood.GOOD), False: ("down", Mood.BAD), None: (UNKNOWN_STATE, Mood.WAITING)}


def state_of(row: Json) -> tuple[str, Mood]:
    """Return the word for the state of a server, and its class."""
    if row["state"] != "ready":
        return row["state"], Mood.OUT
    if out := row.get("out_by_agent") or row.get("out_by_tracked"):
        return out, Mood.OUT
    return _BY_CHECK[row["up"]]


def states_in(service: Json) -> Mapping[str, int]:
    """Return the number of a service's servers in each state, also of those that the answer does not list."""
    given: Mapping[str, int] | None = service.get("states")
    return Counter(state_of(row)[0] for row in service["servers"]) if given is None else given


def is_up(row: Json) -> bool:
    """True if a server is up and takes requests."""
    return state_of(row)[1] is Mood.GOOD


def why_down(row: Json) -> str:
    """Return why a server is down; if its check has passed, an agent or a command took it down."""
    result = row.get("check") or ""
    if result.endswith("OK"):
        return f"{result}, so not by its check"
    return row.get("down_reason") or result or "no reason known"


def reachability(row: Json) -> str:
    """Return a phrase that says if the agent or HAProxy answers, and since when."""
    since = duration(row["state_age_s"])
    return f"has answered for {since}" if row["reachable"] else f"has not answered for {since}"


def figure(number: int | None) -> str:
    """Return the number as text, or `UNKNOWN`."""
    return UNKNOWN if number is None else str(number)


def duration(seconds: float | None) -> str:
    """Return the approximate duration in one unit."""
    if seconds is None:
        return UNKNOWN
    for unit, length, limit in (("s", 1, 100), ("min", 60, 100), ("h", 3600, 48)):
        if seconds < length * limit:
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds / 86400:.0f} d"


def counted(number: int, noun: str) -> str:
    """Return a number with its noun."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


# Services and their servers as lines of text, for the page, `rosterd top` and `rosterd status`.
#
# Pure functions of the JSON of `/v1/status`. The results are plain text without markup; the caller escapes them.

MAX_WITH_SHARES = 20
"""Maximum number of servers of a service whose lines have shares: each of many servers has about one percent."""


@dataclass(frozen=True, slots=True)
class ServerLine:
    """One server, each field as it is shown. `note` explains the state; it is empty if the state needs no note.

    `weight_share` is the server's share of the weight of all servers that are up, and `rate_share` its share of the
    requests; both are empty if there is nothing to compare. `is_member` is False for a server of the template's own.
    """

    name: str
    place: str
    state: str
    mood: Mood
    note: str
    weight: str
    since: str
    sessions: str
    rate: str
    errors: str
    weight_share: str = ""
    rate_share: str = ""
    is_member: bool = True


@dataclass(frozen=True, slots=True)
class Search:
    """The servers that a reader looks for: those whose line has all `words`, and the first `start` of them left out.

    `service` is the only service that is listed; all are if it is empty.
    """

    words: tuple[str, ...] = ()
    service: str = ""
    start: int = 0

    def finds(self, row: Json, service: str = "") -> bool:
        """True if the server's line, or the name of its service, has all words, in upper or lower case."""
        if not self.words:
            return True
        texts = (
            service,
            row["name"],
            f"{row.get('address')}:{row.get('port')}",
            "leaving" if "leaving_for_s" in row else state_of(row)[0],
            row.get("down_reason"),
        )
        line = " ".join(map(str, texts)).lower()
        return all(word in line for word in self.words)


EVERYTHING = Search()


@dataclass(frozen=True, slots=True)
class ServiceLines:
    """One service with its servers.

    `found` is the number of servers that were looked for, and `more` of those that follow the listed ones. `routing`
    says which clients reach it and which members serve it; it is empty if that is not known.
    """

    name: str
    servers: tuple[ServerLine, ...]
    found: int
    more: int
    summary: str
    routing: str = ""


def listed_services(
    status: Json, max_servers: int, hidden: Container[Mood] = (), search: Search = EVERYTHING
) -> tuple[ServiceLines, ...]:
    """Return the services with at most `max_servers` servers each: those that are down first, those that are up last.

    Servers of a `hidden` mood are only counted.
    """
    return tuple(
        _service(service, max_servers, hidden, search)
        for service in status["services"]
        if search.service in {"", service["name"]}
    )


def _service(service: Json, max_servers: int, hidden: Container[Mood], search: Search) -> ServiceLines:
    rows, own = service["servers"], service.get("template_servers", ())
    finds = partial(search.finds, service=service["name"])
    found = [
        *((_server, row) for row in sorted(filter(finds, rows), key=_rank) if state_of(row)[1] not in hidden),
        *((_leaving, row) for row in filter(finds, service["leaving"])),
        *((_template_server, row) for row in filter(finds, own) if state_of(row)[1] not in hidden),
    ]
    shown = found[search.start : search.start + max_servers]
    states = states_in(service)
    total = sum(states.values())
    shares = _Shares.of(rows if len(rows) == total else ())
    lines = tuple(shares.add_to(line_of(row), row) for line_of, row in shown)
    words = [f"{states.get('up', 0)} of {counted(total, 'server')} up"]
    if service.get("sessions") is not None:
        words += [counted(service["sessions"], "session"), f"{service['rate_per_s']}/s"]
    if service.get("waiting"):
        words.append(f"{service['waiting']} waiting for a server")
    if service.get("queue"):
        words.append(f"{service['queue']} queued")
    if service.get("errors"):
        words.append(counted(service["errors"], "error"))
    if service.get("check_interval_factor", 1) > 1:
        words.append(f"checked every {duration(service['check_interval_s'])}")
    if zone := service.get("zone"):
        others = [" and ".join(each or "no zone" for each in zones) for zones in zone["priorities"]]
        words.append(", then ".join([f"prefers {zone['name']}", *(others if len(others) > 1 else ())]))
    more = (len(found) if search.words else total + len(service["leaving"]) + len(own)) - search.start - len(lines)
    routing = _routing(service.get("routing"))
    return ServiceLines(service["name"], lines, len(found), max(0, more), ", ".join(words), routing)


def _routing(routing: Json | None) -> str:
    """Return a phrase for the way of a service's requests."""
    if routing is None:
        return ""
    hosts = [*routing["hosts"], *(["every other host"] if routing["is_default"] else [])]
    tags = " ".join(f"{tag}={value}" for tag, value in sorted(routing["match"].items()))
    at = f"{routing['bind']}{' for ' if hosts else ''}{', '.join(hosts)}"
    return f"Clients at {at}. Servers: members with {tags}. Balanced by {routing['balance']}."


@dataclass(frozen=True, slots=True)
class _Shares:
    """The weight and the requests of all servers of a service that are up, of which each has a share."""

    weight: int
    rate: int

    @classmethod
    def of(cls, rows: Iterable[Json]) -> _Shares:
        up = list(filter(is_up, rows))
        if not 2 <= len(up) <= MAX_WITH_SHARES:
            return cls(0, 0)
        return cls(sum(map(_running_weight, up)), sum(row.get("rate_per_s") or 0 for row in up))

    def add_to(self, line: ServerLine, row: Json) -> ServerLine:
        if not self.weight or line.mood is not Mood.GOOD or not line.is_member:
            return line
        shares = _share(_running_weight(row), self.weight), _share(row.get("rate_per_s") or 0, self.rate)
        return replace(line, weight_share=shares[0], rate_share=shares[1])


def _running_weight(row: Json) -> int:
    """Return the weight by which HAProxy shares the requests."""
    weight: int | None = row.get("running_weight")
    return row["weight"] if weight is None else weight


def _share(part: int, whole: int) -> str:
    return f"{100 * part / whole:.0f} %" if whole else ""


def _server(row: Json) -> ServerLine:
    _, mood = state_of(row)
    notes = [f"kept: {row['kept']}"] if row["kept"] else []
    if row.get("kept_for_s") is not None:
        notes.append(f"{duration(row['kept_for_s'])} more")
    if row["manual_state"]:
        notes.append("set manually")
    if row.get("out_by_agent"):
        notes.append("by its agent")
    if row.get("out_by_tracked"):
        notes.append("by the server that it tracks")
    if reason := row.get("weight_reason"):
        notes.append(reason.replace("_", " "))
    if mood is Mood.BAD:
        notes.append(why_down(row))
    return _line(row, ", ".join(notes))


_RANKS = {Mood.BAD: 0, Mood.WAITING: 1, Mood.OUT: 2, Mood.GOOD: 3}


def _rank(row: Json) -> int:
    return _RANKS[state_of(row)[1]]


def _template_server(row: Json) -> ServerLine:
    return replace(_line(row, "the template's own"), is_member=False)


def _line(row: Json, note: str) -> ServerLine:
    state, mood = state_of(row)
    address = row["address"] or UNKNOWN
    host = f"[{address}]" if ":" in address else address
    return ServerLine(
        name=row["name"],
        place=f"{host}:{row['port']}",
        state=state,
        mood=mood,
        note=note,
        weight=str(_running_weight(row)),
        since=duration(row.get("health_age_s")),
        sessions=f"{figure(row.get('sessions'))} +{row['queue']}" if row.get("queue") else figure(row.get("sessions")),
        rate=figure(row.get("rate_per_s")),
        errors=figure(row.get("errors")),
    )


def _leaving(row: Json) -> ServerLine:
    since, sessions = duration(row["leaving_for_s"]), figure(row["sessions"])
    return ServerLine(row["name"], "", "leaving", Mood.OUT, "", "0", since, sessions, UNKNOWN, UNKNOWN)


# Events in words, for the page and `rosterd top`: those of one change together.
#
# Pure functions of the JSON of `/v1/events`. The results are plain text without markup; the caller escapes them.


@dataclass(frozen=True, slots=True)
class EventLine:
    """One event: its name, its subject and fields as text, and its commands or reasons as further lines.

    `details_title` says what these lines are.
    """

    name: str
    text: str
    is_loud: bool
    details: tuple[str, ...]
    details_title: str


@dataclass(frozen=True, slots=True)
class ChangeLines:
    """The events of one trace in their order; `time` is the time of the last one.

    `key` is unique; `trace` is empty for an event that belongs to no trace.
    """

    key: str
    trace: str
    time: str
    events: tuple[EventLine, ...]


def changes(events: Iterable[Json], max_changes: int) -> tuple[ChangeLines, ...]:
    """Group events by trace, newest trace first, at most `max_changes` groups; an event without a trace is a group."""
    groups: dict[str, list[Json]] = {}
    for event in sorted(events, key=_time):
        key = str(event.get("trace") or event.get("id"))
        groups[key] = [*groups.pop(key, []), event]
    return tuple(
        ChangeLines(key, str(group[0].get("trace") or ""), _time(group[-1]), tuple(map(_event, group)))
        for key, group in islice(reversed(groups.items()), max_changes)
    )


_ENVELOPE = frozenset({"id", "time", "level", "event", "trace"})
_DETAILS = {"commands": "", "reasons": "", "lines_removed": "- ", "lines_added": "+ ", "waits": "", "warnings": ""}
"""Fields that are shown as lines of their own, with the prefix of those lines."""

_OMITTED = frozenset(
    {
        "member",
        "node",
        "service",
        "server",
        "members",
        "pid",
        "actions_total",
        "reasons_total",
        "lines_total",
        "wake_to_plan_s",
        *_DETAILS,
        *_ENVELOPE,
    }
)
"""Fields that are not shown as `field value`, because they are shown in another form or are of no interest."""


_FIRST = ("wake_to_applied_s",)
"""Fields that come before the others: they matter most, and a line may be clipped."""

_PHRASES = {"wake_to_applied_s": "applied in", "woken_by": "triggered by"}
"""What stands before a value in place of the field's name."""

_TRIGGERS = {"agent": "Serf", "file": "an edit", "poll": "a look at HAProxy", "machine": "a change of addresses"}
"""The triggers of a change that need another word."""

_WITHOUT_NAME = frozenset({"changes", "detail", "effect", "error", "reason", "why"})
"""Fields whose text is shown without the field's name."""


def _time(event: Json) -> str:
    return str(event.get("time", ""))


def _event(event: Json) -> EventLine:
    details = [f"{sign}{detail}" for key, sign in _DETAILS.items() for detail in _listed(event.get(key))]
    fields = {key: event[key] for key in _FIRST if key in event} | dict(event)
    rest = (
        _shown(key, value) for key, value in fields.items() if key not in _OMITTED and value not in ("", None, [], ())
    )
    return EventLine(
        name=str(event.get("event", UNKNOWN)),
        text=", ".join((*_subject(event), *rest)),
        is_loud=event.get("level") in {"warning", "error", "critical"},
        details=tuple(details),
        details_title="HAProxy commands" if event.get("commands") else "Details",
    )


def _listed(value: object) -> Sequence[object]:
    return value if isinstance(value, list | tuple) else ()


def _subject(event: Json) -> Iterator[str]:
    if "member" in event:
        node = event.get("node")
        yield f"{event['member']} ({node})" if node and node != event["member"] else str(event["member"])
    if "server" in event:
        yield f"{event['service']}/{event['server']}" if event.get("service") else str(event["server"])
    elif event.get("service"):
        yield str(event["service"])
    if members := _listed(event.get("members")):
        yield ", ".join(map(str, members))


def _shown(key: str, value: object) -> str:
    name = _PHRASES.get(key, key.removesuffix("_s").replace("_", " "))
    if key == "woken_by":
        value = [_TRIGGERS.get(str(word), word) for word in _listed(value)]
    if key.endswith("_s") and isinstance(value, int | float):
        return f"{name} {value * 1000:.0f} ms" if value < 1 else f"{name} {value:.1f} s"
    text = (", " if key == "changes" else " ").join(map(str, _listed(value))) or str(value)
    return text if key in _WITHOUT_NAME else f"{name} {text}"


BALANCER_TITLES = ("Balancer", "Address", "State", "Serves", "Since", "Members", "rosterd", "HAProxy")
"""Titles of the cells of `balancer_cells`."""


def balancer_cells(row: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the cells of a balancer's row, below `BALANCER_TITLES`; without markup."""
    if not row["answers"]:
        return row["name"], row["address"], "silent", *([UNKNOWN] * 5)
    return (
        f"{row['name']} (this one)" if row["is_self"] else row["name"],
        row["address"],
        "ready" if row["ready"] else "not ready",
        row["servers_digest"] or UNKNOWN,
        duration(row["serving_for_s"]),
        str(row["members"]),
        row["version"],
        row["haproxy"] or UNKNOWN,
    )
