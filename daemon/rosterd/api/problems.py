"""A balancer's problems, their remedies, and the overall verdict from which `rosterd status` takes its exit code.

The input is the JSON of `/v1/status`. The results are plain text; the caller escapes them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from rosterd.api import acme_wording
from rosterd.api.wording import (
    Json,
    Mood,
    canary_of,
    counted,
    has_only_canary_up,
    has_only_static_up,
    has_too_few,
    is_down,
    is_on_standby,
    is_removed,
    is_switched,
    state_of,
    states_in,
    static_servers,
    why_down,
)
from rosterd.hold_reasons import REASONS
from rosterd_node import advice

MAX_SHOWN = 20
"""Problems shown of each kind; without a limit, members would control the size of the page."""

MAX_ALIKE = 3
"""More servers of a service with the same problem are reported together."""

SOON_S, URGENT_S = 14 * 86400.0, 3 * 86400.0
"""A certificate that expires within these times is a warning, or urgent; the alert rules use the same."""

AGENT, HAPROXY, NOT_READY, NOT_SERVING = "Serf agent", "HAProxy", "not ready", "not serving"
GUARD, GUARD_OVERRIDDEN = "isolation guard", "guard overridden"
EDIT_REJECTED, ACTION_FAILED, NOT_APPLIED = "edit rejected", "apply failed", "not applied"
CERTIFICATE, OPEN, STRAY_STATE, FALLBACK = "certificate", "open gossip", "state ignored", "fallback"
ACME, DISK_FULL = "ACME", "disk full"
SPILLED, CHECKS_IGNORED, EJECTED = "spillover", "panic mode", "ejected"
DISPLACED, BARRED, FULL, DAMPED, QUARANTINED = "displaced", "barred", "full", "damped", "quarantined"
ROLLED_BACK, RULES_DIFFER, UNFINISHED = "rolled back", "rules differ", "unfinished deploy"
DOWN, KEPT, MANUAL_STATE, DEGRADED = "down", "kept", "manual override", "degraded"
DECLARATION, UNUSED_TAG, REMOVED = "declaration", "unused tag", "removed"
FILE_REJECTED, FILE_WAITS = "file rejected", "file waits"
HOST, REFUSED, MISSING, CRASHING = "host", "refused", "missing", "crashing"

OPEN_GOSSIP = (
    "gossip is not encrypted and policy.networks is empty, so any host that reaches the gossip port can receive "
    "traffic: set encrypt_key for the agents, or policy.networks"
)


@dataclass(frozen=True, slots=True)
class Trouble:
    """A problem. Its text is constant while it lasts, because screen readers announce each change.

    An `urgent` one concerns clients or the whole balancer. `for_s` is its remaining time, if known. `node` is the
    argument for `rosterd explain`.
    """

    kind: str
    text: str
    urgent: bool = field(default=False, kw_only=True)
    for_s: float | None = field(default=None, kw_only=True)
    node: str = field(default="", kw_only=True, compare=False)


def troubles_of(status: Json) -> tuple[Trouble, ...]:
    """Return all problems, the urgent ones first."""
    kinds: dict[str, list[Trouble]] = {}
    of_sites = _of_certificates, _of_services, _of_requests, _of_releases, _of_servers, _of_members
    for source in _of_balancer, _file_problems, _of_hosts, *of_sites, _of_missing_nodes:
        for trouble in source(status):
            kinds.setdefault(trouble.kind, []).append(trouble)
    found: list[Trouble] = []
    for kind, alike in kinds.items():
        found += alike[:MAX_SHOWN]
        if rest := alike[MAX_SHOWN:]:
            found.append(Trouble(kind, f"and {len(rest)} more", urgent=any(each.urgent for each in rest)))
    return tuple(sorted(found, key=lambda trouble: not trouble.urgent))


def _of_balancer(status: Json) -> Iterator[Trouble]:
    agent, proxy, overridden = status["agent"], status["haproxy"], status.get("guard_overridden")
    rejected = status["blueprint"]["error"]
    is_connected = agent["reachable"] and proxy["reachable"]
    full = ", ".join(status.get("full_disks", ()))
    urgent = (
        (DISK_FULL, full and f"this balancer has no room in {full}: free some space"),
        (AGENT, not agent["reachable"] and f"unreachable, using the last known members: {agent['error']}"),
        (HAPROXY, not proxy["reachable"] and f"unreachable: {proxy['error']}"),
        (NOT_READY, is_connected and not status["ready"] and "the initial configuration has not been applied yet"),
        (GUARD, status["guard"] and f"no failed member is removed: {status['guard']}"),
        (GUARD_OVERRIDDEN, overridden and f"failed members are removed although {overridden}"),
        (EDIT_REJECTED, rejected and f"{rejected}; until this is corrected, no edit of settings or template applies"),
        (ACTION_FAILED, status["action_error"]),
        *((NOT_APPLIED, reason["detail"]) for reason in status["plan"].get("left", ())),
    )
    yield from (Trouble(kind, text.replace("\n", "; "), urgent=True) for kind, text in urgent if text)
    yield from (Trouble(RULES_DIFFER, row["text"], urgent=True) for row in status.get("rule_differences", ()))
    if agent.get("admits_anyone"):
        yield Trouble(OPEN, OPEN_GOSSIP)


def _file_problems(status: Json) -> Iterator[Trouble]:
    for row in status.get("changed_files", ()):
        text = f"{row['file']}: {row['reason'].removesuffix('.')}".replace("\n", "; ")
        if row["rejected"]:
            yield Trouble(FILE_REJECTED, f"{text}; HAProxy goes on with the content that it has", urgent=True)
        else:
            yield Trouble(FILE_WAITS, text, for_s=row["due_in_s"])


def _of_hosts(status: Json) -> Iterator[Trouble]:
    for row in status.get("host_problems", ()):
        if row["container"]:
            yield Trouble(REFUSED, f"{row['container']}@{row['host']}: {row['reason']}", urgent=True)
        else:
            yield Trouble(HOST, f"{row['host']}: {row['reason']}", urgent=True)
    for row in status.get("crashing", ()):
        yield Trouble(CRASHING, f"{row['host']}: {row['reason']}", urgent=True)


def _of_missing_nodes(status: Json) -> Iterator[Trouble]:
    for row in status.get("missing_nodes", ()):
        if row["refuses"]:
            text = f"{row['address']} answers but does not join, so it may have another gossip key"
        else:
            text = f"{row['address']} failed at {row['since']} without leaving"
        forget = f"if it is gone for good, run `{advice.rosterd('forget', row['node'])}`"
        yield Trouble(MISSING, f"{row['node']} at {text}; {forget}", node=row["node"])


def _of_certificates(status: Json) -> Iterator[Trouble]:
    yield from (Trouble(ACME, text, urgent=urgent) for text, urgent in acme_wording.problems(status.get("acme")))
    for row in (status.get("certificates") or {"files": ()})["files"]:
        left_s, day = row["expires_in_s"], (row["expires_at"] or "")[:10]
        expires = f"expires on {day}" if (left_s or 0) > 0 else f"expired on {day}"
        is_urgent = left_s is None or left_s < URGENT_S
        if row["error"]:
            in_use = "" if left_s is None else f"; the one in use {expires}"
            yield Trouble(CERTIFICATE, f"{row['file']}: {row['error']}{in_use}", urgent=is_urgent)
        elif left_s < SOON_S:
            yield Trouble(CERTIFICATE, f"{row['file']} {expires}", urgent=is_urgent)


def _of_services(status: Json) -> Iterator[Trouble]:
    for service in status["services"] if status["haproxy"]["reachable"] else ():
        name, states = service["name"], states_in(service)
        if has_only_static_up(service):
            yield Trouble(FALLBACK, f"{name}: no member is up; only static servers take requests", node=name)
        elif canary_of(service) and not states["up"]:
            if states["down"]:
                yield Trouble(FALLBACK, f"{name}: no server is up; {canary_of(service)} takes its requests", node=name)
        elif has_only_canary_up(service):
            yield Trouble(
                FALLBACK, f"{name}: no server is up; {service['canary']['name']} takes its requests", node=name
            )
        elif not (states["up"] or service["leaving"] or is_switched(service)):  # a leaving server may still serve
            yield _not_serving(service)
        for row in service.get("ejected", ()):
            text = f"{name}/{row['server']}: {row['error_ratio']:.0%} of its responses were errors"
            yield Trouble(EJECTED, text, for_s=row["for_s"], node=row["server"])
        if ignored := service.get("checks_ignored"):
            text = f"{name}: too few servers are healthy, so health checks are ignored for {counted(ignored, 'server')}"
            yield Trouble(CHECKS_IGNORED, text, node=name)
        if (zone := service.get("zone")) and zone["spilled_ratio"] > 0:
            text = f"{name}: zone {zone['name']} is at {zone['serving_ratio']:.0%} capacity"
            yield Trouble(SPILLED, f"{text}; {zone['spilled_ratio']:.0%} of requests go to other zones", node=name)


def _of_requests(status: Json) -> Iterator[Trouble]:
    for service in filter(_lacks_auth_server, status["services"]):
        text = f"{service['name']}: there is no service {service['missing_auth_server']} for its login"
        remedy = "start the auth server, or correct forward_auth.service"
        yield Trouble(NOT_SERVING, f"{text}: {remedy}", urgent=True, node=service["name"])
    for service in filter(_is_degraded, status["services"]):
        text = f"more than {service['degraded']['limit'] * 100:g}% of its requests get a 5xx response"
        yield Trouble(DEGRADED, f"{service['name']}: {text}", urgent=True)


def _not_serving(service: Json) -> Trouble:
    name = service["name"]
    forget = f"if it is gone for good, run `{advice.rosterd('forget', name)}`"
    if is_removed(service):
        return Trouble(REMOVED, f"{name}: its containers were stopped, and clients get 503; {forget}", node=name)
    if service.get("forgotten_in_s") is not None:
        text = f"has no members: `{advice.rosterd('explain', name)}` says what became of them; {forget}"
    else:
        text = "has no healthy server" if states_in(service).total() else "has no servers"
    return Trouble(NOT_SERVING, f"{name} {text}", urgent=True, node=name)


def _of_releases(status: Json) -> Iterator[Trouble]:
    for deploy in (each for each in status.get("deploys", ()) if each["abandoned"]):
        version = "new" if deploy["phase"] in ("switched", "kept") else "old"
        text = f"{deploy['name']}: the {version} version serves, and both still run: run {advice.DEPLOY} again"
        yield Trouble(UNFINISHED, text, urgent=True)
    for service in status["services"]:
        if row := service.get("rollback"):
            text = (
                f"{service['name']} failed {row['errors']} of {row['requests']} requests, {canary_of(service)} "
                f"{row['main_errors']} of {row['main_requests']}: change its servers or canary_percent to try again"
            )
            yield Trouble(ROLLED_BACK, text, node=service["name"])


def _of_servers(status: Json) -> Iterator[Trouble]:
    """Yield the problems of the servers that the response lists."""
    groups: dict[tuple[str, str, str], list[tuple[Json, str]]] = {}
    for service in status["services"]:
        name = service["name"]
        for row in (*service["servers"], *static_servers(service)):
            reasons = {
                DOWN: state_of(row)[1] is Mood.BAD and not is_on_standby(row) and why_down(row),
                KEPT: row.get("kept") and REASONS.get(row["kept"], row["kept"]),
                MANUAL_STATE: row.get("manual_state") and f"{row['state']} set manually",
            }
            for kind, reason in reasons.items():
                if reason:  # `rosterd explain` knows members, and static servers only by their service
                    groups.setdefault((kind, name, reason), []).append((row, row["name"] if "kept" in row else name))
    least = "at least " if (status.get("page") or {}).get("next") else ""
    for (kind, name, reason), rows in groups.items():
        if len(rows) > MAX_ALIKE:
            names = f"{', '.join(row['name'] for row, _ in rows[:MAX_ALIKE])} and {len(rows) - MAX_ALIKE} more"
            yield Trouble(kind, f"{least}{len(rows)} servers of {name}: {reason} ({names})", node=name)
            continue
        for row, node in rows:
            for_s = row.get("kept_for_s") if kind == KEPT else None
            yield Trouble(kind, f"{name}/{row['name']}: {reason}", for_s=for_s, node=node)


def _of_members(status: Json) -> Iterator[Trouble]:
    for row in status["displaced"]:
        text = f"{row['service']}/{row['server']}: {row['by']} has the same address and port"
        yield Trouble(DISPLACED, text, node=row["server"])
    errors = status.get("declaration_errors", ())
    for row in errors:
        first, more = row["members"][0], f" and {len(row['members']) - 1} more" if row["members"][1:] else ""
        yield Trouble(DECLARATION, f"{first}{more}: {row['reason']}", urgent=True, node=first)
    for row in status.get("unused_tags", ()):
        first, more = row["members"][0], f" and {row['members_total'] - 1} more" if row["members"][1:] else ""
        yield Trouble(UNUSED_TAG, f"{first}{more}: {row['reason']}", node=first)
    told = {(row["service"], name) for row in errors for name in row["members"]}
    for row in (row for row in status.get("barred", ()) if (row["service"], row["server"]) not in told):
        yield Trouble(BARRED, f"{row['service']}/{row['server']}: {row['reason']}", node=row["server"])
    for row in status.get("full", ()):
        text = f"{row['service']} reached max_servers = {row['max_servers']}; {row['left_out']} more are excluded"
        yield Trouble(FULL, text, node=row["service"])
    for row in status.get("damped", ()):
        text = f"{row['service']}/{row['server']}: its member is flapping, so its changes are delayed"
        yield Trouble(DAMPED, text, for_s=row["for_s"], node=row["server"])
    for row in status["quarantined"]:
        at = f" at {row['address']}" if row.get("address") else ""
        yield Trouble(QUARANTINED, f"{row['name']}{at}: {row['reason']}", node=row["name"])
    for row in status.get("stray_states", ()):
        text = f"{row['node']} is not kept out by {' '.join(row['tags'])}: there is no such service here"
        yield Trouble(STRAY_STATE, text, node=row["name"])


# --- verdicts ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Headline:
    text: str
    mood: Mood


def health_of(status: Json) -> Headline:
    """Return whether clients are served: the worst that is true of any service."""
    services: Sequence[Json] = status["services"]
    if not status["haproxy"]["reachable"]:
        return Headline("HAProxy unreachable", Mood.BAD)
    for applies, one, many, mood in (
        (is_down, "service {} is down", "{} services are down", Mood.BAD),
        (_lacks_auth_server, "{}: no auth server", "{} services: no auth server", Mood.BAD),
        (has_too_few, "{}: too few servers up", "{} services: too few servers up", Mood.BAD),
        (
            _is_degraded,
            "service {} is degraded: {degraded[error_ratio]:.0%} 5xx",
            "{} services are degraded",
            Mood.WARN,
        ),
        (_is_in_panic, "{}: panic mode", "{} services: panic mode", Mood.WARN),
        (has_only_static_up, "{}: only static servers up", "{} services: only static servers up", Mood.WARN),
        (has_only_canary_up, "{}: only its canary up", "{} services: only their canaries up", Mood.WARN),
        (lambda service: service.get("rollback"), "canary {} rolled back", "{} canaries rolled back", Mood.WARN),
    ):
        if found := list(filter(applies, services)):
            return Headline(many.format(len(found)) if found[1:] else one.format(found[0]["name"], **found[0]), mood)
    return _by_machines(status) or _by_sites(status)


def _by_machines(status: Json) -> Headline | None:
    if status.get("full_disks"):
        return Headline("the disk is full", Mood.WARN)
    if problems := status.get("host_problems"):
        return _by_hosts(problems)
    if crashing := status.get("crashing"):
        if len(crashing) > 1:
            return Headline(f"{len(crashing)} containers keep crashing", Mood.WARN)
        return Headline(f"{crashing[0]['container']} keeps crashing", Mood.WARN)
    return None


def _by_sites(status: Json) -> Headline:
    if refused := status.get("declaration_errors"):
        return Headline(f"{counted(len(refused), 'declaration')} refused", Mood.WARN)
    if _lacks_certificate(status):
        return Headline("HTTPS has no valid certificate", Mood.WARN)
    return _by_members(status)


def _by_members(status: Json) -> Headline:
    by_servers = _by_servers(status["services"])
    missing = [row["node"] for row in status.get("missing_nodes", ()) if row["warning"]]
    if missing and by_servers.mood is not Mood.WARN:
        return Headline(f"{len(missing)} nodes are missing" if missing[1:] else f"{missing[0]} is missing", Mood.WARN)
    return by_servers


def _by_hosts(problems: Sequence[Json]) -> Headline:
    hosts = {row["host"] for row in problems if not row["container"]}
    if len(hosts) > 1:
        return Headline(f"{len(hosts)} hosts have problems", Mood.WARN)
    if hosts:
        return Headline(f"host {hosts.pop()} has a problem", Mood.WARN)
    containers = {(row["host"], row["container"]) for row in problems}
    return Headline(f"{counted(len(containers), 'container')} refused", Mood.WARN)


def _by_servers(services: Sequence[Json]) -> Headline:
    states = sum(map(states_in, services), Counter())
    if states["unknown"] or not services:
        return Headline("health checks pending" if services else "no services yet", Mood.WAITING)
    if states["down"]:
        return Headline(f"{states['down']} of {counted(states.total(), 'server')} down", Mood.WARN)
    return _without_failures(services)


def _without_failures(services: Sequence[Json]) -> Headline:
    if removed := [service["name"] for service in services if is_removed(service)]:
        subject = f"{len(removed)} services" if removed[1:] else f"service {removed[0]}"
        return Headline(f"{subject} removed", Mood.WARN)
    closed = [service["name"] for service in services if service.get("maintenance")]
    if not closed:
        return Headline("healthy", Mood.GOOD)
    subject = f"{len(closed)} services" if closed[1:] else f"service {closed[0]}"
    return Headline(f"{subject} in maintenance", Mood.OUT)


def _lacks_certificate(status: Json) -> bool:
    found = status.get("certificates") or {"total": 0}
    if (status.get("acme") or {}).get("served"):
        return False
    return bool(found["total"] and found.get("valid") == 0)  # a daemon of 0.1.0 does not count them


def _lacks_auth_server(service: Json) -> bool:
    return bool(service.get("missing_auth_server"))


def _is_degraded(service: Json) -> bool:
    return bool(service.get("degraded"))


def _is_in_panic(service: Json) -> bool:
    return bool(service.get("checks_ignored"))


def sync_of(status: Json) -> Headline:
    """Return whether HAProxy runs the desired state."""
    if not status["ready"]:
        return Headline("not ready", Mood.BAD)
    if status["action_error"]:
        return Headline("not in sync", Mood.BAD)
    if status["blueprint"]["error"]:
        return Headline("edit rejected", Mood.WARN)
    changed_files = status.get("changed_files", ())
    if any(row["rejected"] for row in changed_files):
        return Headline("file rejected", Mood.WARN)
    if status["plan"]["action"] != "nothing" or changed_files:
        return Headline("applying changes", Mood.WAITING)
    return Headline("in sync", Mood.GOOD)


def severity_of(status: Json) -> int:
    """Return 0 if all is well, 2 if clients are not served or changes are not applied, and 1 for lesser problems."""
    moods = {health_of(status).mood, sync_of(status).mood}
    if Mood.BAD in moods:
        return 2
    return 1 if Mood.WARN in moods or any(trouble.urgent for trouble in troubles_of(status)) else 0


# --- remedies ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Remedy:
    """An anchor in `docs/guide/troubleshooting.md`, which the daemon serves as `/help.html`, and a command.

    The command shows more of the cause than the problem's text does, or ends the problem. It is None if none does.
    """

    section: str
    command: advice.Command | None


_EXPLAIN = advice.rosterd("explain", "NODE")

REMEDIES: Mapping[str, Remedy] = {
    AGENT: Remedy("the-agent-is-lost", advice.journal("rosterd-agent")),
    HAPROXY: Remedy("haproxy-is-lost", advice.journal("haproxy")),
    NOT_READY: Remedy("rosterd-is-not-ready", advice.EVENTS),
    NOT_SERVING: Remedy("a-service-does-not-serve", _EXPLAIN),
    REMOVED: Remedy("a-site-was-removed", advice.rosterd("forget", "NODE")),
    DEGRADED: Remedy("a-service-is-degraded", advice.EVENTS),
    GUARD: Remedy("the-guard-is-engaged", advice.MEMBERS),
    GUARD_OVERRIDDEN: Remedy("the-guard-is-engaged", advice.MEMBERS),
    EDIT_REJECTED: Remedy("an-edit-is-rejected", advice.rosterd("check")),
    FILE_REJECTED: Remedy("a-file-is-rejected", None),
    FILE_WAITS: Remedy("a-file-waits", advice.rosterd("reload")),
    ACTION_FAILED: Remedy("a-change-cannot-be-applied", advice.EVENTS),
    NOT_APPLIED: Remedy("a-change-cannot-be-applied", advice.rosterd("plan")),
    FALLBACK: Remedy("a-service-does-not-serve", _EXPLAIN),
    CERTIFICATE: Remedy("a-certificate-is-rejected-or-expires", None),
    ACME: Remedy("an-automatic-certificate-is-missing", advice.rosterd("acme", "retry")),
    RULES_DIFFER: Remedy("balancers-differ", advice.rosterd("balancers")),
    OPEN: Remedy("gossip-is-open", advice.Command(("serf", "keygen"), (), advice.Place.BALANCER)),
    DISPLACED: Remedy("a-server-is-displaced", _EXPLAIN),
    BARRED: Remedy("a-server-is-barred", _EXPLAIN),
    FULL: Remedy("a-service-is-full", _EXPLAIN),
    EJECTED: Remedy("a-server-is-ejected", _EXPLAIN),
    ROLLED_BACK: Remedy("a-canary-is-rolled-back", advice.EVENTS),
    UNFINISHED: Remedy("a-deploy-is-unfinished", advice.EVENTS),
    CHECKS_IGNORED: Remedy("checks-are-ignored", advice.EVENTS),
    SPILLED: Remedy("a-zone-spills-over", _EXPLAIN),
    DAMPED: Remedy("a-server-is-damped", _EXPLAIN),
    QUARANTINED: Remedy("a-member-is-quarantined", _EXPLAIN),
    DECLARATION: Remedy("a-declaration-is-refused", _EXPLAIN),
    HOST: Remedy("a-host-has-a-problem", None),
    MISSING: Remedy("a-node-is-missing", _EXPLAIN),
    DISK_FULL: Remedy("the-disk-is-full", None),
    CRASHING: Remedy("a-container-keeps-crashing", None),
    REFUSED: Remedy("a-container-is-refused", None),
    UNUSED_TAG: Remedy("a-declaration-is-refused", _EXPLAIN),
    STRAY_STATE: Remedy("a-drain-or-ready-command-fails", _EXPLAIN),
    DOWN: Remedy("a-server-is-down", _EXPLAIN),
    KEPT: Remedy("a-server-is-kept", _EXPLAIN),
    MANUAL_STATE: Remedy("a-servers-state-was-set-manually", _EXPLAIN),
}


def remedy_for(trouble: Trouble) -> Remedy:
    """Return the remedy with the node's name in its command."""
    remedy = REMEDIES[trouble.kind]
    if remedy.command is None or "NODE" not in remedy.command.words:
        return remedy
    _, verb, _ = remedy.command.words
    return Remedy(remedy.section, advice.rosterd(verb, trouble.node) if trouble.node else advice.STATUS)
