"""Log events as sentences such as "web3 joined", for the page, `rosterd top` and `rosterd events`.

The input is the JSON of `/v1/events`. The results are plain text; the caller escapes them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from rosterd.api.acme_wording import with_url_once
from rosterd.api.deploys import deploys_in
from rosterd.api.wording import Json, Mood, duration

_SENTENCES = {
    "member.joined": "{who} joined",
    "member.returned": "{who} rejoined",
    "member.updated": "{who} changed",
    "member.leaving": "{who} is leaving",
    "member.left": "{who} left",
    "member.failed": "{who} stopped responding to gossip",
    "member.unseen": "{who} disappeared from the member list",
    "member.reaped": "{who} expired from the member list",
    "missing_node.noted": "{who} at {address} is missing",
    "missing_node.joined": "{who} answers again",
    "members.changed": "{who} {change}",
    "members.unhealthy": "{who} {change}",
    "server.down": "{who} went down",
    "server.up": "{who} came up",
    "server.released": "{who} no longer kept",
    "server.displaced": "{who} displaced by {by}",
    "server.ejected": "{who} ejected for errors",
    "server.damped": "{who} damped for flapping",
    "server.manual_state_set": "{who} set to {state} manually",
    "servers.changed": "{changes}",
    "sessions.cut": "{who}: {sessions} sessions closed at the drain timeout",
    "service.down": "service {service} went down",
    "service.up": "service {service} came up",
    "service.degraded": "service {service} degraded: {errors} of {requests} requests got a 5xx response",
    "service.recovered": "service {service} recovered",
    "service.declared": "service {service} declared for {routes}",
    "service.vacated": "service {service} has no members left",
    "service.forgotten": "service {service} forgotten",
    "declaration.refused": "declaration of {service} refused",
    "balancers.rules_diverged": "rules differ",
    "tag.unused": "unused tag on {members}",
    "service.maintenance_switched": "service {service} {maintenance}",
    "deploy.started": "deploy of {deploy} started by {owner}",
    "deploy.switched": "{deploy} switched to its new version",
    "deploy.kept": "{deploy} keeps its new version",
    "deploy.undone": "{deploy} is back on its old version",
    "deploy.abandoned": "deploy of {deploy} left unfinished",
    "canary.rolled_back": "canary {service} rolled back",
    "canary.resumed": "canary {service} gets requests again",
    "canary.unwatched": "canary {service} has nothing to be compared with",
    "acme.certificate_issued": "certificate for {name} issued",
    "acme.name_not_ordered": "no certificate ordered for {name}",
    "acme.order_failed": "certificate order for {name} failed",
    "acme.ca_failed": "request to the ACME CA failed",
    "service.filled": "{service} reached max_servers = {max_servers}",
    "service.panic_started": "{service} entered panic mode",
    "service.panic_ended": "{service} left panic mode",
    "zone.spilled_over": "{service} spills over from zone {zone}",
    "zone.recovered": "{service} is back in zone {zone}",
    "operator.acted": "{user} ran {act}",
    "config.candidate_loaded": "{edited} changed",
    "config.candidate_rejected": "edit rejected",
    "config.candidate_accepted": "edit accepted",
    "config.service_removed": "service {services} removed",
    "config.name_deprecated": "{old} is deprecated: {remedy}",
    "config_file.updated": "configuration file written",
    "settings.restart_needed": "restart rosterd to apply {keys}",
    "site_certificates.changed": "certificates updated",
    "site_certificate.rejected": "certificate {file} rejected",
    "proxy.reached": "connected to HAProxy {version}",
    "proxy.waiting": "waiting for HAProxy",
    "proxy.lost": "HAProxy unreachable",
    "proxy.drifted": "HAProxy was changed externally; restoring",
    "agent.reached": "connected to the Serf agent",
    "agent.waiting": "waiting for the Serf agent",
    "agent.lost": "Serf agent unreachable",
    "daemon.started": "rosterd {version} started",
    "loop.lagged": "event loop lagged by {lag_s} s",
    "problem.raised": "{kind}: {text}",
    "problem.cleared": "ended: {kind}: {text}",
    "text.not_applied": "configuration partly not applied",
    "text.applied": "configuration fully applied",
}
"""Any other event reads as its subject and the words of its name."""

_NOUNS = {"proxy": "HAProxy", "daemon": "rosterd", "guard": "isolation guard", "visitors": "admin connections"}

_BOOKKEEPING = frozenset(
    {"config_file.updated", "member.reaped", "agent.waiting", "proxy.waiting", "server.released", "loop.lagged"}
    | {"problem.raised", "problem.cleared"}  # screens show the present problems above the changes
)

_SERVER_PROBLEMS = ("server.down", "server.kept", "server.ejected", "server.damped", "member.failed", "member.unseen")
_ENDED_WITH_MEMBER = (*_SERVER_PROBLEMS, "missing_node.noted")
_RESOLVES = {
    "server.up": ("server.down",),
    "server.released": ("server.kept",),
    "server.readmitted": ("server.ejected",),
    "server.admitted": ("server.damped",),
    "server.manual_state_cleared": ("server.manual_state_set",),
    "member.joined": ("missing_node.noted",),
    "member.returned": ("member.failed", "member.unseen", "server.kept", "missing_node.noted"),
    "member.left": _ENDED_WITH_MEMBER,
    "missing_node.joined": ("missing_node.noted",),
    "service.up": ("service.down", "service.degraded"),
    "service.recovered": ("service.degraded",),
    "service.maintenance_switched": ("service.degraded",),
    "canary.rolled_back": ("service.degraded",),
    "canary.resumed": ("canary.rolled_back",),
    "deploy.started": ("deploy.abandoned", "deploy.undone"),
    "acme.certificate_issued": ("acme.order_failed",),
    "service.forgotten": ("service.down", "service.degraded", "declaration.refused"),
    "service.panic_ended": ("service.panic_started",),
    "balancers.agreed": ("balancers.diverged", "balancers.rules_diverged"),
    "zone.recovered": ("zone.spilled_over",),
    "guard.released": ("guard.engaged", "guard.overridden"),
    "config.candidate_accepted": ("config.candidate_rejected", "reload.failed"),
    "proxy.reloaded": ("reload.failed", "reload.postponed"),
    "proxy.reached": ("proxy.lost", "runtime.failed"),
    "agent.reached": ("agent.lost", "members.went_stale"),
}
"""The earlier events about the same subject that an event makes history, so that they are no longer highlighted."""

_DETAILS = {"commands": "", "reasons": "", "lines_removed": "- ", "lines_added": "+ ", "warnings": ""}
"""List fields that are shown line by line, each with its prefix."""


@dataclass(frozen=True, slots=True)
class Change:
    """An entry of the recent changes. `mood` is GOOD unless it reports a problem that has not been resolved since.

    A deploy has the changes that it consists of as `steps`, oldest first.
    `node` names the node that a problem is about, for a link to its explanation.
    """

    key: str
    time: str
    text: str
    mood: Mood
    details: tuple[str, ...] = ()
    steps: tuple[Change, ...] = ()
    node: str = ""


def sentence(event: Json) -> str:
    name = str(event.get("event", ""))
    fields = {key: ", ".join(map(str, value)) if isinstance(value, list) else value for key, value in event.items()}
    edited = [*_listed(event, "settings"), *(["template"] if event.get("template") else [])]
    fields |= {"who": _who(event), "edited": ", ".join(edited) or "configuration"}
    fields["maintenance"] = "closed for maintenance" if event.get("on") else "reopened"
    try:
        text = (_SENTENCES.get(name) or _SENTENCES[_singular(name)]).format_map(fields)
    except KeyError:  # also an event of another version, with other fields
        noun, _, verb = name.replace("_", " ").partition(".")
        text = f"{fields['who'] or _NOUNS.get(noun, noun)} {verb}"
    # The detail of other member events is only the address.
    detail = "detail" if name in {"member.updated", "member.quarantined"} else "error"
    keys = "reason", detail, "reasons", "differences"
    why = next((str(fields[key]) for key in keys if fields.get(key)), "")
    if name == "acme.order_failed":
        why = with_url_once(why)
    return "{}: {}".format(text, why.partition("\n")[0]) if why else text


def changes(events: Iterable[Json], limit: int) -> Sequence[Change]:
    """Return what an operator would call a change, newest first. A problem that lasts is never folded into a deploy."""
    ordered = sorted(events, key=lambda event: str(event.get("time", "")))
    entries = _entries(ordered)
    moods = _moods(ordered)

    def change(event: Json) -> Change:
        details = tuple(line for each in entries[id(event)] for line in _details(each))
        mood = moods[id(event)]
        node = "" if mood is Mood.GOOD else str(event.get("member") or event.get("node") or "")
        return Change(str(event.get("id")), str(event.get("time", "")), sentence(event), mood, details, node=node)

    listed = [event for event in ordered if id(event) in entries]
    routine = (event for event in listed if moods[id(event)] is Mood.GOOD)
    deploys = {id(step): each for each in deploys_in(routine, ordered) for step in each.steps}
    found: list[Change] = []
    for event in reversed(listed):
        if len(found) >= limit:
            break
        if (deploy := deploys.get(id(event))) is None:
            found.append(change(event))
        elif event is deploy.steps[-1]:
            steps = tuple(map(change, deploy.steps))
            # The key of the first step stays while the deploy goes on, so the page keeps it open.
            found.append(Change(steps[0].key, steps[-1].time, deploy.text, Mood.GOOD, steps=steps))
    return found


def _entries(ordered: Sequence[Json]) -> Mapping[int, Sequence[Json]]:
    """Return the events of each entry, by the `id` of the one that names it.

    The runtime commands of a trace are details of the event that caused them.
    """
    causes: dict[object, Json] = {}
    entries: dict[int, list[Json]] = {}
    leaving: dict[object, int] = {}
    for event in ordered:
        name = _singular(str(event.get("event")))
        trace = event.get("trace")
        if name == "server.changed" and trace in causes:
            entries.get(id(causes[trace]), []).append(event)
        elif name not in _BOOKKEEPING and not _only_weights(event):
            entries[id(event)] = [event]
            if name == "member.leaving":
                leaving[event.get("member")] = id(event)
            elif name == "member.left":  # one change, although two traces
                entries[id(event)][:0] = entries.pop(leaving.pop(event.get("member"), 0), ())
            if trace and (name.startswith("member") or trace not in causes):
                causes[trace] = event
    return entries


def _moods(ordered: Sequence[Json]) -> Mapping[int, Mood]:
    """Return the mood of each event by its `id`: GOOD if a later one has resolved it."""
    found: dict[int, Mood] = {}
    resolved: set[tuple[str, object]] = set()
    for event in reversed(ordered):
        name = _singular(str(event.get("event")))
        subjects = _subjects(event)
        is_resolved = (
            all((name, subject) in resolved for subject in subjects) or (name, event.get("node", "")) in resolved
        )
        found[id(event)] = Mood.GOOD if is_resolved else mood_of(event)
        ended = _RESOLVES.get(f"member.{event.get('change')}" if name == "members.changed" else name, ())
        resolved.update((each, subject) for each in ended for subject in subjects)
        if "missing_node.noted" in ended:  # the node may have returned under another Serf name
            resolved.update((each, event.get("node")) for each in ("missing_node.noted", "member.failed"))
        if name == "operator.acted" and str(event.get("act")).startswith("forget "):
            resolved.update((each, event["act"].removeprefix("forget ")) for each in _ENDED_WITH_MEMBER)
    return found


def mood_of(event: Json) -> Mood:
    return {"warning": Mood.WARN, "error": Mood.BAD, "critical": Mood.BAD}.get(event.get("level", ""), Mood.GOOD)


def _singular(name: str) -> str:
    return name.replace("servers.", "server.")


def _listed(event: Json, key: str) -> Sequence[str]:
    value = event.get(key)
    return [str(each) for each in value] if isinstance(value, list | tuple) else ()


def _only_weights(event: Json) -> bool:
    """True for a step of slow start or spillover; there are many, and the servers' rows show the result."""
    commands = _listed(event, "commands") if event.get("event") == "servers.changed" else ()
    return bool(commands) and all(each.startswith("set ") and " weight " in each for each in commands)


def _subjects(event: Json) -> Sequence[str]:
    subjects = (event.get(key) for key in ("member", "server", "service", "name", "node"))
    return _listed(event, "names") or [str(next(filter(None, subjects), None))]


def _who(event: Json) -> str:
    if "member" in event or event.get("node"):
        return str(event.get("node") or event["member"])
    if "members_total" in event:
        return f"{event['members_total']} members"
    if "servers_total" in event:
        return f"{event['servers_total']} servers of {event.get('service')}"
    return "/".join(str(event[key]) for key in ("service", "server") if event.get(key))


def _details(event: Json) -> Iterator[str]:
    seconds = event.get("wake_to_applied_s")
    took = f"applied in {f'{seconds * 1000:.0f} ms' if seconds < 1 else duration(seconds)}" if seconds else ""
    trace = f"trace {event['trace']}" if event.get("trace") else ""
    yield ", ".join(filter(None, (str(event.get("event")), trace, took, str(event.get("effect", "")))))
    yield from [str(event["detail"])] if event.get("detail") else ()
    yield from str(event.get("error") or "").splitlines()[1:]
    yield from (f"{sign}{line}" for key, sign in _DETAILS.items() for line in _listed(event, key))
