"""Services and their servers as lines of text, for the page, `rosterd top` and `rosterd status`.

Pure functions of the JSON of `/v1/status`. The results are plain text without markup; the caller escapes them.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass, replace
from functools import partial

from rosterd.api.wording import UNKNOWN, Json, Mood, counted, duration, figure, is_up, state_of, states_in, why_down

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
