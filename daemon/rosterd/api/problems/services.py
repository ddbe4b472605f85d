"""Finds the problems of whole services: who takes their requests, how these end, and their releases."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from rosterd.api import wording
from rosterd.api.problems import kinds
from rosterd.api.problems.kinds import Problem
from rosterd.api.problems.manual_notes import how_to_end
from rosterd.api.server_names import by_machine, joint_name
from rosterd.api.wording import counted, states_in
from rosterd.escaping import first_few
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema

MAX_NAMED: Final = 3


def of_services(status: schema.Facts) -> Iterator[Problem]:
    if not status["haproxy"]["reachable"]:
        return
    # A deploy runs two versions side by side.
    in_deploy = {name for deploy in status["deploys"] for name in deploy["services"]}
    for service in status["services"]:
        if wording.is_idle(service):
            continue
        fallback = _fallback(service)
        if fallback:
            yield fallback
        yield from _outage(service, status["untagged"], has_fallback=fallback is not None)
        yield from _number_up(service, is_in_deploy=service["name"] in in_deploy)
        yield from _shifted_traffic(service)


def _fallback(service: schema.Service) -> Problem | None:
    name = service["name"]
    states = states_in(service)
    canary = service["canary"]
    if wording.has_only_static_up(service):
        text = f"{name}: no member is up; only static servers take requests"
        manual = _manual_states(service)
        return Problem(kinds.ONLY_STATIC, name, f"{text}; {manual}" if manual else text)
    if (main := wording.canary_of(service)) and states["down"] and not states["up"]:
        return Problem(kinds.CANARY_DOWN, name, f"{name}: no server is up; {main} takes its requests")
    if canary and wording.has_only_canary_up(service):
        return Problem(kinds.ONLY_CANARY, name, f"{name}: no server is up; {canary['name']} takes its requests")
    return None


def _outage(service: schema.Service, untagged: Sequence[str], *, has_fallback: bool) -> Iterator[Problem]:
    name = service["name"]
    has_stand_in = has_fallback or wording.canary_of(service) or wording.is_switched(service)
    has_none_up = not (states_in(service)["up"] or wording.has_serving_leaver(service) or has_stand_in)
    if wording.is_removed(service):
        text = f"{name}: its containers were stopped, and clients get 503; {_how_to_forget(name)}"
        yield Problem(kinds.REMOVED, name, text, is_listed=has_none_up)
    elif has_none_up and service["overloaded"] and states_in(service)["down"] and wording.is_down(service):
        remedy = wording.limit_connections(service["server_maxconn"])
        text = f"{name} has no server up, and is probably overloaded: {remedy}"
        yield Problem(kinds.OVERLOADED, name, text)
    elif has_none_up:
        kind = kinds.NOT_SERVING if wording.is_down(service) else kinds.NONE_CHECKED
        text = f"{name} {_why_none_is_up(service)}"
        if untagged and not states_in(service).total():
            text += f"; members without any tag: {first_few(untagged, MAX_NAMED)}"
        yield Problem(kind, name, text)
    elif wording.is_down(service):
        has_up = bool(states_in(service)["up"])
        text = f"{name} has no server that takes new requests{': all that are up have weight 0' if has_up else ''}"
        yield Problem(kinds.NOT_SERVING, name, text, is_listed=False)


def _why_none_is_up(service: schema.Service) -> str:
    name = service["name"]
    if service["forgotten_in_s"] is not None:
        return f"has no members: `{advice.rosterd('explain', name)}` says what became of them; {_how_to_forget(name)}"
    states = states_in(service)
    manual = _manual_states(service)
    if not states.total():
        return "has no servers"
    if states["drain"] + states["maint"] == states.total():
        return f"has no server in use: {manual or 'all are drained or in maintenance'}"
    if not manual:
        return "has no healthy server"
    down = [row["name"] for row in service["servers"] if wording.state_of(row)[0] == "down"]
    cause = f"{first_few(down, MAX_NAMED)} {'are' if down[1:] else 'is'} down, and " if down else ""
    return f"has no healthy server in use: {cause}{manual}"


def _manual_states(service: schema.Service) -> str:
    """Name the manual states of a service's members, and the command that ends the first; empty if there is none."""
    rows = [row for row in service["servers"] if row["manual_state"]]
    if not rows:
        return ""
    parts = []
    for state in sorted({row["state"] for row in rows}):
        machines = by_machine(row["name"] for row in rows if row["state"] == state)
        names = [joint_name(servers) for servers in machines.values()]
        parts.append(f"{state} was set manually for {first_few(names, MAX_NAMED)}")
    remedy = how_to_end(rows[0]["name"])
    if len(by_machine(row["name"] for row in rows)) > 1:
        remedy += ", and the same for the others"
    return "; ".join([*parts, remedy])


def _how_to_forget(name: str) -> str:
    return f"if it is gone for good, run `{advice.rosterd('forget', name)}`"


def _number_up(service: schema.Service, *, is_in_deploy: bool) -> Iterator[Problem]:
    name = service["name"]
    if wording.is_down(service) or wording.is_removed(service):
        return
    if wording.has_too_few(service):
        text = f"{name}: fewer servers take requests than min_servers = {service['min_servers']}"
        yield Problem(kinds.TOO_FEW, name, text, is_listed=False)
    elif (surplus := wording.surplus_up(service)) and not is_in_deploy:
        text = (
            f"{name} has {counted(states_in(service)['up'], 'server')} up, and expected_up = {service['expected_up']}"
        )
        yield Problem(kinds.TOO_MANY if surplus > 0 else kinds.FEWER_THAN_EXPECTED, name, text)


def _shifted_traffic(service: schema.Service) -> Iterator[Problem]:
    name = service["name"]
    for row in service["ejected"]:
        server = f"{name}/{row['server']}"
        text = f"{server}: {row['error_ratio']:.0%} of its responses were errors"
        yield Problem(kinds.EJECTED, server, text, for_s=row["for_s"], node=row["server"])
    if ignored := service["checks_ignored"]:
        text = f"{name}: too few servers are healthy, so health checks are ignored for {counted(ignored, 'server')}"
        yield Problem(kinds.CHECKS_IGNORED, name, text)
    if (zone := service["zone"]) and zone["spilled_ratio"] > 0:
        text = f"{name}: zone {zone['name']} is at {zone['serving_ratio']:.0%} capacity"
        yield Problem(kinds.SPILLED, name, f"{text}; {zone['spilled_ratio']:.0%} of requests go to other zones")


def of_other_backends(status: schema.Facts) -> Iterator[Problem]:
    for row in status["other_backends"]:
        if row["down"]:
            text = f"{row['name']} has no healthy server ({row['failed'][0]}: {row['down_reason']})"
            yield Problem(kinds.BACKEND_DOWN, row["name"], text, names=tuple(row["failed"]))


def of_logins(status: schema.Facts) -> Iterator[Problem]:
    for service in status["services"]:
        if auth_server := service["missing_auth_server"]:
            text = f"{service['name']}: there is no service {auth_server} for its login"
            remedy = "start the auth server, or correct forward_auth.service"
            yield Problem(kinds.NO_AUTH_SERVER, service["name"], f"{text}: {remedy}")


def of_responses(status: schema.Facts) -> Iterator[Problem]:
    for service in status["services"]:
        if degraded := service["degraded"]:
            text = f"{service['name']}: more than {degraded['limit'] * 100:g}% of its requests get a 5xx response"
            if service["overloaded"]:
                text += f", and it is probably overloaded: {wording.limit_connections(service['server_maxconn'])}"
            yield Problem(kinds.DEGRADED, service["name"], text, detail=f"{degraded['error_ratio']:.0%}")


def of_releases(status: schema.Facts) -> Iterator[Problem]:
    for deploy in status["deploys"]:
        if deploy["abandoned"]:
            version = "new" if deploy["phase"] in ("switched", "kept") else "old"
            text = f"{deploy['name']}: the {version} version serves, and both still run: run {advice.DEPLOY} again"
            yield Problem(kinds.UNFINISHED, deploy["name"], text)
    for service in status["services"]:
        if row := service["rollback"]:
            text = (
                f"{service['name']} failed {row['errors']} of {row['requests']} requests, {wording.canary_of(service)} "
                f"{row['main_errors']} of {row['main_requests']}: change its servers or canary_percent to try again"
            )
            yield Problem(kinds.ROLLED_BACK, service["name"], text)
