"""Services, servers and balancers as text, for the page, `rosterd status` and `rosterd top`.

The input is the JSON of `/v1/status`, possibly from a daemon of another version, so newer fields are optional. The
results are plain text; the caller escapes them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any

from rosterd.api import acme_wording

Json = Mapping[str, Any]

UNKNOWN = "-"
UNKNOWN_STATE = "unknown"
"""The state of a server whose health HAProxy has not reported yet."""

MAX_WITH_SHARES = 20
"""A larger service shows no percentages: each of its servers has about the same small one."""

ERROR_WINDOW_S = 60
SPARKLINE_S = 300

HIGH_ERROR_RATIO = 0.01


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


def _figure(number: int | None) -> str:
    return UNKNOWN if number is None else str(number)


def _tags(tags: Mapping[str, str]) -> str:
    return " ".join(f"{tag}={value}" for tag, value in sorted(tags.items()))


# --- states -----------------------------------------------------------------------------------------------------


def state_of(row: Json) -> tuple[str, Mood]:
    """Return the state of a server."""
    if row["state"] != "ready":
        return row["state"], Mood.OUT
    if out := row.get("out_by_agent") or row.get("out_by_tracked"):
        return out, Mood.OUT
    return _BY_CHECK[row["up"]]


def is_on_standby(row: Json) -> bool:
    """True for a server that a deploy keeps out of the traffic. It may be starting, or have no checks meanwhile."""
    return bool(row["state"] == "ready" and row.get("weight_reason") == "deploy")


_PHASES = {
    "starting": "starting the new version",
    "ready": "the new version is ready",
    "warming": "slow start of the new version",
    "switched": "watching the new version",
    "kept": "draining the old version",
    "undone": "back on the old version",
    "dropped": "removing the new version",
}


def deploy_lines(status: Json) -> Iterator[str]:
    """Yield a line for each running deploy."""
    for row in (row for row in status.get("deploys", ()) if not row["abandoned"]):
        line = f"{row['name']}: {_PHASES.get(row['phase'], row['phase'])}"
        if row["phase"] not in ("starting", "ready"):
            line += f"; {row['failed']} of {counted(row['requests'], 'request')} failed"
        if row["fallbacks"]:
            line += f", {row['fallbacks']} answered by the old version"
        yield line


def why_down(row: Json) -> str:
    result, reason = row.get("check") or "", row.get("down_reason") or ""
    if result.endswith("OK") and not reason.startswith("health check overdue"):
        return "health check passed: still recovering, or set down by an agent check or command"
    return reason or f"health check failed{f': {result}' if result else ''}"


def static_servers(service: Json) -> Sequence[Json]:
    rows: Sequence[Json] = service.get("template_servers", ())
    return rows


def states_in(service: Json) -> Counter[str]:
    """Count a service's servers by state, including static ones and those that the response does not list."""
    states = Counter(service.get("states") or (state_of(row)[0] for row in service["servers"]))
    states.update(state_of(row)[0] for row in static_servers(service))
    return states


def is_declared(service: Json) -> bool:
    return service.get("source") == "declared"


def canary_of(service: Json) -> str:
    """Return the service that takes this one's requests while it has no healthy server; empty for no canary."""
    return (service.get("routing") or {}).get("canary_of") or ""


def canary_serving(service: Json) -> int:
    """Return the number of the servers of its canary that take requests."""
    return int((service.get("canary") or {}).get("serving", 0))


def is_switched(service: Json) -> bool:
    """True if its canary takes all requests by the settings, so that the service needs no server."""
    return canary_serving(service) > 0 and service["canary"]["percent"] == 100


def has_only_canary_up(service: Json) -> bool:
    """True if a canary that should get a part of the requests takes all of them."""
    return canary_serving(service) > 0 and service["serving"] == 0 and not is_switched(service)


def is_removed(service: Json) -> bool:
    return bool(service.get("removed"))


def is_down(service: Json) -> bool:
    """True if the service's requests fail because no server takes them, although one should."""
    if canary_of(service) or canary_serving(service) or is_removed(service):
        return False
    if service.get("serving") is not None:
        return bool(service["serving"] == 0)
    states = states_in(service)
    return not (service["leaving"] or states["up"] or states[UNKNOWN_STATE])


def has_too_few(service: Json) -> bool:
    if service.get("serving") is None or canary_of(service) or is_removed(service):
        return False
    return bool(service["serving"] + canary_serving(service) < service["min_servers"])


def has_only_static_up(service: Json) -> bool:
    """True if static servers, such as a maintenance page, serve in place of the members that the service matches."""
    up = sum(state_of(row)[1] is Mood.GOOD for row in static_servers(service))
    has_match = (service.get("routing") or {}).get("match") != {}
    return 0 < up == states_in(service)["up"] and has_match and not is_switched(service)


def service_state(service: Json) -> tuple[str, Mood]:
    states = states_in(service)
    for applies, state, mood in (
        (is_down(service), "down", Mood.BAD),
        (is_removed(service), "removed", Mood.WARN),
        (service.get("maintenance"), "maintenance", Mood.WARN),
        (service.get("missing_auth_server"), "no auth server", Mood.BAD),
        (service.get("rollback"), "rolled back", Mood.WARN),
    ):
        if applies:
            return state, mood
    limited = any(map(service.get, ("degraded", "ejected", "checks_ignored"))) or has_too_few(service)
    if states["down"] or limited or has_only_static_up(service) or has_only_canary_up(service):
        return "degraded", Mood.WARN
    if states["up"]:
        return "healthy", Mood.GOOD
    return (UNKNOWN_STATE, Mood.WAITING) if states[UNKNOWN_STATE] else ("idle", Mood.OUT)


def worst_first(services: Sequence[Json]) -> Sequence[Json]:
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

    def finds(self, row: Json, service: str) -> bool:
        if not self.words:
            return True
        state = "leaving" if "leaving_for_s" in row else state_of(row)[0]
        line = f"{service} {row['name']} {row.get('address')}:{row.get('port')} {state} {row.get('down_reason', '')}"
        return all(word in line.lower() for word in self.words)

    def finds_service(self, service: Json) -> bool:
        name, rows = _searched(service), (*service["servers"], *static_servers(service), *service["leaving"])
        return all(word in name.lower() for word in self.words) or any(self.finds(row, name) for row in rows)


EVERYTHING = Search()


def _searched(service: Json) -> str:
    """Return the words by which a search finds a service, and with it all its servers."""
    routing = service.get("routing") or {}
    source = ["declared"] if is_declared(service) else []
    return " ".join([service["name"], *routing.get("hosts", ()), *routing.get("paths", ()), *source])


def service_lines(
    service: Json, max_servers: int, hidden: Container[Mood] = (), search: Search = EVERYTHING
) -> ServiceLines:
    """Return a service with at most `max_servers` servers, worst first. Those of a `hidden` mood are only counted."""
    ejected = {row["server"] for row in service.get("ejected", ())}
    rows = [*service["servers"], *static_servers(service)]

    def mood_of(row: Json) -> Mood:
        return Mood.OUT if "leaving_for_s" in row else Mood.WARN if row["name"] in ejected else state_of(row)[1]

    words = _searched(service)
    candidates = (row for row in (*rows, *service["leaving"]) if search.finds(row, words))
    found = sorted((row for row in candidates if mood_of(row) not in hidden), key=lambda row: _RANKS[mood_of(row)])
    states, static = states_in(service), {row["name"] for row in static_servers(service)}
    up = [row for row in rows if mood_of(row) is Mood.GOOD] if len(rows) == states.total() <= MAX_WITH_SHARES else []
    shown = found[search.start : search.start + max_servers]
    lines = tuple(_server_line(row, up, is_static=row["name"] in static) for row in shown)
    total = len(found) if search.words else states.total() + len(service["leaving"])
    routing = service.get("routing")
    return ServiceLines(
        service["name"],
        *service_state(service),
        up=f"{states['up']}/{states.total()}",
        route=_route(routing) if routing else UNKNOWN,
        rate=_figure(service.get("rate_per_s")),
        active=_active(service),
        errors=_figure(service.get("errors")),
        notes=(*_service_notes(service), *_versions(service)),
        setup=_setup(routing) if routing else "",
        is_tcp=routing is not None and _route(routing) == routing["bind"],
        is_declared=is_declared(service),
        servers=lines,
        found=len(found),
        more=max(0, total - search.start - len(lines)),
    )


def no_services(status: Json) -> str:
    """Return what stands in place of the services. A ready balancer can be without any only if members declare them."""
    how = " Members declare them with the tag hosts (label rosterd.hosts)."
    return f"No services yet.{how if status['ready'] else ''}"


def _route(routing: Json) -> str:
    """Return which requests reach a service; a TCP service has only its address."""
    if routing.get("canary_of"):
        return f"{routing.get('canary_percent') or 0:g}% of {routing['canary_of']}"
    routes = [host + path for host in routing["hosts"] or [""] for path in routing.get("paths") or [""]]
    named = ", ".join(filter(None, routes))
    if routing["is_default"]:
        return f"{named}, default" if named else "default route"
    return named or str(routing["bind"])


def _setup(routing: Json) -> str:
    source = f"members with {_tags(routing['match'])}" if routing["match"] else "static"
    stripped = " The path prefix is stripped." if routing.get("strip_path") else ""
    return f"Listens on {routing['bind']}.{stripped} Servers: {source}. Algorithm: {routing['balance']}."


def _versions(service: Json) -> Iterator[str]:
    for word in ("release", "image"):
        if values := service.get(f"{word}s"):
            yield f"{word} {' and '.join(values)}"


def _service_notes(service: Json) -> Iterator[str]:
    if service.get("maintenance"):
        yield "in maintenance: every request gets 503"
    if degraded := service.get("degraded"):
        yield f"{degraded['error_ratio']:.0%} of the last {degraded['requests']:,} requests got a 5xx response"
    if has_too_few(service) and not is_down(service):
        yield f"below min_servers = {service['min_servers']}"
    if is_switched(service) or has_only_canary_up(service):
        yield f"{service['canary']['name']} takes all requests"
    if (left_s := service.get("forgotten_in_s")) is not None:
        yield f"forgotten in {duration(left_s)}"
    if service.get("waiting"):
        yield f"{counted(service['waiting'], 'request')} waiting for a server"
    if service.get("check_interval_factor", 1) > 1:
        yield f"checked every {duration(service['check_interval_s'])}"
    if zone := service.get("zone"):
        others = [" and ".join(each or "no zone" for each in zones) for zones in zone["priorities"]]
        yield ", then ".join([f"prefers {zone['name']}", *(others if len(others) > 1 else ())])


def _server_line(row: Json, up: Sequence[Json], *, is_static: bool) -> ServerLine:
    """Return a server's cells; `up` are the servers that share the traffic."""
    if "leaving_for_s" in row:
        since, active = duration(row["leaving_for_s"]), _figure(row["sessions"])
        return ServerLine(row["name"], "", "leaving", Mood.OUT, "", "0", since, active, UNKNOWN, UNKNOWN)
    state, mood = state_of(row)
    if mood is Mood.GOOD and row.get("weight_reason") == "ejected":
        state, mood = "ejected", Mood.WARN
    if is_on_standby(row):
        state, mood = "standby", Mood.OUT
    address = row["address"] or UNKNOWN
    line = ServerLine(
        name=row["name"],
        address=f"[{address}]:{row['port']}" if ":" in address else f"{address}:{row['port']}",
        state=state,
        mood=mood,
        note=", ".join([*_server_notes(row, state), *(["static"] if is_static else [])]),
        weight=str(_weight(row)),
        since=duration(row.get("health_age_s")),
        active=_active(row),
        rate=_figure(row.get("rate_per_s")),
        errors=_figure(row.get("errors")),
        is_member=not is_static,
    )
    # A static server may be a backup, whose weight says nothing about its share.
    members = [each for each in up if "kept" in each]
    if len(members) < 2 or row not in members:
        return line
    weight, rate = sum(map(_weight, members)), sum(each.get("rate_per_s") or 0 for each in members)
    return replace(line, weight_share=_share(_weight(row), weight), rate_share=_share(row.get("rate_per_s") or 0, rate))


def _server_notes(row: Json, state: str) -> Iterator[str]:
    if row.get("kept"):
        left = row.get("kept_for_s")
        yield f"kept: {row['kept']}{'' if left is None else f' ({duration(left)} left)'}"
    if row.get("manual_state"):
        yield "set manually"
    if row.get("out_by_agent"):
        yield "set by its agent check"
    if row.get("out_by_tracked"):
        yield "follows a tracked server"
    if (reason := row.get("weight_reason")) and reason != state:
        yield reason.replace("_", " ")
    if state == "down":
        yield why_down(row)


def _active(row: Json) -> str:
    """Return the requests in progress, and behind a plus sign the queued ones."""
    return f"{_figure(row.get('sessions'))}{f' +{queue}' if (queue := row.get('queue')) else ''}"


def _weight(row: Json) -> int:
    weight: int | None = row.get("running_weight")
    return row["weight"] if weight is None else weight


def _share(part: int, whole: int) -> str:
    return f"{part / whole:.0%}" if whole else ""


def recent_figures(series: Json | None, slot_s: int, *, is_tcp: bool) -> tuple[str, Mood, str]:
    """Return a service's share of 5xx responses in the last minute, its mood, and the latency.

    `series` is the service's entry in `/v1/traffic`. HAProxy measures neither figure for a TCP service.
    """
    last = -ERROR_WINDOW_S // slot_s
    requests, errors, times = (
        [value for value in series[key][last:] if value is not None] if series else []
        for key in ("requests", "server_errors", "mean_ms")
    )
    if not sum(requests) or (is_tcp and not any((*errors, *times))):
        return UNKNOWN, Mood.GOOD, UNKNOWN
    ratio = min(1.0, sum(errors) / sum(requests))
    share = f"{ratio:.0%}" if not ratio or ratio >= 0.1 else f"{ratio:.1%}" if ratio >= 0.001 else "<0.1%"
    # Without a successful request, HAProxy's mean is that of an earlier time.
    latency = f"{times[-1] or '<1'} ms" if times and ratio < 1 else UNKNOWN
    return share, Mood.WARN if ratio >= HIGH_ERROR_RATIO else Mood.GOOD, latency


# --- the balancer -----------------------------------------------------------------------------------------------


def details_of(status: Json) -> Iterator[tuple[str, str]]:
    """Yield the state of the balancer's own parts, each with a title."""
    agent, proxy, last = status["agent"], status["haproxy"], status["last_reload"]
    yield "HAProxy", _connection(proxy, f"version {proxy['version']}, pid {proxy['pid']}")
    yield from (("Old worker", _old_worker(worker)) for worker in proxy.get("old_workers") or ())
    ago = f", last {duration(last['age_s'])} ago" if last else ""
    yield "Reloads", f"{status['reloads']} done, {status['reloads_failed']} failed{ago}"
    yield "Config", _configuration(status)
    if certificates := _certificates(status):
        yield "HTTPS", certificates
    yield from acme_wording.details(status.get("acme"))
    if status["traffic"]["error"]:
        yield "Statistics", f"unavailable: {status['traffic']['error']}"
    yield "Serf agent", _connection(agent, f"health score {agent['health_score']} (0 is best)")
    if unmatched := _unmatched(status):
        yield "Unmatched", f"members that match no service: {unmatched}"
    yield "rosterd", f"version {status['version']}, pid {status['pid']}, up {duration(status['uptime_s'])}"


def errors_window(status: Json) -> str:
    """Return since when HAProxy has counted the errors of servers."""
    return "since start" if status["haproxy"].get("keeps_counters") else "since reload"


def _connection(row: Json, facts: str) -> str:
    since = duration(row["state_age_s"])
    return f"{facts}, connected for {since}" if row["reachable"] else f"unreachable for {since}: {row['error']}"


def _configuration(status: Json) -> str:
    """Return what is pending, and the digest by which two balancers can be compared."""
    pending = {"nothing": "applied", "runtime": "runtime update pending", "reload": "reload pending"}
    file = "" if status["file"]["in_sync"] else ", file write pending"
    digest = status["haproxy"]["servers_digest"] or UNKNOWN
    return f"{pending.get(status['plan']['action'], 'unknown')}{file}, servers digest {digest}"


def _old_worker(worker: Json) -> str:
    text = f"pid {worker['pid']}, replaced {duration(worker['old_for_s'])} ago"
    if worker["connections"] is None:
        return f"{text}, not responding"
    text += f", {counted(worker['connections'], 'connection')}, {counted(worker['sessions'], 'session')}"
    for first in worker["oldest_sessions"][:1]:
        target = "/".join(filter(None, (first["service"], first["server"])))
        text += f", the oldest from {first['client']} to {target} for {duration(first['age_s'])}"
    return text


def _certificates(status: Json) -> str:
    found = status.get("certificates") or {"total": 0, "files": []}
    dated = [row for row in found["files"] if row["expires_in_s"] is not None]
    if not dated:
        return "none in use" if found["total"] else ""
    first = min(dated, key=lambda row: float(row["expires_in_s"]))
    left_s = first["expires_in_s"]
    expiry = f"expires in {duration(left_s)}" if left_s > 0 else f"expired on {first['expires_at'][:10]}"
    unused = len(found["files"]) - len(dated)  # such as the folder itself, with its error
    return f"{counted(found['total'] - unused, 'file')}, {first['file']} {expiry}"


def _unmatched(status: Json) -> str:
    found = status.get("unmatched") or {"total": 0, "members": ()}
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


def balancer_cells(row: Json) -> tuple[str, ...]:
    if not row["answers"]:
        return row["name"], row["address"], "unreachable", *([UNKNOWN] * 7)
    return (
        f"{row['name']} (this one)" if row["is_self"] else row["name"],
        row["address"],
        "ready" if row["ready"] else "not ready",
        row["servers_digest"] or UNKNOWN,
        duration(row["serving_for_s"]),
        row.get("rules_digest") or UNKNOWN,
        row.get("settings_digest") or UNKNOWN,
        str(row["members"]),
        row["version"],
        row["haproxy"] or UNKNOWN,
    )
