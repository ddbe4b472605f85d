"""Away servers: the lines that HAProxy keeps for members that are away with a manual state.

A playbook that reboots a machine sends `enable server` before the agent is back, so HAProxy has to know the name.
These lines are no part of a decision. They are added to its backends last, and give way to every other server. So
no rule counts them, and nothing that reads the decision shows them.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from rosterd.members.table import Table
from rosterd.members.validation import template_tags
from rosterd.model import Backend, Entry, Server, ServerKey, Status, member_of
from rosterd.policy.candidates import Ports, endpoint_of
from rosterd.policy.decision import Decision, untracked
from rosterd.policy.inputs import PolicyInput
from rosterd.policy.rules import replaces
from rosterd.settings import ServiceSettings

MAX_AWAY_SERVERS: Final = 100


def away_lines(decision: Decision, table: Table, ports: Ports, view: PolicyInput) -> Mapping[ServerKey, Server]:
    """Return the newest of `view.away` that fit beside the decision's servers."""
    if not view.away:
        return {}
    services = {service.name: service for service in ports.matching.services}
    fitting: dict[ServerKey, Server] = {}
    for key, line in view.away.items():
        service = services.get(key[0])
        if service is None or key in view.forgotten or _collides(line, service.name, decision, view):
            continue
        if not _is_address_reused(line, service, table, ports):
            fitting[key] = replace(line, tags=template_tags(line.tags, service.tags))
    newest = dict(list(fitting.items())[-MAX_AWAY_SERVERS:])
    backends = with_away(decision.backends, newest)
    tracking_nothing = frozenset(untracked(backends, view.tracked_services))
    return {key: line for key, line in newest.items() if key not in tracking_nothing}


def with_away(backends: Iterable[Backend], away: Mapping[ServerKey, Server]) -> tuple[Backend, ...]:
    """Return the backends with these lines added."""
    by_service: dict[str, dict[str, Server]] = {}
    for (service, name), line in away.items():
        by_service.setdefault(service, {})[name] = line
    return tuple(
        each.with_servers(by_service[each.service], ()) if each.service in by_service else each for each in backends
    )


def _collides(line: Server, service: str, decision: Decision, view: PolicyInput) -> bool:
    """Return whether another server of the service has the line's name, id or endpoint."""
    static = view.template_servers.get(service, {})
    taken = decision.taken[service]
    has_its_name = line.name in decision.lines[service] or line.name in static
    has_its_id = line.id in taken.ids or line.id in static.values()
    return has_its_name or has_its_id or endpoint_of(line) in taken.endpoints


def _is_address_reused(line: Server, service: ServiceSettings, table: Table, ports: Ports) -> bool:
    """Return whether an alive member shows that the line's address leads to something else now."""
    old = table.entry_of(line.name) or Entry(member_of(line.name), Status.UNSEEN, 0.0, None, None)
    neighbours = (table.entries[name] for name in table.alive_at.get(line.address, ()) if name != old.name)
    return any(replaces(new, old, service, line, ports) for new in neighbours)
