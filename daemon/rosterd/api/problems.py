"""What is wrong, the overall verdict, and the remedy, as text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from shlex import quote

from rosterd.api.certificates import SOON_S, URGENT_S
from rosterd.api.wording import Json, Mood, counted, is_up, state_of, states_in, why_down
from rosterd.hold_reasons import REASONS

# What is wrong, in words, for the page, `rosterd top` and `rosterd status`.
#
# Pure functions of the JSON of `/v1/status`. The results are plain text without markup; the caller escapes them.

MAX_SHOWN = 20
"""Maximum number of troubles shown of each kind; without it, members would choose how many there are."""

MAX_ALIKE = 3
"""Maximum number of servers of a service that are shown one by one for the same reason."""

AGENT, HAPROXY, NOT_READY = "Serf agent", "HAProxy", "not ready"
DOWN, KEPT, MANUAL_STATE = "down", "kept", "manual state"
"""Kinds of trouble that a view may leave out because it shows them in another way."""

GUARD, GUARD_OVERRIDDEN, EDIT_REJECTED = "guard", "guard overridden", "edit rejected"
NOT_SERVING, ACTION_FAILED, NOT_APPLIED = "not serving", "last action failed", "not applied"
CERTIFICATE, STRAY_STATE = "certificate", "state ignored"
SPILLED, CHECKS_IGNORED, EJECTED = "spills over", "checks ignored", "ejected"
OPEN, DISPLACED, BARRED, FULL, DAMPED, QUARANTINED = "open", "displaced", "barred", "full", "damped", "quarantined"
"""The other kinds."""


OPEN_GOSSIP = (
    "gossip is not encrypted and policy.networks is empty, so whatever reaches the gossip port can serve from any "
    "address: set encrypt_key for the agents, or policy.networks"
)


@dataclass(frozen=True, slots=True)
class Trouble:
    """A problem that an operator should know; its text stays the same as long as it lasts.

    An `urgent` trouble concerns the balancer as a whole, the others single members or servers. `for_s` is how long the
    trouble will still last, None if that is not known. `node` is the node or service that `rosterd explain` explains it
    by, empty if there is none.
    """

    kind: str
    text: str
    urgent: bool = field(default=False, kw_only=True)
    for_s: float | None = field(default=None, kw_only=True)
    node: str = field(default="", kw_only=True, compare=False)


def troubles_of(status: Json) -> tuple[Trouble, ...]:
    """Return all troubles, the urgent ones first."""
    certificates = tuple(_limited(_about_certificates(status)))
    urgent, others = ([each for each in certificates if each.urgent is kind] for kind in (True, False))
    return (
        *_urgent(status),
        *urgent,
        *others,
        *_left_out(status),
        *_about_services(status),
        *_waiting(status),
        *_stray_states(status),
        *_about_servers(status),
    )


def _urgent(status: Json) -> Iterator[Trouble]:
    agent, proxy = status["agent"], status["haproxy"]
    if not agent["reachable"]:
        yield Trouble(AGENT, f"it does not answer, what it said last stays in force: {agent['error']}", urgent=True)
    if not proxy["reachable"]:
        yield Trouble(HAPROXY, f"it does not answer: {proxy['error']}", urgent=True)
    if not status["ready"] and agent["reachable"] and proxy["reachable"]:
        yield Trouble(NOT_READY, "no complete state has been applied yet", urgent=True)
    yield from _limited(_unserved(status) if proxy["reachable"] else ())
    if status["guard"]:
        yield Trouble(GUARD, f"no failed member is removed: {status['guard']}", urgent=True)
    if status.get("guard_overridden"):
        text = f"failed members are removed although {status['guard_overridden']}"
        yield Trouble(GUARD_OVERRIDDEN, text, urgent=True)
    if status["blueprint"]["error"]:
        yield Trouble(EDIT_REJECTED, _one_line(status["blueprint"]["error"]), urgent=True)
    if status["action_error"]:
        yield Trouble(ACTION_FAILED, _one_line(status["action_error"]), urgent=True)
    yield from _limited(
        Trouble(NOT_APPLIED, reason["detail"], urgent=True) for reason in status["plan"].get("left", ())
    )


def _unserved(status: Json) -> Iterator[Trouble]:
    """Yield services of which no member's server is up."""
    for service in filter(has_no_server_up, status["services"]):
        instead = [row["name"] for row in service.get("template_servers", ()) if is_up(row)]
        text = f"only {', '.join(instead)} of the template serves" if instead else "has no server that is up"
        yield Trouble(NOT_SERVING, f"{service['name']} {text}", urgent=True, node=service["name"])


def _about_certificates(status: Json) -> Iterator[Trouble]:
    """Yield files that cannot be used, and certificates that expire soon; urgent if clients notice, or soon will."""
    for row in (status.get("certificates") or {"files": ()})["files"]:
        left_s, expires = row["expires_in_s"], f"expires on {(row['expires_at'] or '')[:10]}"
        is_urgent = left_s is None or left_s < URGENT_S
        if row["error"]:
            in_use = "" if left_s is None else f"; the one in use {expires}"
            yield Trouble(CERTIFICATE, f"{row['file']}: {row['error']}{in_use}", urgent=is_urgent)
        elif left_s < SOON_S:
            yield Trouble(CERTIFICATE, f"{row['file']} {expires}", urgent=is_urgent)


def _left_out(status: Json) -> Iterator[Trouble]:
    """Yield members that a rule keeps out of a service, and the warning that no rule keeps any out."""
    if status["agent"].get("admits_anyone"):
        yield Trouble(OPEN, OPEN_GOSSIP)
    yield from _limited(
        Trouble(DISPLACED, f"{row['service']}/{row['server']}: {row['by']} has its port", node=row["server"])
        for row in status["displaced"]
    )
    yield from _limited(
        Trouble(BARRED, f"{row['service']}/{row['server']}: {row['reason']}", node=row["server"])
        for row in status.get("barred", ())
    )
    yield from _limited(
        Trouble(
            FULL,
            f"{row['service']} has its {row['max_servers']} servers: {row['left_out']} are left out",
            node=row["service"],
        )
        for row in status.get("full", ())
    )


def _about_services(status: Json) -> Iterator[Trouble]:
    """Yield services in which the servers do not all have their share of the traffic."""
    yield from _limited(
        Trouble(
            EJECTED,
            f"{service['name']}/{row['server']}: {row['error_ratio']:.0%} of its responses were errors; it is out",
            for_s=row["for_s"],
            node=row["server"],
        )
        for service in status["services"]
        for row in service.get("ejected", ())
    )
    yield from _limited(
        Trouble(
            CHECKS_IGNORED,
            f"{row['name']}: too few servers pass their checks, so {row['checks_ignored']} serve whatever these say",
            node=row["name"],
        )
        for row in status["services"]
        if row.get("checks_ignored")
    )
    yield from _limited(
        Trouble(SPILLED, f"{row['name']}: {_spilled(row['zone'])}", node=row["name"])
        for row in status["services"]
        if (row.get("zone") or {"spilled_ratio": 0})["spilled_ratio"] > 0
    )


def _stray_states(status: Json) -> Iterator[Trouble]:
    yield from _limited(
        Trouble(
            STRAY_STATE,
            f"{row['node']} is not kept out by {' '.join(row['tags'])}: there is no such service here",
            node=row["name"],
        )
        for row in status.get("stray_states", ())
    )


def _waiting(status: Json) -> Iterator[Trouble]:
    """Yield members that do not serve until they stay the same, or are corrected."""
    yield from _limited(
        Trouble(
            DAMPED,
            f"{row['service']}/{row['server']}: it changes too often, and waits",
            for_s=row["for_s"],
            node=row["server"],
        )
        for row in status.get("damped", ())
    )
    yield from _limited(
        Trouble(QUARANTINED, f"{row['name']}{_at(row)}: {row['reason']}", node=row["name"])
        for row in status["quarantined"]
    )


def _spilled(zone: Json) -> str:
    """Return why requests go to other zones."""
    serving = f"{zone['serving_ratio']:.0%}" if zone["serving_ratio"] else "no server"
    return f"{serving} of zone {zone['name']} serves, so {zone['spilled_ratio']:.0%} of the requests go to other zones"


def _at(row: Json) -> str:
    return f" at {row['address']}" if row.get("address") else ""


def unmatched(status: Json) -> str:
    """Return the members that match no service, with the tags by which they would; empty if there are none."""
    found = status.get("unmatched") or {"total": 0, "members": ()}
    shown = [
        f"{row['node']} ({' '.join(f'{tag}={value}' for tag, value in sorted(row['tags'].items())) or 'no such tag'})"
        for row in found["members"][:MAX_SHOWN]
    ]
    more = found["total"] - len(shown)
    return ", ".join([*shown, f"{more} more"] if more > 0 else shown)


def _about_servers(status: Json) -> Iterator[Trouble]:
    """Yield what is wrong with the servers that the answer lists."""
    rows = [(service["name"], row) for service in status["services"] for row in service["servers"]]
    least = "at least " if (status.get("page") or {}).get("next") else ""
    found = {
        DOWN: ((service, row, why_down(row)) for service, row in rows if state_of(row)[1] is Mood.BAD),
        KEPT: ((service, row, REASONS.get(row["kept"], row["kept"])) for service, row in rows if row["kept"]),
        MANUAL_STATE: ((service, row, f"{row['state']} set manually") for service, row in rows if row["manual_state"]),
    }
    for kind, servers in found.items():
        yield from _of_servers(kind, servers, least)


def _of_servers(kind: str, found: Iterable[tuple[str, Json, str]], least: str) -> Iterator[Trouble]:
    """Yield one trouble for each server, or for many servers of one service with the same reason."""
    groups: dict[tuple[str, str], list[Json]] = {}
    for service, row, reason in found:
        groups.setdefault((service, reason), []).append(row)
    yield from _limited(
        trouble
        for (service, reason), rows in groups.items()
        for trouble in _of_group(kind, rows, f"{least}{len(rows)} servers of {service}: {reason}", service, reason)
    )


def _of_group(kind: str, rows: Sequence[Json], together: str, service: str, reason: str) -> Iterator[Trouble]:
    if len(rows) > MAX_ALIKE:
        names = ", ".join(row["name"] for row in rows[:MAX_ALIKE])
        yield Trouble(kind, f"{together} ({names} and {len(rows) - MAX_ALIKE} more)")
        return
    for row in rows:
        for_s = row.get("kept_for_s") if kind == KEPT else None
        yield Trouble(kind, f"{service}/{row['name']}: {reason}", for_s=for_s, node=row["name"])


def _one_line(text: str) -> str:
    """Join the lines of HAProxy's answer, because each trouble is shown on one line."""
    return "; ".join(text.split("\n"))


def _limited(some: Iterable[Trouble]) -> Iterator[Trouble]:
    found = list(some)
    yield from found[:MAX_SHOWN]
    if len(found) > MAX_SHOWN:
        yield Trouble(found[0].kind, f"and {len(found) - MAX_SHOWN} more")


def has_no_server_up(service: Json) -> bool:
    """True if no server of a member takes requests; while a server leaves, its service still serves."""
    return not service["leaving"] and not states_in(service).get("up")


# The balancer as a whole in a few words: whether clients are served, and whether HAProxy runs what is wanted.
#
# Pure functions of the JSON of `/v1/status`.


@dataclass(frozen=True, slots=True)
class Verdict:
    """One answer about the balancer as a whole, in a few words."""

    text: str
    mood: Mood


def health_of(status: Json) -> Verdict:
    """Return whether clients are served: the worst that holds of any service."""
    if not status["haproxy"]["reachable"]:
        return Verdict("HAProxy does not answer", Mood.BAD)
    if not status["services"]:
        return Verdict("no service yet", Mood.WAITING)
    return _health_of_services(status["services"]) or _health_of_servers(status["services"])


def _health_of_services(services: Sequence[Json]) -> Verdict | None:
    """Return what is wrong with whole services; None if nothing is."""
    down = [service["name"] for service in services if _is_down(service)]
    if down:
        return Verdict(f"service {down[0]} is down" if len(down) == 1 else f"{len(down)} services are down", Mood.BAD)
    few = [service["name"] for service in services if _has_too_few(service)]
    if few:
        return Verdict(f"{few[0] if len(few) == 1 else f'{len(few)} services'}: too few servers up", Mood.BAD)
    panic = [service["name"] for service in services if service.get("checks_ignored")]
    if panic:
        return Verdict(f"{panic[0] if len(panic) == 1 else f'{len(panic)} services'}: panic mode", Mood.OUT)
    return None


def _health_of_servers(services: Sequence[Json]) -> Verdict:
    states = sum((Counter(states_in(service)) for service in services), Counter())
    if states["unknown"]:
        return Verdict("not all servers checked yet", Mood.WAITING)
    if states["down"]:
        return Verdict(f"{states['down']} of {counted(states.total(), 'server')} down", Mood.OUT)
    return Verdict("healthy", Mood.GOOD)


def sync_of(status: Json) -> Verdict:
    """Return whether HAProxy runs what is wanted."""
    if not status["ready"]:
        return Verdict("not ready", Mood.BAD)
    if status["action_error"]:
        return Verdict("not in sync", Mood.BAD)
    if status["blueprint"]["error"]:
        return Verdict("edit rejected", Mood.OUT)
    if status["plan"]["action"] != "nothing":
        return Verdict("changing", Mood.WAITING)
    return Verdict("in sync", Mood.GOOD)


def severity_of(status: Json) -> int:
    """Return 0 if all is well, 2 if clients are not served or changes do not arrive, and 1 for less."""
    moods = {health_of(status).mood, sync_of(status).mood}
    if Mood.BAD in moods:
        return 2
    return 1 if Mood.OUT in moods or any(trouble.urgent for trouble in troubles_of(status)) else 0


def _is_down(service: Json) -> bool:
    """True if no server takes requests, the template's own included."""
    if service.get("serving") is not None:
        return bool(service["serving"] == 0)
    rows = [*service["servers"], *service.get("template_servers", ())]
    return has_no_server_up(service) and not any(row["up"] is None or is_up(row) for row in rows)


def _has_too_few(service: Json) -> bool:
    """True if fewer servers take requests than the settings want."""
    return service.get("serving") is not None and bool(service["serving"] < service["min_servers"])


# For each kind of trouble, the section of the operator's guide and the command that helps.
#
# The guide is `docs/troubleshooting.md`; the daemon serves it as `/help.html`.


@dataclass(frozen=True, slots=True)
class Remedy:
    """The heading of a section as an anchor, and a command; `NODE` in it stands for the node or service concerned."""

    section: str
    command: str


_EXPLAIN = "rosterd explain NODE"

REMEDIES: Mapping[str, Remedy] = {
    AGENT: Remedy("the-agent-is-lost", "rosterd check"),
    HAPROXY: Remedy("haproxy-is-lost", "rosterd check"),
    NOT_READY: Remedy("rosterd-is-not-ready", "rosterd status"),
    NOT_SERVING: Remedy("a-service-does-not-serve", _EXPLAIN),
    GUARD: Remedy("the-guard-is-engaged", "rosterd members"),
    GUARD_OVERRIDDEN: Remedy("the-guard-is-engaged", "rosterd members"),
    EDIT_REJECTED: Remedy("an-edit-is-rejected", "rosterd check"),
    ACTION_FAILED: Remedy("a-change-cannot-be-applied", "rosterd plan"),
    NOT_APPLIED: Remedy("a-change-cannot-be-applied", "rosterd plan"),
    CERTIFICATE: Remedy("a-certificate-is-rejected-or-expires", "rosterd check"),
    OPEN: Remedy("gossip-is-open", "serf keygen"),
    DISPLACED: Remedy("a-server-is-displaced", _EXPLAIN),
    BARRED: Remedy("a-server-is-barred", _EXPLAIN),
    FULL: Remedy("a-service-is-full", _EXPLAIN),
    EJECTED: Remedy("a-server-is-ejected", _EXPLAIN),
    CHECKS_IGNORED: Remedy("checks-are-ignored", _EXPLAIN),
    SPILLED: Remedy("a-zone-spills-over", _EXPLAIN),
    DAMPED: Remedy("a-server-is-damped", _EXPLAIN),
    QUARANTINED: Remedy("a-member-is-quarantined", _EXPLAIN),
    STRAY_STATE: Remedy("a-node-does-not-follow", _EXPLAIN),
    DOWN: Remedy("a-server-is-down", _EXPLAIN),
    KEPT: Remedy("a-server-is-kept", _EXPLAIN),
    MANUAL_STATE: Remedy("a-servers-state-was-set-manually", _EXPLAIN),
}
"""The remedies by `Trouble.kind`."""


def remedy_for(trouble: Trouble) -> Remedy:
    """Return the section and the complete command for this trouble, ready for a shell whatever the node is called."""
    remedy = REMEDIES[trouble.kind]
    if "NODE" not in remedy.command:
        return remedy
    command = remedy.command.replace("NODE", quote(trouble.node)) if trouble.node else "rosterd status"
    return Remedy(remedy.section, command)
