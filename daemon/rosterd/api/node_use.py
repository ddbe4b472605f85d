"""Whether a node is idle or back on this balancer: the one definition for every command that waits for either. Pure.

- Idle: no worker, old or new, has a request on the node or can still send it one. Where a template's own
  `cookie`, `stick` or `use-server` line leads clients to it, none of them has come for `STICKY_QUIET_S`.
  The workers of a container that this one has replaced count as old ones.
- Healthy: in each of the node's services, its last health check has passed.
- Back: it is healthy and in the traffic, is not ejected, and its slow start is over.

A service in which the node has a state of its own (`state.SERVICE`) counts for the last two only if it is asked for.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from rosterd.api.explain import stages_of
from rosterd.model import (
    AdminState,
    Entry,
    Member,
    Quarantined,
    RunningServer,
    ServerKey,
    Status,
    member_of,
    members_of,
)
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.member import ServerUse
from rosterd.model.running import CheckFailure
from rosterd.model.server import Options
from rosterd.policy.candidates import Ports, wanted_names
from rosterd.proxy.config_text.durations import seconds_of
from rosterd.proxy.outgoing_use import OutgoingUse
from rosterd.proxy.runtime_api.stats import FAILURES_BY_NAME, PASSED_NAMES
from rosterd.proxy.server_use import ServerStat, WorkerUse
from rosterd.report import Report
from rosterd.settings import ServiceSettings
from rosterd_node.outgoing import describe_pause
from rosterd_node.shared.server_keywords import value_of
from rosterd_node.shared.sites import further_sites, service_of
from rosterd_node.shared.tags import is_unhealthy

MAX_SPREAD: Final = 1.5
"""`spread-checks` lengthens the interval between two checks by at most 50 %."""

STICKY_QUIET_S: Final = 10

_STICKY_REMEDIES: Final = {
    "cookie": 'set sticky = "cookie" for that service, so that a drain moves them, unless its servers have '
    "`on-marked-down shutdown-sessions`",
    "stick": "only maintenance moves the clients of a stick table",
    "persist": "only maintenance moves the clients of `persist`",
    "use-server": "only maintenance moves the clients of `use-server`",
}


@dataclass(frozen=True, slots=True)
class ServersOf:
    """The names that the servers of these members can have in any worker, whatever their ranges were then.

    A `static` server such as `db:5432` only looks like one of them.
    """

    members: Collection[str]
    static: Collection[str]

    def __contains__(self, name: object) -> bool:
        return name in self.members or (member_of(str(name)) in self.members and name not in self.static)


def server_names(report: Report, name: str) -> frozenset[str]:
    """Return a member's name with those that its node had before its agent restarted, which may still have requests."""
    entry = report.table.entries.get(name)
    if entry is None or entry.subject is None:
        return frozenset({name})
    node = entry.node, entry.subject.address
    gone = (each for each in report.table.entries.values() if each.status is not Status.ALIVE)
    return frozenset({name, *(e.name for e in gone if e.subject and (e.node, e.subject.address) == node)})


def wanted_servers(report: Report, names: Collection[str], services: Collection[str]) -> frozenset[ServerKey]:
    """Return the servers of these members that should get requests, whatever HAProxy does at the moment."""
    return frozenset(
        (service, server.name)
        for service in services or report.decided.lines
        for name in names
        for server in report.decided.servers_of(service, name)
        if server.state is AdminState.READY and server.weight > 0
        if (service, server.name) not in report.set_aside
    )


def use_of(
    report: Report,
    options: Mapping[ServerKey, Options],
    workers: Sequence[WorkerUse],
    name: str,
    asked: Sequence[str],
) -> ServerUse:
    """Return the verdicts on a member in the services `asked`, or in all; `options` are those of the lines."""
    current = [server for worker in workers if not worker.is_old for server in worker.servers]
    stats = {(server.service, server.name): server for server in current if member_of(server.name) == name}
    entry = report.table.entries.get(name)
    services = _services(report, entry, asked)
    servers = _expected_servers(report, services, name)
    reasons = {_label(key): why_unhealthy(report, each, key[1], stats.get(key)) for key, each in servers.items()}
    unhealthy = _unknown_member(entry) or _joined(reasons | ({} if asked else _refused_sites(report, entry)))
    ages = (check_age_s(report, servers[key], stats[key], options.get(key, ())) for key in servers if key in stats)
    sessions = sum(server.sessions for worker in workers for server in worker.servers)
    wanted = wanted_servers(report, server_names(report, name), asked)
    serving = [server for server in current if server.is_open or (server.service, server.name) in wanted]
    in_services = {service for service, _ in wanted} | {server.service for server in serving}
    sticky = () if in_services else _sticky_clients(workers, report.facts)
    return ServerUse(
        serves=any(server.status.startswith(("UP", "no check")) for server in serving),
        sessions=sessions,
        not_idle=", ".join(
            (*_not_idle(report, workers, sessions, name, in_services), *sticky, *_static_twins(report, name, asked))
        ),
        unhealthy=unhealthy,
        not_back=unhealthy or _joined({_label(key): _not_back(report, stats[key]) for key in servers}),
        checked_s=round(max(ages, default=0.0), 3),
        services=len(services),
        slow_start_s=max((_slow_start_s(each, report.facts_of(each)) for each in services), default=0.0),
        check_status=min(filter(None, (_failing_status(report, stat) for stat in stats.values())), default=0),
    )


def _slow_start_s(service: ServiceSettings, facts: BackendFacts) -> float:
    """Return how long a server takes to get its whole share, by rosterd's slow start or by HAProxy's."""
    return max(service.slow_start_s, facts.slowstart_s) if facts.takes_weights else facts.slowstart_s


def _expected_servers(
    report: Report, services: Sequence[ServiceSettings], name: str
) -> Mapping[ServerKey, ServiceSettings]:
    """Return the servers that a member's tags ask for in these services, each with its service."""
    by_name = {each.name: each for each in services}
    keys = wanted_names(report.table.entries.get(name), Ports(report.services))
    return {key: by_name[key[0]] for key in keys if key[0] in by_name}


def _label(key: ServerKey) -> str:
    """Return the service of a server, with the port if it is one of a range."""
    service, name = key
    port = name.partition(":")[2]
    return f"{service} port {port}" if port else service


def with_outgoing(use: ServerUse, containers: Sequence[OutgoingUse]) -> ServerUse:
    """Return the verdicts with what the counts do not show: a container that is only paused, or cannot be read."""
    if paused := [each.outgoing.container for each in containers if not each.outgoing.is_retired]:
        return replace(use, not_idle=describe_pause(paused[0]))
    unread = [each.outgoing.container for each in containers if each.workers is None]
    if use.not_idle or not unread:
        return use
    reason = f"cannot count the requests in the retired container {unread[0]}, until that ends or you stop it"
    return replace(use, not_idle=reason, uncounted=True)


def _failing_status(report: Report, stat: ServerStat) -> int:
    if FAILURES_BY_NAME.get(stat.check_status.removeprefix("* ")) is not CheckFailure.STATUS:
        return 0
    last_read = report.check_details.statuses.get((stat.service, stat.name))  # HAProxy shows 0 while a check runs
    return int(stat.check_code or 0) or int(last_read or 0)


def _joined(reasons: Mapping[str, str]) -> str:
    """Join the reasons by their labels. A query's response is short, so only the first port of a range is named."""
    by_service: dict[str, str] = {}
    for label, reason in reasons.items():
        if reason:
            by_service.setdefault(label.partition(" ")[0], f"{label}: {reason}")
    return "; ".join(by_service.values())


def _not_idle(
    report: Report, workers: Sequence[WorkerUse], sessions: int, name: str, services: Collection[str]
) -> Iterator[str]:
    if sessions:
        yield f"{sessions} in progress"
    if services:
        is_kept = any(name in members_of(report.decided.holds.get(service, ())) for service in services)
        yield f"still serves it in {', '.join(sorted(services))}{', as no other server is up' if is_kept else ''}"
    if unassigned := sum(worker.unassigned for worker in workers):
        yield f"an old worker has {unassigned} open client connections that can still reach it"


def _static_twins(report: Report, name: str, asked: Sequence[str]) -> Iterator[str]:
    """Yield a reason for each static server that sends requests to the member's endpoint, as its old line does."""
    for service, endpoints in report.view.serving_static.items() if report.view else ():
        if asked and service not in asked:
            continue
        own = {server.endpoint for server in report.decided.servers_of(service, name)}
        for static, endpoint in endpoints.items():
            if endpoint in own:
                yield f"the static server {service}/{static} has the same address and port: delete its line"


def _sticky_clients(workers: Sequence[WorkerUse], facts: Mapping[str, BackendFacts]) -> Collection[str]:
    """Return a reason for each service in which sticky clients may still use the server that is out."""
    reasons: dict[str, str] = {}
    for worker in workers:
        for server in worker.servers:
            service = server.service
            if not (remedy := _sticky_remedy(facts.get(service), server)):
                continue
            if server.is_addressed and server.unused_s < STICKY_QUIET_S:
                reasons[service] = f"sticky clients of {service} have used it in the last {STICKY_QUIET_S} s: {remedy}"
            elif worker.reloaded_s < STICKY_QUIET_S and server.is_draining:
                reasons.setdefault(service, f"watching for sticky clients of {service} after a reload")
    return reasons.values()


def _sticky_remedy(facts: BackendFacts | None, server: ServerStat) -> str:
    """Return what moves the sticky clients of a server that is out; empty if none can reach it."""
    if facts is None or server.is_open:
        return ""
    if facts.ignores_down:
        return f"with `{facts.ignores_down}`, not even maintenance moves them"
    return _STICKY_REMEDIES.get(facts.persistence, "") if server.is_draining else ""


def _services(report: Report, entry: Entry | None, asked: Sequence[str]) -> Sequence[ServiceSettings]:
    if entry is None or not isinstance(member := entry.subject, Member):
        return ()
    out = {service for service, tags in member.service_tags.items() if tags.state is not AdminState.READY}
    meant = (each for each in report.services if (each.name in asked if asked else each.name not in out))
    return [each for each in meant if each.matches(member.tags)]


def _refused_sites(report: Report, entry: Entry | None) -> dict[str, str]:
    """Return the sites of a member with several that have no service, so that a deploy does not succeed in part."""
    if entry is None or not isinstance(entry.subject, Member) or not (further := further_sites(entry.subject.tags)):
        return {}
    table = report.service_table
    own = {service_of(entry.subject.tags, site) for site in ("", *further)}
    made = {each.name for each in table.services if each.source == "declared" and each.declared_as in own}
    errors = (each for each in table.errors if made and entry.name in each.members)
    return {each.service: each.text for each in errors if each.service not in made}


def _unknown_member(entry: Entry | None) -> str:
    if entry is None or entry.subject is None:
        return "does not know the node yet"
    if isinstance(entry.subject, Quarantined):
        return f"quarantined: {entry.subject.reason}"
    return "" if entry.status is Status.ALIVE else f"the member is {entry.status.value}"


def why_unhealthy(report: Report, service: ServiceSettings, name: str, stat: ServerStat | None) -> str:
    """Return why a member's server has not passed its last health check; empty if it has."""
    if stat is None or name not in report.decided.lines.get(service.name, {}):
        for error in report.service_table.errors:
            if error.bars and error.service == service.name and member_of(name) in error.members:
                return error.text
        stages = stages_of(report, report.table.entries[member_of(name)])
        return next((each.text for each in stages if each.service == service.name and not each.holds), "not added yet")
    if stat.status.startswith("MAINT"):
        member = report.table.entries[member_of(name)].subject
        is_drained = (
            isinstance(member, Member) and member.tags_for(service.name, service.declared_as).state is AdminState.DRAIN
        )
        # With cookies a drain is maintenance, in which no check runs; the server awaits one when the drain ends.
        return "" if is_drained and service.sticky == "cookie" else "in maintenance"
    running = _running(report, service.name, name)
    if running is None or running.check_off:
        return "its health check is not running"
    result = stat.check_status.removeprefix("* ")
    if result in FAILURES_BY_NAME:
        known = (
            {(service.name, name): stat.check_code} if stat.check_code not in ("", "0") else None
        )  # 0: one is running
        details = replace(report.check_details, statuses=known or report.check_details.statuses)
        failed = replace(running, check_failure=FAILURES_BY_NAME[result])
        return details.why_down(service.name, failed, report.application_port(running))
    # "UP 1/3" is a server that has just failed a check, or has left maintenance with the result from before it.
    # A server without a result has no check of its own: it tracks another server, or the template gives it none.
    is_up = stat.status in ("UP", "DRAIN", "no check") and (not result or result in PASSED_NAMES)
    return "" if is_up else f"not up yet: {_why_not_up(stat.status, result)}"


def _why_not_up(status: str, check_result: str) -> str:
    if "agent" in status:
        return "its agent check keeps it out"
    if check_result == "L7OKC":  # by `http-check disable-on-404`
        return "its response to the health check asks for no requests"
    if check_result in PASSED_NAMES:
        return "more health checks have to pass"
    return "its health check has no result"


def check_age_s(report: Report, service: ServiceSettings, stat: ServerStat, options: Options) -> float:
    """Return how long ago the last finished check began, at most.

    HAProxy does not report when that was. But it starts the next check one interval after the end of the last, and
    marks a running one with `*`, which lasts at most an interval to connect and the timeout for the response.
    """
    interval_s = seconds_of(value_of("inter", options)) or report.check_interval_s(service)
    timeout_s = report.facts_of(service).check.timeout_s or 0.0
    running_s = interval_s + timeout_s if stat.check_status.startswith("*") else 0.0
    return stat.check_duration_s + MAX_SPREAD * interval_s + running_s


def _not_back(report: Report, stat: ServerStat) -> str:
    server = report.decided.lines[stat.service][stat.name]
    member = report.table.entries[member_of(stat.name)].subject
    if isinstance(member, Member) and is_unhealthy(member.tags):
        return "Docker's HEALTHCHECK calls it unhealthy"
    if isinstance(member, Member) and (state := member.tags_for(stat.service).state) is not AdminState.READY:
        return f"its state is {state.value}"
    if server.is_by_hand:
        return f"{server.state.value} was set on HAProxy"
    if server.state is not AdminState.READY:  # the member table has the new tag before the next decision does
        return f"{server.state.value} is not lifted yet"
    if server.weight == 0:  # by its tag or the settings, so there is no traffic to wait for
        return ""
    running = _running(report, stat.service, stat.name)
    return _reduced(report, stat) or ("" if running and running.serves else "not in the traffic yet")


def _running(report: Report, service: str, name: str) -> RunningServer | None:
    return report.running.backends.get(service, {}).get(name) if report.running else None


def _reduced(report: Report, stat: ServerStat) -> str:
    """Return why a healthy server has less than its share of the traffic for the time being."""
    weights = report.weights.get(stat.service)
    if weights and stat.name in weights.ejected:
        return "ejected for its errors"
    is_ramping = weights is not None and stat.name in weights.ramp.parts
    return "slow start is not over" if is_ramping or stat.is_throttled else ""
