"""Services, servers and balancers as text, for the page, `rosterd status` and `rosterd top`.

The input is the JSON of `/v1/status`, possibly from a daemon of the last release, so only fields that are newer than
that are optional. The results are plain text; the caller escapes them.
"""

from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import Enum
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from rosterd.api import acme_wording

if TYPE_CHECKING:
    from rosterd.api import schema

Json = Mapping[str, Any]
"""A log event, whose fields depend on its name."""

ServerRow: TypeAlias = "schema.Server | schema.TemplateServer"
AnyRow: TypeAlias = "ServerRow | schema.Leaving"

UNKNOWN = "-"
UNKNOWN_STATE = "unknown"
"""The state of a server whose health HAProxy has not reported yet."""

MAX_WITH_SHARES = 20
"""A larger service shows no percentages: each of its servers has about the same small one."""

ERROR_WINDOW_S = 60
SPARKLINE_S = 300

HIGH_ERROR_RATIO = 0.01


def limit_connections(maxconn: int | None) -> str:
    """Return the remedy for overloaded servers that have this limit, or none."""
    step = f"add servers, or lower each server's limit of {maxconn}" if maxconn else "limit each server's"
    return f"{step} connections with server_maxconn, or with `maxconn` in your own haproxy.cfg"


class Mood(Enum):
    """The severity of a state, worst first. Screens show it as a sign or colour beside the word, never in its place."""

    BAD = "bad"
    WARN = "warn"
    WAITING = "waiting"
    OUT = "out"
    """Out of service on purpose: draining, in maintenance or leaving."""
    GOOD = "good"


_RANKS = {mood: rank for rank, mood in enumerate(Mood)}
_BY_CHECK = {True: ("up", Mood.GOOD), False: ("down", Mood.BAD), None: (UNKNOWN_STATE, Mood.WAITING)}


def duration(seconds: float | None) -> str:
    """Return an approximate duration in one unit."""
    if seconds is None:
        return UNKNOWN
    for unit, length, limit in (("s", 1, 100), ("min", 60, 100), ("h", 3600, 48)):
        if seconds < length * limit:
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds / 86400:.0f} d"


def counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def timestamp(unix_time: float) -> str:
    return datetime.fromtimestamp(unix_time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _figure(number: int | None) -> str:
    return UNKNOWN if number is None else str(number)


def _tags(tags: Mapping[str, str]) -> str:
    return " ".join(f"{tag}={value}" for tag, value in sorted(tags.items()))


# --- states -----------------------------------------------------------------------------------------------------


def state_of(row: ServerRow) -> tuple[str, Mood]:
    """Return the state of a server."""
    member = as_member(row)
    out = member["out_by_agent"] or member["out_by_tracked"] if member else None
    return shown_state(row["state"], out or row["out_by_check"], is_up=row["up"])


def shown_state(wanted: str, out: str | None, *, is_up: bool | None) -> tuple[str, Mood]:
    """Return the state of a server from its parts. `out` is what its agent, its check or a tracked server has set."""
    if wanted != "ready":
        return wanted, Mood.OUT
    return (out, Mood.OUT) if out else _BY_CHECK[is_up]


def as_member(row: ServerRow) -> schema.Server | None:
    """Return the row if it is that of a member's server, and None for a static server."""
    return row if "kept" in row else None


def is_on_standby(row: ServerRow) -> bool:
    """True for a server that a deploy keeps out of the traffic. It may be starting, or have no checks meanwhile."""
    return row["state"] == "ready" and row.get("weight_reason") == "deploy"  # a static server has no reason


_PHASES = {
    "starting": "starting the new version",
    "ready": "the new version is ready",
    "warming": "slow start of the new version",
    "switched": "watching the new version",
    "kept": "draining the old version",
    "undone": "back on the old version",
    "dropped": "removing the new version",
}


def deploy_lines(status: schema.Facts) -> Iterator[str]:
    """Yield a line for each running deploy."""
    for row in (row for row in status["deploys"] if not row["abandoned"]):
        line = f"{row['name']}: {_PHASES.get(row['phase'], row['phase'])}"
        if row["phase"] not in ("starting", "ready"):
            line += f"; {row['failed']} of {counted(row['requests'], 'request')} failed"
        if row["fallbacks"]:
            line += f", {row['fallbacks']} answered by the old version"
        yield line


def why_down(row: ServerRow) -> str:
    result = row["check"] or ""
    reason = row["down_reason"]
    if result.endswith("OK") and not reason.startswith(
        ("health check overdue", "probably overloaded", "its `rise`", "its check is off")
    ):
        return "health check passed: still recovering, or set down by an agent check or command"
    return reason or f"health check failed{f': {result}' if result else ''}"


def static_servers(service: schema.Service) -> Sequence[schema.TemplateServer]:
    return service["template_servers"]


def servers_of(service: schema.Service) -> list[ServerRow]:
    """Return the listed servers, static ones included."""
    return [*service["servers"], *static_servers(service)]


def states_in(service: schema.Service) -> Counter[str]:
    """Count a service's servers by state, including static ones and those that the response does not list."""
    states = Counter(cast("Mapping[str, int]", service["states"]))
    states.update(state_of(row)[0] for row in static_servers(service))
    return states


def surplus_up(service: schema.Service) -> int:
    """Return how many more servers are up than `expected_up`; negative if fewer are, and 0 without that key."""
    expected = service["expected_up"]
    return states_in(service)["up"] - expected if expected else 0


def expects_down(service: schema.Service) -> bool:
    """True if the servers that are down should be, as a database's replicas: `expected_up` others are up."""
    return bool(service["expected_up"]) and surplus_up(service) >= 0


def failed_in(service: schema.Service) -> int:
    """Count the servers that are down although they should be up."""
    if is_idle(service):
        return sum(state_of(row)[1] is Mood.BAD for row in static_servers(service))
    return 0 if expects_down(service) else states_in(service)["down"]


def is_declared(service: schema.Service) -> bool:
    return service["source"] == "declared"


def canary_of(service: schema.Service) -> str:
    """Return the service that takes this one's requests while it has no healthy server; empty for no canary."""
    routing = service["routing"]
    return (routing["canary_of"] or "") if routing else ""


def canary_serving(service: schema.Service) -> int:
    """Return the number of the servers of its canary that take requests."""
    canary = service["canary"]
    return canary["serving"] if canary else 0


def is_switched(service: schema.Service) -> bool:
    """True if its canary takes all requests by the settings, so that the service needs no server."""
    canary = service["canary"]
    return canary is not None and canary["serving"] > 0 and canary["percent"] == 100


def has_only_canary_up(service: schema.Service) -> bool:
    """True if a canary that should get a part of the requests takes all of them."""
    return canary_serving(service) > 0 and service["serving"] == 0 and not is_switched(service)


def is_removed(service: schema.Service) -> bool:
    return service["removed"] and not is_idle(service)


def is_idle(service: schema.Service) -> bool:
    """True if the service has no members, and `may_be_empty` allows that."""
    return service["idle"]


def is_down(service: schema.Service) -> bool:
    """True if the service's requests fail because no server takes them, although one should."""
    if canary_of(service) or canary_serving(service) or is_removed(service) or is_idle(service):
        return False
    if service["serving"] is not None:
        return service["serving"] == 0
    states = states_in(service)
    return not (has_serving_leaver(service) or states["up"] or states[UNKNOWN_STATE])


def has_serving_leaver(service: schema.Service) -> bool:
    """True if a server that is being removed may still get requests."""
    return any(not row["finishing"] for row in service["leaving"])


def _leaving_state(row: AnyRow) -> str:
    return "finishing" if row.get("finishing") else "leaving"


def has_too_few(service: schema.Service) -> bool:
    serving = service["serving"]
    if serving is None or canary_of(service) or is_removed(service) or is_idle(service):
        return False
    return serving + canary_serving(service) < service["min_servers"]


def has_only_static_up(service: schema.Service) -> bool:
    """True if static servers, such as a maintenance page, serve in place of the members that the service matches."""
    up = sum(state_of(row)[1] is Mood.GOOD for row in static_servers(service))
    routing = service["routing"]
    has_match = routing is None or routing["match"] != {}
    return 0 < up == states_in(service)["up"] and has_match and not (is_switched(service) or is_idle(service))


def service_state(service: schema.Service) -> tuple[str, Mood]:
    states = states_in(service)
    for applies, state, mood in (
        (is_down(service), "down", Mood.BAD),
        (is_removed(service), "removed", Mood.WARN),
        (service["maintenance"], "maintenance", Mood.WARN),
        (service["missing_auth_server"], "no auth server", Mood.BAD),
        (service["rollback"], "rolled back", Mood.WARN),
        (is_idle(service) and not failed_in(service), "idle", Mood.OUT),
    ):
        if applies:
            return state, mood
    limited = service["degraded"] or service["ejected"] or service["checks_ignored"] or has_too_few(service)
    if (
        failed_in(service)
        or surplus_up(service)
        or limited
        or has_only_static_up(service)
        or has_only_canary_up(service)
    ):
        return "degraded", Mood.WARN
    if states["up"]:
        return "healthy", Mood.GOOD
    return (UNKNOWN_STATE, Mood.WAITING) if states[UNKNOWN_STATE] else ("idle", Mood.OUT)


def worst_first(services: Sequence[schema.Service]) -> Sequence[schema.Service]:
    return sorted(services, key=lambda service: min(_RANKS[service_state(service)[1]], _RANKS[Mood.OUT]))


# --- services and servers ---------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ServerLine:
    """A server's cells. The shares are percentages of the service's total, empty if there is nothing to compare."""

    name: str
    address: str
    state: str
    mood: Mood
    note: str
    weight: str
    since: str
    active: str
    rate: str
    errors: str
    weight_share: str = ""
    rate_share: str = ""
    is_member: bool = True


@dataclass(frozen=True, slots=True)
class ServiceLines:
    """A service's cells and servers. `found` servers match the search, and `more` follow the listed ones."""

    name: str
    state: str
    mood: Mood
    up: str
    route: str
    rate: str
    active: str
    errors: str
    notes: tuple[str, ...]
    setup: str
    is_tcp: bool
    is_declared: bool
    servers: tuple[ServerLine, ...]
    found: int
    more: int


@dataclass(frozen=True, slots=True)
class Search:
    """Selects the servers that match all `words`, in `service` if one is given, skipping the first `start`."""

    words: tuple[str, ...] = ()
    service: str = ""
    start: int = 0

    def finds(self, row: AnyRow, service: str, *, has_cookies: bool) -> bool:
        if not self.words:
            return True
        state = _leaving_state(row) if "leaving_for_s" in row else state_of(row)[0]
        # With cookies, a drain is maintenance in HAProxy.
        state = f"{_LONG_STATES.get(state, state)} {'drained' if has_cookies and state == 'maint' else ''}"
        line = f"{service} {row['name']} {row.get('address')}:{row.get('port')} {state} {row.get('down_reason', '')}"
        return all(word in line.lower() for word in self.words)

    def finds_missing(self, row: schema.MissingNode) -> bool:
        line = f"{row['node']} {row['address']} missing".lower()
        return bool(self.words) and all(word in line for word in self.words)

    def finds_unmatched(self, row: schema.UnmatchedMember) -> bool:
        line = f"{row['node']} {row['address']} unmatched {' '.join(row['tags'].values())}".lower()
        return bool(self.words) and all(word in line for word in self.words)

    def finds_service(self, service: schema.Service) -> bool:
        name = _searched(service)
        found = (self.finds(row, name, has_cookies=service["sticky"] == "cookie") for row in _all_rows(service))
        return all(word in name.lower() for word in self.words) or any(found)


EVERYTHING = Search()

_LONG_STATES = {"drain": "drained draining", "maint": "maintenance"}


def _all_rows(service: schema.Service) -> list[AnyRow]:
    return [*servers_of(service), *service["leaving"]]


def _searched(service: schema.Service) -> str:
    """Return the words by which a search finds a service, and with it all its servers."""
    routing = service["routing"]
    routes = [*routing["hosts"], *routing["paths"]] if routing else []
    source = ["declared"] if is_declared(service) else []
    return " ".join([service["name"], *routes, *source])


def service_lines(
    service: schema.Service, max_servers: int, hidden: Container[Mood] = (), search: Search = EVERYTHING
) -> ServiceLines:
    """Return a service with at most `max_servers` servers, worst first. Those of a `hidden` mood are only counted."""
    ejected = {row["server"] for row in service["ejected"]}
    rows = servers_of(service)

    def mood_of(row: AnyRow) -> Mood:
        return Mood.OUT if "leaving_for_s" in row else Mood.WARN if row["name"] in ejected else state_of(row)[1]

    words = _searched(service)
    has_cookies = service["sticky"] == "cookie"
    candidates = (row for row in _all_rows(service) if search.finds(row, words, has_cookies=has_cookies))
    found = sorted((row for row in candidates if mood_of(row) not in hidden), key=lambda row: _RANKS[mood_of(row)])
    states = states_in(service)
    static = {row["name"] for row in static_servers(service)}
    up = [row for row in rows if mood_of(row) is Mood.GOOD] if len(rows) == states.total() <= MAX_WITH_SHARES else []
    shown = found[search.start : search.start + max_servers]
    lines = tuple(_server_line(row, up, is_static=row["name"] in static) for row in shown)
    if expects_down(service):
        lines = tuple(replace(line, mood=Mood.OUT) if line.mood is Mood.BAD else line for line in lines)
    total = len(found) if search.words else states.total() + len(service["leaving"])
    routing = service["routing"]
    return ServiceLines(
        service["name"],
        *service_state(service),
        up=f"{states['up']}/{states.total()}",
        route=_route(routing) if routing else UNKNOWN,
        rate=_figure(service["rate_per_s"]),
        active=_active(service),
        errors=_figure(service["errors"]),
        notes=(*_service_notes(service), *_versions(service)),
        setup=_setup(routing) if routing else "",
        is_tcp=routing is not None and (routing["mode"] == "tcp" or _route(routing) == routing["bind"]),
        is_declared=is_declared(service),
        servers=lines,
        found=len(found),
        more=max(0, total - search.start - len(lines)),
    )


def no_services(status: schema.Facts) -> str:
    """Return what stands in place of the services. A ready balancer can be without any only if members declare them."""
    how = " Members declare them with the tag hosts (label rosterd.hosts)."
    return f"No services yet.{how if status['ready'] else ''}"


def _route(routing: schema.Routing) -> str:
    """Return which requests reach a service; a TCP service has only its address."""
    if routing["by_template"]:
        return "by the template"
    if routing["canary_of"]:
        return f"{routing['canary_percent'] or 0:g}% of {routing['canary_of']}"
    routes = [host + path for host in routing["hosts"] or [""] for path in routing["paths"] or [""]]
    named = ", ".join(filter(None, routes))
    if routing["is_default"]:
        return f"{named}, default" if named else "default route"
    return named or str(routing["bind"])


def _setup(routing: schema.Routing) -> str:
    source = f"members with {_tags(routing['match'])}" if routing["match"] else "static"
    if routing["by_template"]:
        return f"The template leads clients to it. Servers: {source}."
    stripped = " The path prefix is stripped." if routing["strip_path"] else ""
    return f"Listens on {routing['bind']}.{stripped} Servers: {source}. Algorithm: {routing['balance']}."


def _versions(service: schema.Service) -> Iterator[str]:
    for word, values in ("release", service["releases"]), ("image", service["images"]):
        if values:
            yield f"{word} {' and '.join(values)}"


def _service_notes(service: schema.Service) -> Iterator[str]:
    if service["maintenance"]:
        yield "in maintenance: every request gets 503"
    if degraded := service["degraded"]:
        yield f"{degraded['error_ratio']:.0%} of the last {degraded['requests']:,} requests got a 5xx response"
    if has_too_few(service) and not is_down(service):
        yield f"below min_servers = {service['min_servers']}"
    if expected := service["expected_up"]:
        yield f"{expected} expected up"
    if (canary := service["canary"]) and (is_switched(service) or has_only_canary_up(service)):
        yield f"{canary['name']} takes all requests"
    if (left_s := service["forgotten_in_s"]) is not None:
        yield f"forgotten in {duration(left_s)}"
    if service["waiting"]:
        yield f"{counted(service['waiting'], 'request')} waiting for a server"
    if service["check_interval_factor"] > 1:
        yield f"checked every {duration(service['check_interval_s'])}"
    if zone := service["zone"]:
        others = [" and ".join(each or "no zone" for each in zones) for zones in zone["priorities"]]
        yield ", then ".join([f"prefers {zone['name']}", *(others if len(others) > 1 else ())])


def _server_line(row: AnyRow, up: Sequence[ServerRow], *, is_static: bool) -> ServerLine:
    """Return a server's cells; `up` are the servers that share the traffic."""
    if "leaving_for_s" in row:
        leaving = cast("schema.Leaving", row)
        since = duration(leaving["leaving_for_s"])
        active = _figure(leaving["sessions"])
        return ServerLine(row["name"], "", _leaving_state(row), Mood.OUT, "", "0", since, active, UNKNOWN, UNKNOWN)
    state, mood = state_of(row)
    if mood is Mood.GOOD and row.get("weight_reason") == "ejected":
        state = "ejected"
        mood = Mood.WARN
    if is_on_standby(row):
        state = "standby"
        mood = Mood.OUT
    address = row["address"] or UNKNOWN
    member = as_member(row)
    notes = [*_member_notes(member, state)] if member else []
    if row["out_by_check"]:
        notes.append("drained by its check")
    if state == "down":
        notes.append(why_down(row))
    line = ServerLine(
        name=row["name"],
        address=f"[{address}]:{row['port']}" if ":" in address else f"{address}:{row['port']}",
        state=state,
        mood=mood,
        note=", ".join([*notes, *(["static"] if is_static else [])]),
        weight=str(_weight(row)),
        since=duration(member["health_age_s"] if member and state in ("up", "down") else None),
        active=_active(row),
        rate=_figure(row["rate_per_s"]),
        errors=_figure(row["errors"]),
        is_member=not is_static,
    )
    # A static server may be a backup, whose weight says nothing about its share.
    members = [each for each in up if "kept" in each]
    if len(members) < 2 or row not in members:
        return line
    weight = sum(map(_weight, members))
    rate = sum(each["rate_per_s"] or 0 for each in members)
    return replace(line, weight_share=_share(_weight(row), weight), rate_share=_share(row["rate_per_s"] or 0, rate))


def _member_notes(row: schema.Server, state: str) -> Iterator[str]:
    if row["kept"]:
        left = row["kept_for_s"]
        yield f"kept: {row['kept']}{'' if left is None else f' ({duration(left)} left)'}"
    if row["manual_state"]:
        yield "set manually"
    if row["out_by_agent"]:
        yield "set by its agent check"
    if row["out_by_tracked"]:
        yield "follows a tracked server"
    if (reason := row["weight_reason"]) and reason != state:
        yield reason.replace("_", " ")


def _active(row: schema.Traffic) -> str:
    """Return the requests in progress, and behind a plus sign the queued ones."""
    return f"{_figure(row['sessions'])}{f' +{queue}' if (queue := row['queue']) else ''}"


def _weight(row: ServerRow) -> int:
    weight = row["running_weight"] if "kept" in row else None
    return row["weight"] if weight is None else weight


def _share(part: int, whole: int) -> str:
    return f"{part / whole:.0%}" if whole else ""


def recent_figures(series: schema.ServiceTraffic | None, slot_s: int, *, is_tcp: bool) -> tuple[str, Mood, str]:
    """Return a service's share of 5xx responses in the last minute, its mood, and the latency.

    `series` is the service's entry in `/v1/traffic`. HAProxy measures neither figure for a TCP service.
    """
    last = -ERROR_WINDOW_S // slot_s
    columns = (series["requests"], series["server_errors"], series["mean_ms"]) if series else ([], [], [])
    requests, errors, times = ([value for value in column[last:] if value is not None] for column in columns)
    if not sum(requests) or (is_tcp and not any((*errors, *times))):
        return UNKNOWN, Mood.GOOD, UNKNOWN
    ratio = min(1.0, sum(errors) / sum(requests))
    share = f"{ratio:.0%}" if not ratio or ratio >= 0.1 else f"{ratio:.1%}" if ratio >= 0.001 else "<0.1%"
    # Without a successful request, HAProxy's mean is that of an earlier time.
    latency = f"{times[-1] or '<1'} ms" if times and ratio < 1 else UNKNOWN
    return share, Mood.WARN if ratio >= HIGH_ERROR_RATIO else Mood.GOOD, latency


# --- the balancer -----------------------------------------------------------------------------------------------


def _last_attempt(last: schema.LastReload | None) -> str:
    if last is None:
        return ""
    outcome = " (not applied)" if last["error"] else ""
    return f", last {duration(last['age_s'])} ago{outcome}"


def _run_time_entries(row: schema.RunTimeEntries) -> str:
    if row["count"] is None:
        return f"{row['file']}: too large for a reload to keep its run-time entries"
    return f"{row['file']}: {row['count']:,} run-time {'entry' if row['count'] == 1 else 'entries'}"


def details_of(status: schema.Facts) -> Iterator[tuple[str, str]]:
    """Yield the state of the balancer's own parts, each with a title."""
    agent = status["agent"]
    proxy = status["haproxy"]
    last = status["last_reload"]
    yield "HAProxy", _connection(proxy, f"version {proxy['version']}, pid {proxy['pid']}")
    yield from (("Old worker", _old_worker(worker)) for worker in proxy["old_workers"] or ())
    yield "Reloads", f"{status['reloads']} done, {status['reloads_failed']} failed{_last_attempt(last)}"
    yield "Config", _configuration(status)
    yield from (("List", _run_time_entries(row)) for row in status["run_time_entries"])
    if certificates := _certificates(status):
        yield "HTTPS", certificates
    yield from acme_wording.details(status["acme"])
    if status["traffic"]["error"]:
        yield "Statistics", f"unavailable: {status['traffic']['error']}"
    yield "Serf agent", _connection(agent, f"health score {agent['health_score']} (0 is best)")
    if unmatched := _unmatched(status):
        yield "Unmatched", f"members that match no service: {unmatched}"
    yield "rosterd", f"version {status['version']}, pid {status['pid']}, up {duration(status['uptime_s'])}"


def errors_window(status: schema.Facts) -> str:
    """Return since when HAProxy has counted the errors of servers."""
    return "since start" if status["haproxy"]["keeps_counters"] else "since reload"


def _connection(row: schema.Reachability, facts: str) -> str:
    since = duration(row["state_age_s"])
    return f"{facts}, connected for {since}" if row["reachable"] else f"unreachable for {since}: {row['error']}"


def _configuration(status: schema.Facts) -> str:
    """Return what is pending, and the digest by which two balancers can be compared."""
    pending = {"nothing": "applied", "runtime": "runtime update pending", "reload": "reload pending"}
    file = "" if status["file"]["in_sync"] else ", file write pending"
    digest = status["haproxy"]["servers_digest"] or UNKNOWN
    return f"{pending.get(status['plan']['action'], 'unknown')}{file}, servers digest {digest}"


def _old_worker(worker: schema.OldWorker) -> str:
    text = f"pid {worker['pid']}, replaced {duration(worker['old_for_s'])} ago"
    if worker["connections"] is None:
        return f"{text}, not responding"
    text += f", {counted(worker['connections'], 'connection')}, {counted(worker['sessions'] or 0, 'session')}"
    for first in worker["oldest_sessions"][:1]:
        target = "/".join(filter(None, (first["service"], first["server"])))
        text += f", the oldest from {first['client']} to {target} for {duration(first['age_s'])}"
    return text


def _certificates(status: schema.Facts) -> str:
    found = status["certificates"]
    dated = [row for row in found["files"] if row["expires_in_s"] is not None]
    if not dated:
        return "none in use" if found["total"] else ""
    first = min(dated, key=lambda row: row["expires_in_s"] or 0)
    left_s = first["expires_in_s"] or 0
    day = (first["expires_at"] or "")[:10]
    expiry = f"expires in {duration(left_s)}" if left_s > 0 else f"expired on {day}"
    unused = len(found["files"]) - len(dated)  # such as the folder itself, with its error
    return f"{counted(found['total'] - unused, 'file')}, {first['file']} {expiry}"


def _unmatched(status: schema.Facts) -> str:
    found = status["unmatched"]
    shown = [f"{row['node']} ({_tags(row['tags']) or 'no such tag'})" for row in found["members"]]
    more = found["total"] - len(shown)
    return ", ".join([*shown, f"{more} more"] if more > 0 else shown)


BALANCER_TITLES = (
    "Balancer",
    "Address",
    "State",
    "Digest",
    "Since",
    "Rules",
    "Settings",
    "Members",
    "rosterd",
    "HAProxy",
)


def balancer_cells(row: schema.Balancer) -> tuple[str, ...]:
    if not row["answers"]:
        return row["name"], row["address"], "unreachable", *([UNKNOWN] * 7)
    return (
        f"{row['name']} (this one)" if row["is_self"] else row["name"],
        row["address"],
        "ready" if row["ready"] else "not ready",
        row["servers_digest"] or UNKNOWN,
        duration(row["serving_for_s"]),
        row["rules_digest"] or UNKNOWN,
        row["settings_digest"] or UNKNOWN,
        str(row["members"]),
        row["version"] or UNKNOWN,
        row["haproxy"] or UNKNOWN,
    )
