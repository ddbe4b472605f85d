"""`rosterd explain`: why a node gets traffic or does not.

A node passes through stages in the order of the data flow, from gossip to HAProxy's health check. Each stage shows the
value that it saw and the setting that decided. The first stage that fails is the reason.
"""

import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, takewhile, zip_longest
from string import punctuation
from urllib.parse import quote, urlsplit

from rosterd.api import schema, server_remedies
from rosterd.api.acme import acme_stages, is_redirected
from rosterd.api.announced_address import doubt_about, had_failed_before_start, was_never_reached, with_cause
from rosterd.api.entry_words import entry_text, how_to_end_entry
from rosterd.api.explain_rules import maintenance, missing_auth_server, redirect_of, verdicts
from rosterd.api.manual_notes import notes_answer
from rosterd.api.node_entries import entries_answer
from rosterd.api.problems.gossip_words import RESTORE_TAGS, restore_gossip
from rosterd.api.problems.manual_notes import how_to_end, joint_notes, note_text
from rosterd.api.silent_nodes import silent_answer, still_serves
from rosterd.api.tracked_ranges import with_range_as_cause
from rosterd.api.wording import limit_connections
from rosterd.errors import SettingsError
from rosterd.hold_reasons import REASONS
from rosterd.members.flap_damping import DampedMembers
from rosterd.members.hosts import matches_name
from rosterd.members.node_entries import OUT_BY_ENTRY
from rosterd.model import (
    Address,
    AdminState,
    Entry,
    Member,
    Quarantined,
    RunningServer,
    Server,
    Status,
    member_of,
    members_of,
)
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.running import CheckFailure
from rosterd.policy import Decision, Held, decide
from rosterd.policy.candidates import Ports
from rosterd.report import Report, min_serving
from rosterd.services.canaries import stand_ins
from rosterd.services.declared.blocks import MATCH_REMEDY, DeclaredService, mismatch
from rosterd.services.declared.claims import pending_options
from rosterd.services.routes import DEFAULT, Route, Router
from rosterd.services.unused_tags import UnusedTag
from rosterd.settings import ServiceSettings, with_assignment
from rosterd.values import as_clients_send
from rosterd.weights.effective import Weights
from rosterd_node.shared import advice
from rosterd_node.shared.declaration import declares

_DECLARE = "give it the tag hosts or paths"

_OTHER_SETTINGS = {
    CheckFailure.TLS: "services.server_tls or ",
    CheckFailure.TLS_TIMEOUT: "services.server_tls or ",
    CheckFailure.RESPONSE: "services.protocol, services.server_tls or ",
    CheckFailure.NO_SOCKET: "services.protocol, services.server_tls or ",
}
"""The settings besides `services.check` that cause a failure if they do not fit the server."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """One stage: whether the node passes it (`holds`), the value that it saw, and the remedy if it fails."""

    name: str
    holds: bool
    text: str
    remedy: str = ""
    setting: str = ""
    service: str = ""


def stage_of_unknown(report: Report, name: str) -> Stage:
    """Return the only stage of a name that no member has."""
    if missing := next((each for each in report.missing_nodes if each.node == name.rpartition("@")[2]), None):
        state = "answers but does not join" if missing.refuses else "failed without leaving, and is still missing"
        text = f"{missing.node} at {missing.address} {state}"
        return _fails("gossip", text, remedy=server_remedies.when_missing(missing))
    known = len(report.table.entries)
    remedy = server_remedies.when_unknown(report.table)
    if sites := [service.name for service in report.services if service.name.endswith(f"-{name}")]:
        commands = " or ".join(f"`{advice.rosterd('explain', site)}`" for site in sites[:3])
        remedy = f"if you mean a Compose service, run {commands}; otherwise {remedy}"
    return _fails("gossip", f"none of the {known} known members has this name", remedy=remedy)


def stages_of(report: Report, entry: Entry, only: str = "") -> Iterator[Stage]:
    """Yield the stages of a known member, or of `only` one server of its range, as far as they can be evaluated."""
    is_alive = entry.status is Status.ALIVE
    age_s = round(report.now - entry.since)
    text = f"{entry.status.value} for {'more than ' if had_failed_before_start(report, entry) else ''}{age_s} s"
    yield _passes("gossip", text) if is_alive else _fails("gossip", text, remedy=_remedy_for_gossip(report, entry))
    if isinstance(entry.subject, Quarantined):
        still = " (it still serves with its last valid tags)" if entry.name in _members_serving(report) else ""
        yield _fails("tags", f"{entry.subject.reason}{still}", remedy=server_remedies.when_quarantined(entry))
        return
    if entry.subject is None:
        yield _fails("tags", "unknown: HAProxy had this server when rosterd started, and Serf has not listed it yet")
        return
    tags = sorted(each for each in entry.subject.tags.items() if each[0] != OUT_BY_ENTRY)
    yield _passes("tags", " ".join(f"{tag}={value}" for tag, value in tags))
    for row in entries_answer(report, entry.record) if entry.record else ():
        yield _passes("tags", f"{entry_text(row)}; {how_to_end_entry(row)}")
    services = [service for service in report.services if service.matches(entry.subject.tags)]
    errors = [each for each in report.service_table.errors if entry.name in each.members]
    unused = report.unused_tags.get(entry.name, ())
    of_protections = {each.reason for each in unused if each.bars}
    for error in errors:
        if error.reason in of_protections:
            yield _fails("tags", error.reason, remedy=error.remedy, service=error.service)
        else:
            yield _fails("declaration", error.reason, remedy=error.remedy, setting=error.setting)
    for _, options in () if errors else pending_options(report.claims or {}, entry.subject.tags):
        keys = " ".join(f"{key}={value}" for key, value in options) or "the keys of its block"
        yield _passes("declaration", f"it declares {keys}, which applies when the members with other tags have gone")
    if not services:
        yield from () if errors else [_no_service(report, entry.subject)]
    elif report.decision is None:
        yield _fails("decision", "rosterd is still starting")
    else:
        ports = Ports(report.services)
        for service in services:
            yield _passes(
                "service", f"matches {service.name}{_origin(service)}", setting="services.match", service=service.name
            )
            servers = [each for each in ports.servers_of(entry.subject, service).items() if only in ("", each[0])]
            yield from _merged(
                {port: list(_service_stages(report, report.decision, service, name)) for name, port in servers}
            )
    # Last, so that a warning is never given as the reason of an outage.
    yield from (_fails("tags", each.reason, remedy=each.remedy) for each in unused if not each.bars)
    yield from _stray_states(report, entry.subject)


def _merged(by_port: Mapping[int, Sequence[Stage]]) -> Iterator[Stage]:
    """Yield the stages of a member's servers in one service: once if all have it, and else with the port."""
    if len(by_port) == 1:
        yield from chain.from_iterable(by_port.values())
        return
    ports_with: dict[Stage, list[int]] = {}
    for stages in zip_longest(*by_port.values()):
        for port, stage in zip(by_port, stages, strict=True):
            if stage is not None:
                ports_with.setdefault(stage, []).append(port)
    for stage, ports in ports_with.items():
        label = f"port {ports[0]}" if len(ports) == 1 else f"ports {', '.join(map(str, ports))}"
        needs_label = len(ports) < len(by_port) and label not in stage.text
        yield replace(stage, text=f"{label}: {stage.text}") if needs_label else stage


def _stray_states(report: Report, member: Member) -> Iterator[Stage]:
    for tag in member.stray_states({each.name for each in report.services}):
        name = tag.removeprefix("state.").partition("=")[0]
        ready = advice.rosterd("ready", f"{member.node}/{name}")
        remedy = f"if the service was renamed, drain the new one; `{ready}` removes the tag"
        yield _fails("tags", f"{tag} has no effect, since there is no service {name}", remedy=remedy)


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


def _members_serving(report: Report, service: str = "", *, would: bool = False) -> frozenset[str]:
    """Return the members of which a server gets requests, or `would` once HAProxy runs what is decided."""
    servers = _would_serve(report, service) if would else serving_in(report, service)
    return servers | members_of(servers.difference(name for _, name in report.template_servers))


def _passes(name: str, text: str, *, setting: str = "", service: str = "") -> Stage:
    return Stage(name=name, holds=True, text=text, setting=setting, service=service)


def _fails(name: str, text: str, *, remedy: str = "", setting: str = "", service: str = "") -> Stage:
    return Stage(name=name, holds=False, text=text, remedy=remedy, setting=setting, service=service)


def _remedy_for_gossip(report: Report, entry: Entry) -> str:
    if still_serves(report, entry) and (silent := silent_answer(report, [entry])):
        return f"it still serves: {restore_gossip(silent)}"
    remedy = server_remedies.when_gone(entry)
    return doubt_about(entry) + remedy if entry.status is Status.FAILED and was_never_reached(report, entry) else remedy


def _origin(service: ServiceSettings) -> str:
    return ", declared by its members' tags" if service.source == "declared" else ""


def _no_service(report: Report, member: Member) -> Stage:
    for site in report.services:
        if isinstance(site, DeclaredService) and site.match["role"] == member.role:
            of_block = {tag: site.match[tag] for tag in site.block_tags}
            if not of_block.items() <= member.tags.items():
                text = f"the [[declared]] block of {site.name} {mismatch(of_block, member.tags)}"
                return _fails("service", text, remedy=MATCH_REMEDY, setting="declared.match")
    if not member.tags:
        return _fails("service", "it has no tags, so no service matches it", remedy=RESTORE_TAGS)
    if declares(member.tags) and report.claims is None:
        remedy = 'add a [[declared]] block with the names that members may claim, such as hosts = ["*"]'
        return _fails("service", "it declares a service, and the settings allow none", remedy=remedy)
    if not (services := report.service_table.sources[0].services if report.claims is not None else report.services):
        return _fails("service", "it declares no service, and no other member does for its role", remedy=_DECLARE)
    required = (
        f"{service.name} requires " + " ".join(f"{tag}={value}" for tag, value in service.match.items())
        for service in services
    )
    tags = sorted({tag for service in services for tag in service.match})
    found = " ".join(f"{tag}={member.tags[tag]}" if tag in member.tags else f"no {tag}" for tag in tags)
    return _fails(
        "service",
        f"no service matches its tags: {'; '.join(required)}; it has {found}",
        remedy="correct the node's tags or services.match" + ("" if report.claims is None else f", or {_DECLARE}"),
        setting="services.match",
    )


def _service_stages(report: Report, decision: Decision, service: ServiceSettings, name: str) -> Iterator[Stage]:
    """Yield the stages of one of the servers that a member asks for."""
    servers = next((each.servers for each in decision.backends if each.service == service.name), ())
    server = next((each for each in servers if each.name == name), None)
    if server is None:
        yield _why_no_server(report, decision, service, name)
        return
    if held := next((hold for hold in decision.held if (hold.service, hold.name) == (service.name, name)), None):
        yield _hold(held, is_guarded=bool(decision.guard))
    member = report.table.entries[member_of(name)].subject
    yield from _port(report, service, member)
    yield _with_sticky_clients(_state(service.name, server, member), server, report.facts_of(service))
    if (service.name, name) in report.set_aside:
        text = "on standby during a deploy: the other version gets the requests"
        yield _fails("deploy", text, remedy=f"`{advice.STATUS}` has the deploy's phase", service=service.name)
    if (weights := report.weights.get(service.name)) is not None:
        yield from _zone(weights, service, server)
        yield from _slow_start(weights, service, server)
        yield from _ejection(weights, service, server)
    yield from _in_haproxy(report, service.name, server)


def _hold(held: Held, *, is_guarded: bool) -> Stage:
    if is_guarded and held.why in (Status.FAILED.value, Status.UNSEEN.value):
        forget = advice.rosterd("forget", member_of(held.name))
        text = f"kept by the isolation guard: {REASONS[held.why]}; if it is gone for good, run `{forget}`"
        return _passes("hold", text, service=held.service)
    return _passes("hold", f"kept: {REASONS[held.why]}", setting="policy.hold_s", service=held.service)


def _why_no_server(report: Report, decision: Decision, service: ServiceSettings, name: str) -> Stage:
    """Return why a member that matches the service has no server in it."""
    key = service.name, name
    # The last rule removed the server: an earlier one may have let it keep its line.
    if found := next((each for each in reversed(decision.exclusions) if (each.service, each.name) == key), None):
        found = with_range_as_cause(report, decision, with_cause(report, found))
        kind = found.kind
        left_s = max(0.0, found.until - report.now)
        text = found.reason if math.isinf(left_s) else f"{found.reason}, for another {left_s:.0f} s"
        return _fails(kind.stage, text, remedy=kind.remedy, setting=kind.setting, service=service.name)
    entry = report.table.entries[member_of(name)]
    if entry.status in (Status.FAILED, Status.UNSEEN):
        text = f"hold expired: {entry.status.value} for {round(report.now - entry.since)} s"
        return _fails("hold", text, setting="policy.hold_s", service=key[0])
    return _fails("decision", "it has left the service, or has only just joined it", service=key[0])


def _port(report: Report, service: ServiceSettings, member: Member | Quarantined | None) -> Iterator[Stage]:
    """Yield a note if the member's `port` tag applies to another service."""
    if not isinstance(member, Member) or member.port is None:
        return
    ports = Ports(report.services)
    if (owner := ports.owner_of_plain(member, service)) is not None:
        text = f"the port tag applies to {owner.name}; this service uses port.{service.name}"
        if member.name in (servers := ports.servers_of(member, service)):  # `_merged` names the ports of a range
            text = f"{servers[member.name]}: {text}"
        yield _passes("port", text, setting="services.port", service=service.name)


def _state(service: str, server: Server, member: Member | Quarantined | None) -> Stage:
    """Return whether the member's tags or an operator have taken the server out."""
    if server.is_by_hand:
        remedy = how_to_end(server.name, "the manual state")
        return _fails("state", f"manually set to {server.state.value} in HAProxy", remedy=remedy, service=service)
    if server.state is not AdminState.READY and server_remedies.is_out_for_health(member, service):
        return _fails("state", server_remedies.UNHEALTHY, remedy=server_remedies.UNHEALTHY_REMEDY, service=service)
    if server.state is not AdminState.READY:
        node = member.node if isinstance(member, Member) and member.is_listed else member_of(server.name)
        is_whole_node = not isinstance(member, Member) or member.state is not AdminState.READY
        tag, name = ("state", node) if is_whole_node else (f"state.{service}", f"{node}/{service}")
        tags = member.tags if isinstance(member, Member) else {}
        text = f"tagged {tag}={tags.get(tag, server.state.value)}"  # with cookies, a drain is maintenance in HAProxy
        return _fails("state", text, remedy=f"run `{advice.rosterd('ready', name)}`", service=service)
    if server.weight == 0:
        remedy = "raise its `weight` tag or services.weight"
        return _fails("weight", "its weight is 0", remedy=remedy, setting="services.weight", service=service)
    return _passes("state", f"ready, weight {server.weight}", service=service)


def _with_sticky_clients(stage: Stage, server: Server, facts: BackendFacts) -> Stage:
    """Return the stage of a server that is out, with the line by which some requests still reach it."""
    keyword = facts.ignores_down if server.state is AdminState.MAINT else facts.persistence
    if stage.holds or not keyword:
        return stage
    return replace(stage, text=f"{stage.text}; only its sticky clients still reach it, by `{keyword}`")


def _zone(weights: Weights, service: ServiceSettings, server: Server) -> Iterator[Stage]:
    """Yield the role of the server's zone, if the service prefers one."""
    if (zone := weights.zone) is None:
        return
    name = server.tags.get(service.prefer or "", "")
    own = name or "none"
    if name == zone.name:
        text = f"{own}: the same zone as this balancer"
    elif zone.shares.get(name):
        text = f"{own}: takes spillover from {zone.name}, which is {zone.serving_ratio:.0%} healthy"
    else:
        nearer = takewhile(lambda zones: name not in zones, zone.priorities)
        before = ", ".join([zone.name, *(each or "none" for zones in nearer for each in zones)])
        text = f"{own}: on standby while there is enough healthy capacity in {before}"
    yield _passes("zone", text, setting="services.prefer", service=service.name)


def _slow_start(weights: Weights, service: ServiceSettings, server: Server) -> Iterator[Stage]:
    if part := weights.ramp.parts.get(server.name):
        text = f"slow start: at {part:.0%} of its weight, ramping up over {service.slow_start_s:g} s"
        yield _passes("start", text, setting="services.slow_start_s", service=service.name)


def _ejection(weights: Weights, service: ServiceSettings, server: Server) -> Iterator[Stage]:
    if ejection := weights.ejected.get(server.name):
        text = f"ejected for {ejection.lasts_s:g} s after an error rate of {ejection.error_ratio:.0%}"
        remedy = "check the application's log"
        yield _fails("errors", text, remedy=remedy, setting="services.error_limit", service=service.name)


def _in_haproxy(report: Report, service: str, server: Server) -> Iterator[Stage]:
    if report.running is None:
        remedy = "start HAProxy, or check that it responds on proxy.runtime_socket"
        yield _fails(
            "haproxy", report.proxy_error or "HAProxy has not been reached yet", remedy=remedy, service=service
        )
        return
    seen = report.running.backends.get(service, {}).get(server.name)
    if seen is None:
        why = report.action_error or "it is about to be added"
        yield _fails("haproxy", f"not in HAProxy yet: {why}", service=service)
        return
    yield _passes("haproxy", f"configured at {server.address} port {server.port}", service=service)
    if server.state is AdminState.MAINT and seen.state is AdminState.MAINT:
        yield _passes("check", "paused during maintenance", service=service)
    elif service in report.weights and server.name in report.weights[service].panic_mode.ignored:
        text = "ignored in panic mode: too few servers are healthy"
        yield _passes("check", text, setting="services.panic_ratio", service=service)
    else:
        yield _check(report, service, seen)


def _facts_of(report: Report, name: str) -> BackendFacts:
    return report.facts_of(next(each for each in report.services if each.name == name))


def _check_setting(report: Report, service: str) -> str:
    return "services.check" if _facts_of(report, service).check_follows_settings else ""


def _check_target(report: Report, name: str, seen: RunningServer) -> str:
    """Return port, Host header and expected response, so that the operator can repeat an HTTP check."""
    facts = _facts_of(report, name)
    check = facts.check
    if not check.is_http:
        return ""
    host = f"Host {check.host}" if check.host else "no Host header"
    port = check.port or report.application_port(seen) or seen.port
    if facts.check_follows_settings:
        return f"the settings send the check to port {port} with {host} and expect {check.expects}; "
    return f"the template sends the check to port {port} with {host} and expects {check.expects}; "


def _remedy_for_check(report: Report, service: str, seen: RunningServer) -> str:
    member = report.table.entries[member_of(seen.name)].subject
    if seen.check_failure is CheckFailure.CONNECT_TIMEOUT:
        return server_remedies.when_timed_out(member)
    if seen.check_failure is CheckFailure.REFUSED:
        if report.view and report.view.has_answered(service, seen.name):
            return "it has passed this check before: see whether the application has stopped, and read its log"
        if member_of(seen.name) == seen.name:
            remedy = server_remedies.when_refused(member, service, seen.port)
        else:
            remedy = server_remedies.REFUSED_IN_RANGE
        if remedy and not _facts_of(report, service).check.port:
            return remedy
    if not _facts_of(report, service).check_follows_settings:
        return f"{_check_target(report, service, seen)}if the server is healthy, change the check in the template"
    source = server_remedies.check_source(member) if service in (report.claims or {}) else "services.check"
    others = _OTHER_SETTINGS.get(seen.check_failure, "")
    return f"{_check_target(report, service, seen)}if the server is healthy, change {others}{source}"


def _check(report: Report, service: str, seen: RunningServer) -> Stage:
    if instead := report.check_details.instead_of_check(service, seen.name):
        if seen.up:
            return _passes("check", f"none: {instead}", service=service)
        return _fails("check", report.why_down(service, seen), service=service)
    if not seen.checked:
        target = _check_target(report, service, seen)
        other_check = report.check_details.other_check(service, seen.name)
        remedy = f"if the application never responds to it, {other_check}" if target else ""
        text = "waiting for its first health check"
        return _fails("check", text, remedy=remedy, setting=_check_setting(report, service), service=service)
    if not seen.up:
        return _failed_check(report, service, seen)
    if seen.check_off:
        return _passes("check", "turned off in HAProxy", service=service)
    text = f"still up, but the last one failed: {seen.check_failure}" if seen.check_failure else "passing"
    return _passes("check", text, setting=_check_setting(report, service), service=service)


def _failed_check(report: Report, service: str, seen: RunningServer) -> Stage:
    text = report.why_down(service, seen)
    entry = report.table.entry_of(seen.name)
    if seen.check_off or (seen.rising and (service, seen.name) in report.slow_to_rise):
        return _fails("check", text, service=service)  # the text has the remedy
    if seen.is_drained_by_check:
        remedy = "the check gets 404, and the template has `disable-on-404`; the server returns when the check passes"
        return _fails("check", text, remedy=remedy, service=service)
    if (service, seen.name) in report.overloaded:
        remedy = limit_connections(_facts_of(report, service).maxconn)
        return _fails("check", text, remedy=remedy, setting="services.server_maxconn", service=service)
    remedy = _remedy_for_check(report, service, seen)
    if entry and seen.check_failure.is_unreachable and was_never_reached(report, entry):
        remedy = doubt_about(entry) + remedy
    return _fails("check", text, remedy=remedy, setting=_check_setting(report, service), service=service)


def with_setting(report: Report, assignment: str) -> Report:
    """Return the report as it would be with one setting changed, given as `policy.hold_s=10`.

    Raises `SettingsError` if the setting is unknown, the value is invalid, or the setting does not affect the policy.
    """
    limits, services = with_assignment(report.limits, report.services, assignment)
    if report.view is None:
        raise SettingsError(("rosterd is still starting and has made no decision yet: try again in a moment",))
    damped = DampedMembers(report.table)
    view = replace(
        report.view,
        damped_until=damped.until(report.penalties, limits, report.now),
        strictly_damped_until=damped.strictly_until(report.penalties, limits, report.now),
    )
    decision = decide(report.table, services, view, limits, report.now)
    return replace(report, limits=limits, services=services, decision=decision)


MAX_MEMBERS = 300
"""Maximum number of members in the explanation of a service."""

MAX_LEFT = 5
"""Members that have left, which the explanation of a service without any others shows."""


def explanation(report: Report, name: str, what_if: str = "", client: Address | None = None) -> schema.Explanation:
    """Return why the node with this Serf name, or this tag `node`, or a whole service, gets traffic or does not.

    `what_if` is another value for a setting, such as `policy.hold_s=10`: then the answer is what would be decided.

    Raises:
        SettingsError: that is no such setting or value.
    """
    if what_if:
        report = with_setting(report, what_if)
    containers = _containers_meant(report, name)
    if len(containers) > 1 or (containers and name.startswith("@")):
        return _containers_explanation(report, name, containers, what_if)
    entry = _find_member(report, name)
    if entry is None and any(service.name == name for service in report.services):
        return _service_explanation(report, name, what_if)
    if entry is None and _is_url(report, name):
        return _url_explanation(report, name, what_if, client)
    one_port = name if member_of(name) != name else ""
    stages = list(stages_of(report, entry, one_port)) if entry else [stage_of_unknown(report, name)]
    gets_traffic = entry is not None and (one_port or entry.name) in _members_serving(report, would=bool(what_if))
    if entry is None and (of_static := list(_static_stages(report, name))):
        stages = of_static
        gets_traffic = any(stage.holds for stage in of_static)
    notes = joint_notes(notes_answer(report, entry.name if entry else name))
    stages += (
        _fails("state", note_text(row), remedy=how_to_end(row["server"]), service=row["service"]) for row in notes
    )
    return {
        "node": name,
        "what_if": what_if,
        "name": entry.name if entry else None,
        "reaches": [],
        "gets_traffic": gets_traffic,
        "reason": "" if gets_traffic and all(stage.holds for stage in stages) else _reason(stages),
        "stages": [_as_json(stage) for stage in stages],
    }


def _static_stages(report: Report, name: str) -> Iterator[Stage]:
    """Yield a stage for each service or other backend that has a static server of this name."""
    running = report.running.backends if report.running else {}
    services = {each.name for each in report.services}
    backends = {backend for backend, servers in running.items() if name in servers and backend not in services}
    backends.update(service for service, server in report.template_servers if server == name)
    for service in sorted(backends):
        seen = running.get(service, {}).get(name)
        if name in serving_in(report, service):
            yield _passes("service", "a static server, which is up", service=service)
        elif seen and seen.state is not AdminState.READY and not seen.unresolved:
            remedy = f"run `set server {service}/{name} state ready` on HAProxy's socket"
            yield _fails("service", f"a static server in the state {seen.state.value}", remedy=remedy, service=service)
        else:
            yield _fails("service", "a static server, which is down or drained", service=service)


def _containers_meant(report: Report, name: str) -> list[Entry]:
    """Return the containers of Docker hosts that `@HOST`, or a name without its host, stands for."""
    entries = (entry for entry in report.table.entries.values() if entry.status is not Status.LEFT)
    return [each for each in entries if name not in (each.name, each.node) and matches_name(name, each.name, each.node)]


def _containers_explanation(report: Report, name: str, entries: Sequence[Entry], what_if: str) -> schema.Explanation:
    """Return why several containers serve or do not: each is a stage, those that do not serve first."""
    names = _would_serve(report) if what_if else serving_in(report)
    stages = []
    for entry in sorted(entries, key=lambda entry: (entry.name in names, entry.node))[:MAX_MEMBERS]:
        serves = entry.name in names
        text = "gets traffic" if serves else _reason(list(stages_of(report, entry)))
        stages.append(Stage(name=entry.node, holds=serves, text=text))
    serving = sum(entry.name in names for entry in entries)
    return {
        "node": name,
        "what_if": what_if,
        "name": None,
        "reaches": [],
        "gets_traffic": serving > 0,
        "reason": "" if serving == len(entries) else f"{serving} of {len(entries)} containers get traffic",
        "stages": [_as_json(stage) for stage in stages],
    }


def _is_url(report: Report, name: str) -> bool:
    """A bare name counts only if `hosts` has it literally: one that matches a wildcard may be a missing member."""
    hosts = {host.lower() for service in report.services for host in (*service.hosts, *service.redirect_from)}
    return bool(re.match(r"(?i)https?://|[\w.:-]*/", name)) or name.lower().partition(":")[0] in hosts


def _url_explanation(report: Report, url: str, what_if: str, client: Address | None) -> schema.Explanation:
    stages = list(_stages_of_url(report, url, client, _would_serve if what_if else serving_in))
    is_stopped = any(stage.setting == "acme.enabled" and not stage.holds for stage in stages)
    reaches = [stage.service for stage in stages if stage.name == "servers" and stage.holds and not is_stopped]
    return {
        "node": url,
        "what_if": what_if,
        "name": None,
        "reaches": reaches,
        "gets_traffic": bool(reaches),
        "reason": "" if all(stage.holds for stage in stages) else _reason(stages),
        "stages": [_as_json(stage) for stage in stages],
    }


def _route_stage(report: Report, service: ServiceSettings, found: list[tuple[Route, str | None]]) -> Stage:
    """Say why a request reaches this service; `found` are the routes that match it, with the winner first."""
    (route, _) = found[0]
    name = service.name
    beaten = "; ".join(f"{other} ({owner})" for other, owner in found[1:] if other != DEFAULT and owner)
    text = f"{route} matches" + (f", and is more specific than {beaten}" if beaten else "")
    if not report.uses_routes:
        text = f"rosterd does not know the template's rules; the next stages hold if they choose {name}"
        return _passes("route", text, service=name)
    if route == DEFAULT:
        return _passes("route", "no route matches, and this is the default service", service=name)
    return _passes("route", text + _origin(service), setting=_route_setting(service, route), service=name)


def _stages_of_url(
    report: Report, url: str, client: Address | None, serving: Callable[[Report, str], frozenset[str]]
) -> Iterator[Stage]:
    """Yield the redirects of a URL, its route, the rules of its service, and the path that servers get."""
    try:
        parts = urlsplit(url if re.match(r"(?i)https?://", url) else f"//{url}")
        host = as_clients_send(parts.hostname or "")
        path = quote(parts.path, safe=punctuation) or "/"
    except ValueError as error:
        yield _fails("route", f"not a valid URL ({error})", remedy="write one such as https://www.example.org/api")
        return
    of_acme = acme_stages(report.acme, parts.scheme, host, path)
    yield from (Stage(name=name, holds=holds, text=text, setting="acme.enabled") for name, holds, text in of_acme)
    if moved := redirect_of(report, host, path):
        host = moved.hosts[0]
        yield _passes(
            "redirect", f"clients get one 301 to {host}, where the next stages apply", setting="services.redirect_from"
        )
    is_challenge = report.tls.acme_challenge and path.startswith("/.well-known/acme-challenge/")
    upgrades = is_redirected(report, host, path)
    if parts.scheme == "http" and upgrades and not is_challenge:
        text = "the same redirect leads to HTTPS" if moved else "clients get 301 to HTTPS, where the next stages apply"
        yield _passes("redirect", text, setting="tls.redirect")
    found = Router(report.services, report.unrouted, report.service_table.fences).matching(host, path)
    route, name = found[0] if found else (DEFAULT, None)
    if name is None:
        remedy = "add one to `hosts` or `paths`" if route == DEFAULT else "declare it with a member's tag `hosts`"
        yield _fails("route", "no route matches, so HAProxy responds with 404", remedy=remedy)
        return
    service = next(each for each in report.services if each.name == name)
    yield _route_stage(report, service, found)
    has_login = service.basic_auth_file or service.forward_auth
    if parts.scheme == "http" and has_login and report.acme and report.tls.redirect and not upgrades:
        text = "clients get 301 to HTTPS even without a certificate, since the service has a password or a login"
        yield _passes("redirect", text, setting="tls.redirect")
    for key, text, remedy in verdicts(report, service, host, path, client):
        yield Stage(name="rule", holds=not remedy, text=text, remedy=remedy, setting=f"services.{key}", service=name)
        if remedy:
            return
    if route.path and service.strip_path:
        text = f"servers get {path.removeprefix(route.path) or '/'}, with X-Forwarded-Prefix: {route.path}"
        yield _passes("path", text, setting="services.strip_path", service=name)
    yield from _unprotected(report, service)
    yield from _stages_of_servers(report, name, serving)
    yield from _unused_in(report, service)


def _tags_in(report: Report, service: ServiceSettings) -> Iterator[tuple[str, UnusedTag]]:
    """Yield each unused tag of a service's alive members once, with the first node that has it."""
    seen: set[UnusedTag] = set()
    for name, unused in sorted(report.unused_tags.items()):
        entry = report.table.entries.get(name)
        if entry is None or entry.status is not Status.ALIVE or not isinstance(entry.subject, Member):
            continue
        if service.matches(entry.subject.tags):
            yield from ((entry.node, each) for each in unused if each not in seen)
            seen.update(unused)


def _unprotected(report: Report, service: ServiceSettings) -> Iterator[Stage]:
    for node, each in _tags_in(report, service):
        if each.bars == service.name:
            yield _fails("tags", f"{node}: {each.reason}", remedy=each.remedy, service=service.name)


def _unused_in(report: Report, service: ServiceSettings) -> Iterator[Stage]:
    for node, each in _tags_in(report, service):
        if not each.bars:
            yield _fails("tags", f"{node}: {each.reason}", remedy=each.remedy, service=service.name)


def _stages_of_servers(report: Report, name: str, serving: Callable[[Report, str], frozenset[str]]) -> Iterator[Stage]:
    """Yield the canary's share, and the servers that are left."""
    shares = {name: 100.0}
    for canary in (each for each in report.services if each.canary_of == name):
        is_up = bool(serving(report, canary.name))
        share = (canary.canary_percent or 0) if is_up else 0
        text = f"gets {share:g} % of the requests" if is_up else f"has no healthy server, so {name} gets all requests"
        text += ": it was rolled back for its errors" if canary.name in report.rollbacks else ""
        if 0 < share < 100 and not serving(report, name):
            share = 100
            text = f"gets all requests, because {name} has no healthy server"
        shares = {name: 100 - share, canary.name: share}
        yield _passes("canary", text, setting="services.canary_percent", service=canary.name)
    for each in (each for each, share in shares.items() if share):
        if number := len(serving(report, each)):
            yield _passes("servers", f"{number} serving", service=each)
        else:
            remedy = str(advice.rosterd("explain", each))
            yield _fails("servers", f"no server of {each} is serving", remedy=remedy, service=each)


def _route_setting(service: ServiceSettings, route: Route) -> str:
    if service.source == "declared":
        return "declared.hosts"
    return "services.paths" if route.path else "services.hosts"


def _service_explanation(report: Report, service: str, what_if: str) -> schema.Explanation:
    """Return why the members of a service serve or do not: each is a stage, those that do not serve first."""
    matched = next(each for each in report.services if each.name == service)
    known = [
        entry
        for entry in report.table.entries.values()
        if isinstance(entry.subject, Member) and matched.matches(entry.subject.tags)
    ]
    entries = [entry for entry in known if entry.status is not Status.LEFT]
    servers_of = _would_serve if what_if else serving_in
    names = _members_serving(report, service, would=bool(what_if))
    serving = {entry.name for entry in entries if entry.name in names}
    servers = sum(member_of(name) in serving for name in servers_of(report, service))
    canary = None if matched.canary_of else stand_ins(report.services).get(service)
    beside = len(servers_of(report, canary)) if canary else 0
    is_enough = servers + beside >= max(1, min_serving(matched))
    lines = report.decided.lines.get(service, {}).values()
    out_on_purpose = {member_of(line.name) for line in lines if line.state is not AdminState.READY or not line.weight}
    ranked = sorted(entries, key=lambda entry: (entry.name in names, entry.name in out_on_purpose, entry.name))
    shown = ranked[:MAX_MEMBERS] or _last_to_leave(known)
    stages = [
        Stage(
            name=entry.node,
            holds=entry.name in names,
            text="gets traffic" if entry.name in names else _reason_in(service, stages_of(report, entry)),
            service=service,
        )
        for entry in shown
    ]
    if canary and beside:
        stages.append(_passes("canary", f"{beside} serving", setting="services.canary_percent", service=canary))
    stages += _unused_in(report, matched)
    refusals = (*maintenance(report, matched), *missing_auth_server(report, matched))
    closed = [_fails("rule", text, remedy=remedy, service=service) for _, text, remedy in refusals]
    if is_enough:
        reason = ""
    elif entries:
        reason = f"{len(serving)} of its {len(entries)} members get traffic"
    else:
        reason = _why_no_members(report, matched)
    return {
        "node": service,
        "what_if": what_if,
        "name": None,
        "reaches": [],
        "gets_traffic": is_enough and not closed,
        "reason": _reason(closed) if closed else reason,
        "stages": [_as_json(stage) for stage in (*closed, *stages)],
    }


def _last_to_leave(entries: Iterable[Entry]) -> list[Entry]:
    """Return the last run of each node, the newest first."""
    by_node = {entry.node: entry for entry in sorted(entries, key=lambda entry: entry.since)}
    return sorted(by_node.values(), key=lambda entry: -entry.since)[:MAX_LEFT]


def _why_no_members(report: Report, service: ServiceSettings) -> str:
    if service.source != "declared":
        tags = " ".join(f"{tag}={value}" for tag, value in service.match.items())
        return f"no member has {tags}: compare the tags in `{advice.MEMBERS}`" if tags else "it has no members"
    cause = "its containers were stopped" if service.name in report.removed else "it has no members"
    return f"{cause}: start one, or if it is gone for good, run `{advice.rosterd('forget', service.name)}`"


def _as_json(stage: Stage) -> schema.Stage:
    return {
        "stage": stage.name,
        "service": stage.service,
        "holds": stage.holds,
        "text": stage.text,
        "setting": stage.setting,
        "remedy": stage.remedy,
    }


def _find_member(report: Report, name: str) -> Entry | None:
    """Return the member; if several have the name, one that is alive, and of these the newest."""
    if any(name in servers for servers in report.decided.lines.values()):
        name = member_of(name)
    entries = report.table.entries.values()
    named = [entry for entry in entries if matches_name(name, entry.name, entry.node)]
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
    """Return the reason within one service."""
    return _reason([stage for stage in stages if stage.service in {"", service}])


def _reason(stages: Sequence[Stage]) -> str:
    """Return the first failed stage, as one sentence with its remedy."""
    first = next((stage for stage in stages if not stage.holds), None)
    if first is None:
        return "HAProxy is about to send it requests"
    return f"{first.text}: {first.remedy}" if first.remedy else first.text
