"""Why a node gets traffic or does not: the stages from gossip to health check."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from string import punctuation
from urllib.parse import quote, urlsplit

from rosterd.api import schema
from rosterd.errors import SettingsError
from rosterd.hold_reasons import REASONS
from rosterd.members.flap_damping import DampedMembers
from rosterd.model import AdminState, Entry, Member, Quarantined, RunningServer, Server, Status
from rosterd.policy import Decision, decide
from rosterd.policy.candidates import Ports
from rosterd.reconcile.report import Report, min_serving
from rosterd.settings import ServiceSettings, with_assignment
from rosterd.settings.routes import DEFAULT, matching_routes
from rosterd.settings.schema import effective_check
from rosterd.settings.values import as_clients_send
from rosterd.weights.effective import Weights

# The stages between a node and its traffic, from gossip to HAProxy's health check, in the order of the data flow.
#
# Pure. Each stage names the value that it looked at and, where a setting decided, that setting.

START = "start its Serf agent, or have the agent join the cluster; for a labelled container, read the registrar's log"


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """One stage: whether it lets the node through, the value that it looked at, and what helps if it does not."""

    name: str
    holds: bool
    text: str
    remedy: str = ""
    setting: str = ""
    service: str = ""


def stage_of_unknown(report: Report) -> Stage:
    """Return the only stage of a node that no member is."""
    known = len(report.table.entries)
    return _fails("gossip", f"none of the {known} known members has this name", remedy=START)


def stages_of(report: Report, entry: Entry) -> Iterator[Stage]:
    """Yield the stages of a known member, up to the first one after which nothing more can be said."""
    is_alive, age_s = entry.status is Status.ALIVE, round(report.now - entry.since)
    text = f"{entry.status.value} for {age_s} s"
    yield _holds("gossip", text) if is_alive else _fails("gossip", text, remedy=START)
    if isinstance(entry.subject, Quarantined):
        still = ", so that its earlier tags still hold" if entry.name in serving_in(report) else ""
        yield _fails("tags", f"{entry.subject.reason}{still}", remedy="correct it on the node, with `serf tags -set`")
        return
    if entry.subject is None:
        yield _fails("tags", "HAProxy served it before rosterd started, and the agent has not named it yet")
        return
    yield _holds("tags", " ".join(f"{tag}={value}" for tag, value in sorted(entry.subject.tags.items())))
    services = [service for service in report.services if service.matches(entry.subject.tags)]
    if not services:
        yield _no_service(report.services, entry.subject)
    elif report.decision is None:
        yield _fails("decision", "nothing has been decided yet")
    else:
        for service in services:
            yield _holds("service", f"matches {service.name}", setting="services.match", service=service.name)
            yield from _of_service(report, report.decision, service, entry.name)


def serving_in(report: Report, service: str = "") -> frozenset[str]:
    """Return the servers to which HAProxy sends requests, of one service or of all."""
    running = report.running.backends if report.running else {}
    return frozenset(
        name
        for backend, servers in running.items()
        if service in {"", backend}
        for name, server in servers.items()
        if server.serves
    )


def _holds(name: str, text: str, *, setting: str = "", service: str = "") -> Stage:
    return Stage(name=name, holds=True, text=text, setting=setting, service=service)


def _fails(name: str, text: str, *, remedy: str = "", setting: str = "", service: str = "") -> Stage:
    return Stage(name=name, holds=False, text=text, remedy=remedy, setting=setting, service=service)


def _no_service(services: Sequence[ServiceSettings], member: Member) -> Stage:
    wishes = (
        f"{service.name} wants " + " ".join(f"{tag}={value}" for tag, value in service.match.items())
        for service in services
    )
    tags = sorted({tag for service in services for tag in service.match})
    found = " ".join(f"{tag}={member.tags[tag]}" if tag in member.tags else f"no {tag}" for tag in tags)
    return _fails(
        "service",
        f"no service matches its tags: {'; '.join(wishes)}; it has {found}",
        remedy="correct the tag on the node, or services.match",
        setting="services.match",
    )


def _of_service(report: Report, decision: Decision, service: ServiceSettings, name: str) -> Iterator[Stage]:
    """Yield the stages of a member in one service that it matches."""
    servers = next((each.servers for each in decision.backends if each.service == service.name), ())
    server = next((each for each in servers if each.name == name), None)
    if server is None:
        yield _left_out(report, decision, service, name)
        return
    if held := next((hold for hold in decision.held if (hold.service, hold.name) == (service.name, name)), None):
        yield _holds("hold", f"kept: {REASONS[held.why]}", setting="policy.hold_s", service=service.name)
    member = report.table.entries[name].subject
    yield from _port(report, service, member)
    yield _state(service.name, server, member)
    if (weights := report.weights.get(service.name)) is not None:
        yield from _zone(weights, service, server)
        yield from _slow_start(weights, service, server)
        yield from _errors(weights, service, server)
    yield from _in_haproxy(report, service.name, server)


def _left_out(report: Report, decision: Decision, service: ServiceSettings, name: str) -> Stage:
    """Return the rule by which a member that matches a service has no server there."""
    key = service.name, name
    # The last rule removed the server: an earlier one may have let it keep its line.
    if found := next((each for each in reversed(decision.exclusions) if (each.service, each.name) == key), None):
        kind, left_s = found.kind, max(0.0, found.until - report.now)
        text = found.reason if math.isinf(left_s) else f"{found.reason}, for another {left_s:.0f} s"
        return _fails(kind.stage, text, remedy=kind.remedy, setting=kind.setting, service=service.name)
    entry = report.table.entries[name]
    if entry.status in (Status.FAILED, Status.UNSEEN):
        text = f"no longer kept: {entry.status.value} for {round(report.now - entry.since)} s"
        return _fails("hold", text, setting="policy.hold_s", service=key[0])
    return _fails("decision", "it has left the service, or comes with the next decision", service=key[0])


def _port(report: Report, service: ServiceSettings, member: Member | Quarantined | None) -> Iterator[Stage]:
    """Yield why the tag `port` of a member does not count in a service, if it does not."""
    if not isinstance(member, Member) or member.port is None:
        return
    ports = Ports(report.services)
    if (owner := ports.owner_of_plain(member, service)) is not None:
        text = (
            f"{ports.port_of(member, service)}: the tag port is for {owner.name}, port.{service.name} for this service"
        )
        yield _holds("port", text, setting="services.port", service=service.name)


def _state(service: str, server: Server, member: Member | Quarantined | None) -> Stage:
    """Return whether the member's tags or an operator have taken the server out."""
    is_whole_node = not isinstance(member, Member) or member.state is server.state
    if server.is_by_hand:
        remedy = f"`set server {service}/{server.name} state ready` there"
        return _fails("state", f"{server.state.value} was set on HAProxy", remedy=remedy, service=service)
    if server.state is not AdminState.READY:
        tag, name = ("state", server.name) if is_whole_node else (f"state.{service}", f"{server.name}/{service}")
        text = f"its tag {tag} is {server.state.value}"
        return _fails("state", text, remedy=f"`rosterd ready {name}`", service=service)
    if server.weight == 0:
        remedy = "set the tag `weight`, or services.weight"
        return _fails("weight", "its weight is 0", remedy=remedy, setting="services.weight", service=service)
    return _holds("state", f"ready, weight {server.weight}", service=service)


def _zone(weights: Weights, service: ServiceSettings, server: Server) -> Iterator[Stage]:
    """Yield how much of the traffic a server gets by its zone, if that counts."""
    if (zone := weights.zone) is None:
        return
    name = server.tags.get(service.prefer or "", "")
    own = name or "none"
    if name == zone.name:
        text = f"{own}, as this balancer's"
    elif zone.shares.get(name):
        text = f"{own}: it helps {zone.name}, of which {zone.serving_ratio:.0%} serves"
    else:
        nearer = takewhile(lambda zones: name not in zones, zone.priorities)
        before = ", ".join([zone.name, *(each or "none" for zones in nearer for each in zones)])
        text = f"{own}: it gets few requests while enough of {before} serves"
    yield _holds("zone", text, setting="services.prefer", service=service.name)


def _slow_start(weights: Weights, service: ServiceSettings, server: Server) -> Iterator[Stage]:
    """Yield which part of its weight a server has, if it is not all."""
    if part := weights.ramp.parts.get(server.name):
        text = f"it has {part:.0%} of its weight, and all of it after {service.slow_start_s:g} s in traffic"
        yield _holds("start", text, setting="services.slow_start_s", service=service.name)


def _errors(weights: Weights, service: ServiceSettings, server: Server) -> Iterator[Stage]:
    """Yield that a server is out for its errors."""
    if ejection := weights.ejected.get(server.name):
        text = f"{ejection.error_ratio:.0%} of its responses were errors: it is out for {ejection.lasts_s:g} s"
        remedy = "look into the log of its application"
        yield _fails("errors", text, remedy=remedy, setting="services.error_limit", service=service.name)


def _in_haproxy(report: Report, service: str, server: Server) -> Iterator[Stage]:
    """Yield whether HAProxy has the server, and what its health check says."""
    if report.running is None:
        remedy = "start HAProxy, or look why it does not answer at proxy.runtime_socket"
        yield _fails("haproxy", report.proxy_error or "HAProxy was not seen yet", remedy=remedy, service=service)
        return
    seen = report.running.backends.get(service, {}).get(server.name)
    if seen is None:
        why = report.action_error or "it is about to be added"
        yield _fails("haproxy", f"HAProxy does not have it: {why}", service=service)
        return
    yield _holds("haproxy", f"runs it at {server.address} port {server.port}", service=service)
    if service in report.weights and server.name in report.weights[service].panic_mode.ignored:
        text = "ignored, since too few servers pass theirs"
        yield _holds("check", text, setting="services.panic_ratio", service=service)
    else:
        yield _check(report, service, seen)


def _check_by_settings(report: Report, name: str, seen: RunningServer) -> str:
    """Return what else is needed to repeat an HTTP check."""
    service = next((each for each in report.services if each.name == name and each.mode == "http"), None)
    if service is None:
        return ""
    check = effective_check(service, 0.0)
    host = f"Host {check.host}" if check.host else "no Host header"
    return f"by the settings it goes to port {check.port or seen.port} with {host}, and {check.status} pass; "


def _check(report: Report, service: str, seen: RunningServer) -> Stage:
    if not seen.checked:
        return _fails("check", "its first health check has not ended", setting="services.check", service=service)
    if not seen.up:
        remedy = f"{_check_by_settings(report, service, seen)}if the server is healthy, change services.check"
        return _fails("check", report.why_down(service, seen), remedy=remedy, setting="services.check", service=service)
    return _holds("check", "passes", setting="services.check", service=service)


# What would be decided with another value of a setting.
#
# Pure, as deciding is: the report has all that the last decision was made from.


def with_setting(report: Report, assignment: str) -> Report:
    """Return the report with the decision by one other value, given as `policy.hold_s=10`.

    Raises:
        SettingsError: the setting does not exist, has no such value, or decides nothing about members.
    """
    limits, services = with_assignment(report.limits, report.services, assignment)
    if report.view is None:
        raise SettingsError(("nothing has been decided yet, so there is nothing to decide again",))
    damped = DampedMembers(report.table)
    view = replace(
        report.view,
        damped_until=damped.until(report.penalties, limits, report.now),
        strictly_damped_until=damped.strictly_until(report.penalties, limits, report.now),
    )
    decision = decide(report.table, services, view, limits, report.now)
    return replace(report, limits=limits, services=services, decision=decision)


# Why a node, or the members of a service, get traffic or do not.
#
# Pure. The reason is the first stage that does not hold.

MAX_MEMBERS = 300
"""Maximum number of members in the explanation of a service."""


def explanation(report: Report, name: str, what_if: str = "") -> schema.Explanation:
    """Return why the node with this Serf name, or this tag `node`, or a whole service, gets traffic or does not.

    `what_if` is another value for a setting, such as `policy.hold_s=10`: then the answer is what would be decided.

    Raises:
        SettingsError: that is no such setting or value.
    """
    if what_if:
        report = with_setting(report, what_if)
    entry = _entry(report, name)
    if entry is None and any(service.name == name for service in report.services):
        return _of_whole_service(report, name, what_if)
    if entry is None and re.match(r"(?i)https?://|[\w.:-]*/", name):
        return _of_url(report, name, what_if)
    stages = list(stages_of(report, entry)) if entry else [stage_of_unknown(report)]
    gets_traffic = entry is not None and entry.name in (_would_serve(report) if what_if else serving_in(report))
    return {
        "node": name,
        "what_if": what_if,
        "name": entry.name if entry else None,
        "reaches": [],
        "gets_traffic": gets_traffic,
        "reason": "" if gets_traffic and all(stage.holds for stage in stages) else _reason(stages),
        "stages": [_shown(stage) for stage in stages],
    }


def _of_url(report: Report, url: str, what_if: str) -> schema.Explanation:
    stages = list(_stages_of_url(report, url, _would_serve if what_if else serving_in))
    reaches = [stage.service for stage in stages if stage.name == "servers" and stage.holds]
    return {
        "node": url,
        "what_if": what_if,
        "name": None,
        "reaches": reaches,
        "gets_traffic": bool(reaches),
        "reason": "" if all(stage.holds for stage in stages) else _reason(stages),
        "stages": [_shown(stage) for stage in stages],
    }


def _stages_of_url(report: Report, url: str, serving: Callable[[Report, str], frozenset[str]]) -> Iterator[Stage]:
    """Yield the route of a URL, the path that servers get, the canary's share, and the servers that are left."""
    try:
        parts = urlsplit(url if re.match(r"(?i)https?://", url) else f"//{url}")
        host, path = as_clients_send(parts.hostname or ""), quote(parts.path, safe=punctuation) or "/"
    except ValueError as error:
        yield _fails("route", f"it is no URL ({error})", remedy="write one such as https://www.example.org/api")
        return
    if not (found := matching_routes(report.services, host, path)):
        yield _fails("route", "no route matches, so HAProxy responds with 404", remedy="add one to `hosts` or `paths`")
        return
    (route, service), name = found[0], found[0][1].name
    beaten = "; ".join(f"{other} ({owner.name})" for other, owner in found[1:] if other != DEFAULT)
    text = f"{route} matches" + (f", and is more specific than {beaten}" if beaten else "")
    if route == DEFAULT:
        yield _holds("route", "no route matches, and this is the default service", service=name)
    else:
        yield _holds("route", text, setting="services.paths" if route.path else "services.hosts", service=name)
    if route.path and service.strip_path:
        text = f"servers get {path.removeprefix(route.path) or '/'}, with X-Forwarded-Prefix: {route.path}"
        yield _holds("path", text, setting="services.strip_path", service=name)
    shares = {name: 100.0}
    for canary in (each for each in report.services if each.canary_of == name):
        is_up = bool(serving(report, canary.name))
        share = (canary.canary_percent or 0) if is_up else 0
        shares = {name: 100 - share, canary.name: share}
        text = f"gets {share:g} % of the requests" if is_up else f"has no healthy server, so {name} gets all requests"
        yield _holds("canary", text, setting="services.canary_percent", service=canary.name)
    for each in (each for each, share in shares.items() if share):
        if number := len(serving(report, each)):
            yield _holds("servers", f"{number} serving", service=each)
        else:
            yield _fails("servers", f"no server of {each} is serving", remedy=f"rosterd explain {each}", service=each)


def _of_whole_service(report: Report, service: str, what_if: str) -> schema.Explanation:
    """Return why the members of a service serve or do not: each is a stage, those that do not serve first."""
    matched = next(each for each in report.services if each.name == service)
    entries = [
        entry
        for entry in report.table.entries.values()
        if entry.status is not Status.LEFT and isinstance(entry.subject, Member) and matched.matches(entry.subject.tags)
    ]
    names = _would_serve(report, service) if what_if else serving_in(report, service)
    serving = sum(entry.name in names for entry in entries)
    is_enough = serving >= max(1, min_serving(matched))
    shown = sorted(entries, key=lambda entry: (entry.name in names, entry.name))[:MAX_MEMBERS]
    stages = [
        Stage(
            name=entry.node,
            holds=entry.name in names,
            text="gets traffic" if entry.name in names else _reason_in(service, stages_of(report, entry)),
            service=service,
        )
        for entry in shown
    ]
    return {
        "node": service,
        "what_if": what_if,
        "name": None,
        "reaches": [],
        "gets_traffic": is_enough,
        "reason": "" if is_enough else f"{serving} of its {len(entries)} members get traffic",
        "stages": [_shown(stage) for stage in stages],
    }


def _shown(stage: Stage) -> schema.Stage:
    return {
        "stage": stage.name,
        "service": stage.service,
        "holds": stage.holds,
        "text": stage.text,
        "setting": stage.setting,
        "remedy": stage.remedy,
    }


def _entry(report: Report, name: str) -> Entry | None:
    """Return the member; if several have the name, one that is alive, and of these the newest."""
    entries = report.table.entries.values()
    named = [entry for entry in entries if name in (entry.name, entry.node)]
    return max(named, key=lambda entry: (entry.status is Status.ALIVE, entry.since), default=None)


def _would_serve(report: Report, service: str = "") -> frozenset[str]:
    """Return the servers to which HAProxy would send requests once it runs what is decided; a new one may be up."""
    running = report.running.backends if report.running else {}
    return frozenset(
        server.name
        for backend in report.decided.backends
        if service in {"", backend.service}
        for server in backend.servers
        if server.state is AdminState.READY
        and server.weight > 0
        and ((seen := running.get(backend.service, {}).get(server.name)) is None or seen.up)
    )


def _reason_in(service: str, stages: Iterable[Stage]) -> str:
    """Return the reason by the stages of one service, and those before the services."""
    return _reason([stage for stage in stages if stage.service in {"", service}])


def _reason(stages: Sequence[Stage]) -> str:
    """Return the first stage that does not hold, as one sentence with its remedy."""
    first = next((stage for stage in stages if not stage.holds), None)
    if first is None:
        return "HAProxy is about to send it requests"
    return f"{first.text}: {first.remedy}" if first.remedy else first.text
