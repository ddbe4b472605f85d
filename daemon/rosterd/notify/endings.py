"""Decides what has become of a problem that the status no longer has. Pure.

A problem also vanishes if its subject is gone, is no longer watched, or has a worse problem. So each kind has a rule,
with one of three results:

- `_well`: there is evidence that the subject works. Only this is sent as resolved.
- `_other`: the problem is over without that. The text says what is known.
- None: the problem may only be hidden, so it has not ended.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from rosterd.api import schema, wording
from rosterd.api.problems import kinds
from rosterd.api.wording import counted, states_in
from rosterd.escaping import first_few
from rosterd.model.counters import NOTHING
from rosterd.notify.evidence import Evidence
from rosterd.notify.incidents import Ending, Finding

MIN_GOOD_RESPONSES: Final = 5
MAX_NAMED: Final = 5

_well = partial(Ending, is_well=True)
_other = partial(Ending, is_well=False)


def ending_of(finding: Finding, seen: Evidence) -> Ending | None:
    """Return what has become of a problem that is not among `seen.problems`; None if that cannot be told yet."""
    if finding.kind in _OF_SERVICES:
        return _of_service(finding, seen)
    if finding.kind in _OF_MEMBERS:
        return _OF_MEMBERS[finding.kind](finding, seen) if seen.status["agent"]["reachable"] else None
    if finding.kind in _OF_BALANCER:
        return _OF_BALANCER[finding.kind](finding, seen)
    return _other(f"this version of rosterd does not watch for `{finding.kind}`")


def is_about_servers(kind: str) -> bool:
    """Return whether the subject of this kind is a service, and the problem lies in its servers."""
    return kind in _OF_SERVICES


# --- services ---------------------------------------------------------------------------------------------------


def _of_service(finding: Finding, seen: Evidence) -> Ending | None:
    name = finding.subject
    service = seen.services.get(name)
    if service is None:
        return _other(f"{name} is no longer a service") if seen.status["agent"]["reachable"] else None
    if wording.is_idle(service):
        return _other(f"{name} has no members, which may_be_empty allows")
    if not service["serving"] and finding.kind != kinds.DOWN.word:
        needs_server = not (wording.canary_of(service) or wording.canary_serving(service))
        return None if needs_server else _other(f"{name} has no server up; another service gets its requests")
    return _OF_SERVICES[finding.kind](finding, service, seen)


def _share_up(service: schema.Service) -> str:
    states = states_in(service)
    if not states.total():
        return f"{service['name']} has no server left"
    return f"{service['name']} has {states['up']} of {counted(states.total(), 'server')} up"


def _outage(finding: Finding, service: schema.Service, seen: Evidence) -> Ending | None:
    if wording.has_only_static_up(service):
        return _other(f"only static servers take the requests of {finding.subject}")
    if service["checks_ignored"]:
        return _other(f"{finding.subject} sends its requests to servers that fail their health checks")
    since = seen.responses.get(finding.subject, NOTHING)
    if service["degraded"] or since.errors > since.served:
        return _other(f"{finding.subject} has a server up again, but requests still fail")
    if len(seen.unchecked_in(finding.subject)) == service["serving"]:
        return _other(f"{finding.subject} sends its requests to servers without a health check")
    return _well(f"{finding.subject} serves again; {_share_up(service)}") if states_in(service)["up"] else None


def _number_up(_: Finding, service: schema.Service, seen: Evidence) -> Ending | None:
    if wording.surplus_up(service) or wording.has_too_few(service):
        return None
    up = first_few(seen.servers_in(service["name"], "up"), MAX_NAMED)
    ending = _other if service["checks_ignored"] else _well
    return ending(f"{_share_up(service)}, as its settings ask: {up}")


def _panic(finding: Finding, service: schema.Service, _: Evidence) -> Ending:
    ending = _other if wording.failed_in(service) else _well
    return ending(f"the health checks of {finding.subject} count again; {_share_up(service)}")


def _degraded(finding: Finding, service: schema.Service, seen: Evidence) -> Ending:
    name = finding.subject
    since = seen.responses.get(finding.subject, NOTHING)
    figures = f"{since.errors} of {counted(max(since.total, since.errors), 'request')} failed since then"
    if since.served >= MIN_GOOD_RESPONSES and since.ratio <= finding.error_limit:
        return _well(f"{name} responds well again; {figures}")
    if since.served >= MIN_GOOD_RESPONSES:
        return _other(f"{name} no longer counts as degraded, but {figures}")
    detail = figures if since.total else "no request has come since"
    return _other(f"{name} has too little traffic to tell whether it works; {detail}; {_share_up(service)}")


def _rolled_back(finding: Finding, _service: schema.Service, _seen: Evidence) -> Ending:
    return _other(f"{finding.subject} is no longer rolled back, since its servers or its settings have changed")


_FATES: Final = {
    "up": "up again",
    "down": "still down, as expected_up allows",
    "unchecked": "in use without a health check",
    "drain": "drained",
    "maint": "in maintenance",
}


def _servers_down(finding: Finding, service: schema.Service, seen: Evidence) -> Ending | None:
    if service["checks_ignored"]:  # HAProxy then shows failed servers as up
        return None
    states = {name: state for state in (*_FATES, "unknown") for name in seen.servers_in(finding.subject, state)}
    states |= dict.fromkeys(seen.unchecked_in(finding.subject), "unchecked")
    by_state: dict[str, list[str]] = {}
    for name in finding.names:
        by_state.setdefault(states.get(name, "gone"), []).append(name)
    if "unknown" in by_state or ("down" in by_state and not wording.expects_down(service)):
        return None
    fates = [
        f"{first_few(names, MAX_NAMED)} {'are' if names[1:] else 'is'} {_FATES.get(state, state)}"
        for state, names in by_state.items()
    ]
    ending = _well if by_state.keys() == {"up"} else _other
    return ending("; ".join([*fates, _share_up(service)]))


# --- members and hosts ------------------------------------------------------------------------------------------


def _is_missing(node: str, seen: Evidence) -> bool:
    return any(row["node"] == node for row in seen.status["missing_nodes"])


def _missing(finding: Finding, seen: Evidence) -> Ending | None:
    node = finding.subject
    if _is_missing(node, seen):
        return None
    if node in seen.alive:
        return _well(f"{node} is back")
    return _other(f"{node} is not back, and no longer expected; it was replaced or forgotten, or a week has passed")


def _of_host(finding: Finding, seen: Evidence) -> Ending | None:
    """Judge a problem that a host reports, of itself or of a container. A dead host reports none."""
    container, _, host = finding.subject.rpartition("@")
    if host not in seen.alive:
        return None if _is_missing(host, seen) else _other(f"{host} is out of the cluster, and reports nothing")
    if not container:
        return _well(f"{host} reports no problem of its own any more")
    if finding.subject in seen.alive:
        return _well(f"{container} runs on {host}, and is no longer {finding.kind}")
    return _other(f"{host} no longer reports {container} as {finding.kind}; it may have been replaced or removed")


def _of_named_members(good_news: str, finding: Finding, seen: Evidence) -> Ending:
    if gone := [name for name in finding.names if name not in seen.alive]:
        return _other(f"the cluster no longer has {first_few(gone, MAX_NAMED)}")
    return Ending(good_news.format(subject=finding.subject), is_well=bool(finding.names))


def _guard(_: Finding, seen: Evidence) -> Ending:
    if seen.status["guard"]:
        return _other("the isolation guard is engaged again")
    if seen.status["guard_overridden"]:
        return _other("the isolation guard is overridden, and its cause lasts")
    ending = _other if seen.status["missing_nodes"] else _well
    return ending("the balancer no longer seems to be cut off")


def _unfinished(finding: Finding, seen: Evidence) -> Ending | None:
    if any(row["name"] == finding.subject for row in seen.status["deploys"]):
        return None
    return _other(f"{finding.subject} no longer runs two versions")


# --- the balancer -----------------------------------------------------------------------------------------------


def _backend(finding: Finding, seen: Evidence) -> Ending:
    name = finding.subject
    row = next((each for each in seen.status["other_backends"] if each["name"] == name), None)
    if row is None:
        return _other(f"backend {name} was removed, has become a service, or is no longer watched")
    if not row["serving"]:
        return _other(f"backend {name} still serves nobody, but its servers were taken out on purpose")
    if len(seen.unchecked_in(name)) == row["serving"]:
        return _other(f"backend {name} sends its requests to servers without a health check of their own")
    still_down = f"; still down: {first_few(row['failed'], MAX_NAMED)}" if row["failed"] else ""
    return _well(f"backend {name} serves again; it has {counted(row['serving'], 'server')} up{still_down}")


def _certificate(finding: Finding, seen: Evidence) -> Ending:
    rows = (*seen.status["certificates"]["files"], *seen.status["other_certificates"])
    row = next((each for each in rows if each["file"] == finding.subject), None)
    if row is None or row["expires_at"] is None:
        return _other(f"the status no longer has a certificate for {finding.subject}")
    ending = _other if row["error"] else _well
    return ending(f"HAProxy's certificate for {finding.subject} is valid until {row['expires_at'][:10]}")


def _acme(finding: Finding, seen: Evidence) -> Ending | None:
    acme = seen.status["acme"]
    name = finding.subject
    if acme is None:
        return _other("automatic certificates are switched off")
    if acme["error"]:
        return None
    if not name:
        return _well("the ACME account and its files can be used again")
    state = next((row["state"] for row in acme["names"] if row["name"] == name), None)
    if state in ("failed", "pending"):
        return None
    return (
        _well(f"{name} has a new certificate") if state == "valid" else _other(f"no order for {name} is due any more")
    )


def _change(_: Finding, seen: Evidence) -> Ending | None:
    """Judge a change that was not applied. Its next attempt may be under way, or fail at another stage."""
    status = seen.status
    if status["action_error"] or status["blueprint"]["error"] or status["plan"]["action"] in ("reload", "unknown"):
        return None
    if status["plan"]["left"]:
        return _other("changes are accepted, but HAProxy still differs from the desired configuration")
    return _well("HAProxy runs the present settings and template")


def _file(finding: Finding, seen: Evidence) -> Ending | None:
    file = finding.subject
    if any(row["file"] == file for row in seen.status["changed_files"]):
        return None
    if file in seen.watched_files:
        return _well(f"HAProxy has loaded {file}")
    return _other(f"{file} is no longer in use, or no longer watched")


def _rpc_key(_: Finding, seen: Evidence) -> Ending | None:
    return _well("the settings have the RPC key that the agent accepts") if seen.status["agent"]["reachable"] else None


def _hand_edit(_: Finding, seen: Evidence) -> Ending | None:
    return _well("HAProxy runs the generated file again") if seen.status["haproxy"]["reachable"] else None


def _readiness(_: Finding, seen: Evidence) -> Ending | None:
    return _well("the balancer is ready") if seen.status["ready"] else None


def _always(text: str, *, is_well: bool = True) -> _Rule:
    """Return the rule of a kind that can vanish in one way only, or whose ways the status cannot tell apart."""
    return lambda finding, _: Ending(text.format(subject=finding.subject), is_well)


_Rule = Callable[[Finding, Evidence], Ending | None]

_OF_SERVICES: Final[Mapping[str, Callable[[Finding, schema.Service, Evidence], Ending | None]]] = {
    kinds.NOT_SERVING.word: _outage,
    kinds.REMOVED.word: _outage,
    kinds.ONLY_STATIC.word: _outage,
    kinds.TOO_FEW.word: _number_up,
    kinds.TOO_MANY.word: _number_up,
    kinds.CHECKS_IGNORED.word: _panic,
    kinds.DEGRADED.word: _degraded,
    kinds.ROLLED_BACK.word: _rolled_back,
    kinds.DOWN.word: _servers_down,
}
_OF_MEMBERS: Final[Mapping[str, _Rule]] = {
    kinds.MISSING.word: _missing,
    kinds.HOST.word: _of_host,
    kinds.REFUSED.word: _of_host,
    kinds.CRASHING.word: _of_host,
    kinds.DECLARATION.word: partial(_of_named_members, "no declaration of {subject} is refused any more"),
    kinds.UDP_BLOCKED.word: partial(_of_named_members, "gossip loses no UDP packets any more"),
    kinds.GUARD.word: _guard,
    kinds.GUARD_OVERRIDDEN.word: _guard,
    kinds.RULES_DIFFER.word: _always("the balancers that respond have the same rules", is_well=False),
    kinds.SAME_COOKIE.word: _always("no two alive members have the same cookie in {subject} any more"),
    kinds.UNFINISHED.word: _unfinished,
    kinds.STILL_OUT.word: _always("{subject} is away again, or has no manual state", is_well=False),
    kinds.AGENT.word: _always("the Serf agent responds again"),
}
"""These need the Serf agent."""
_OF_BALANCER: Final[Mapping[str, _Rule]] = {
    kinds.HAPROXY.word: _always("HAProxy responds again"),
    kinds.PAUSED.word: _always("{subject} takes clients again"),
    kinds.NOT_READY.word: _readiness,
    kinds.BACKEND_DOWN.word: _backend,
    kinds.CERTIFICATE.word: _certificate,
    kinds.ACME.word: _acme,
    kinds.ACTION_FAILED.word: _change,
    kinds.EDIT_REJECTED.word: _change,
    kinds.FUTILE_RELOAD.word: _change,
    kinds.NOT_APPLIED.word: _change,
    kinds.FILE_REJECTED.word: _file,
    kinds.STALE_MOUNT.word: _always("rosterd no longer reads a stale mount at {subject}"),
    kinds.NEW_FINDING.word: _always("an edit has removed {subject}, or rosterd has restarted with it", is_well=False),
    kinds.HAND_EDIT.word: _hand_edit,
    kinds.RPC_KEY.word: _rpc_key,
    kinds.CLOSED_CHECK_PORT.word: _always("keepalived no longer checks a port without a `bind` line"),
    kinds.REPLACING.word: _always("no container of the balancer is paused any more"),
    kinds.DISK_FULL.word: _always("the disk has room again"),
    kinds.MESSAGE_WAITS.word: _always("no message waits any more"),
}
