"""Adds and removes the backends of services at run time, which HAProxy supports from 3.4 on. Pure.

The config hash does not cover these backends, so they are compared with the parsed configuration of the worker.

- A new backend needs a `defaults` section that the worker already has, with the same lines. Otherwise, in older
  versions, and when the options of a backend change, HAProxy is reloaded.
- The server behind which requests wait comes and goes with its backend.
- Host names are mapped to a service once one of its servers has passed its first check, or none is awaited.
- A backend is removed like a server: first its host names go, then its servers finish their requests.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain, filterfalse

from rosterd.model import (
    Action,
    AddBackend,
    Backend,
    BackendSections,
    Desired,
    HostChange,
    Nothing,
    Plan,
    Reason,
    ReasonKind,
    Reload,
    RemoveBackend,
    Running,
    Runtime,
    SetWeight,
)
from rosterd.model.plan import FIRST_CHECK, OWN_CHECK
from rosterd.model.running import WAIT_SERVER, WAIT_SERVER_ID
from rosterd.proxy.config_text.lines import without_sections
from rosterd.proxy.config_text.parser import section_names
from rosterd.proxy.runtime_api.actions import is_word
from rosterd.proxy.runtime_api.master import BACKENDS_SINCE, version_of
from rosterd.reconcile.plan.running_config import RunningConfig


@dataclass(frozen=True, slots=True)
class BackendChanges:
    """The backends to make, the names of those to remove, and why the others need a reload."""

    new: tuple[AddBackend, ...] = ()
    gone: frozenset[str] = frozenset()
    reasons: tuple[Reason, ...] = ()


def backend_changes(
    desired: Desired, running: Running, config: RunningConfig, refused: Mapping[Action, str] | None
) -> BackendChanges:
    """Compare the backends of the desired text with those that HAProxy has.

    `refused` are the worker's answers to the actions that it rejected; None if only reloads are used.
    """
    if desired.contents is None or config.contents is None or desired.structure != running.structure:
        return BackendChanges()
    wanted = desired.contents.backends
    present = config.contents.backends
    gone = leaving_services(desired, running, config)
    if not gone and (wanted is present or _have_same_backends(wanted, present)):
        return BackendChanges()
    new = tuple(
        AddBackend(name, base, wanted.wait_servers.get(name, ()))
        for name, base in wanted.names.items()
        if name not in present.names
    )
    staying = (name for name in wanted.names if name in present.names)
    changed = [name for name in staying if _definition(wanted, name) != _definition(present, name)]
    reasons = [Reason(ReasonKind.STRUCTURE, f"service {name}: other options of its backend") for name in changed]
    if refused is None or version_of(running.version) < BACKENDS_SINCE:
        reasons += [Reason(ReasonKind.STRUCTURE, f"service {each.service} is new") for each in new]
        reasons += [Reason(ReasonKind.STRUCTURE, f"service {name} is removed") for name in sorted(gone)]
    else:
        reasons += _obstacles(new, gone, desired, config, refused)
    return BackendChanges(reasons=tuple(reasons)) if reasons else BackendChanges(new, gone)


def _have_same_backends(one: BackendSections, other: BackendSections) -> bool:
    return (one.names, one.bases, one.wait_servers) == (other.names, other.bases, other.wait_servers)


def _definition(backends: BackendSections, name: str) -> tuple[object, ...]:
    """Return all that a backend is made from, for comparison."""
    return backends.names[name], backends.base_of(name), backends.wait_servers.get(name)


def leaving_services(desired: Desired, running: Running, config: RunningConfig) -> frozenset[str]:
    """Return the backends that HAProxy has and the desired configuration has not.

    HAProxy shows the backends that have servers, which an earlier process may have left. `config` has the others.
    """
    contents = desired.contents
    if contents is None or desired.structure != running.structure:
        return frozenset()
    configured = config.contents.backends.names if config.contents else {}
    # The loop runs in C, since each plan makes it over all services.
    undesired = set(filterfalse(desired.lines.__contains__, chain(running.backends, configured)))
    if not undesired:
        return frozenset()
    sections = section_names(contents)
    return without_sections(undesired, sections) | (undesired.intersection(configured) - sections)


def with_leaving(desired: Desired, gone: frozenset[str]) -> Desired:
    """Return the desired state with an empty backend for each service that is `gone`, so that its servers drain."""
    if not gone or desired.contents is None:
        return desired
    wait_servers = {(name, WAIT_SERVER): WAIT_SERVER_ID for name in gone}
    static = {**desired.contents.template_servers, **wait_servers}
    backends = (*desired.backends, *(Backend(name, ()) for name in sorted(gone)))
    return replace(desired, backends=backends, contents=replace(desired.contents, template_servers=static))


def with_backends(plan: Plan, changes: BackendChanges, running: Running, config: RunningConfig) -> Plan:
    """Return the plan with the changes of backends; a reload brings them all, so nothing is done for them before."""
    new = frozenset(each.service for each in changes.new)
    if isinstance(plan, Reload):
        return without_servers_of(plan, new | changes.gone)
    hosts = config.contents.hosts if config.contents else {}
    still_routed = changes.gone.intersection(hosts.values()) if changes.gone else frozenset()
    unrouted = sorted(changes.gone - still_routed)
    empty = (name for name in unrouted if running.backends.get(name, {}).keys() <= {WAIT_SERVER})
    removed = tuple(_removal(name, config) for name in empty)
    if not (new or removed or still_routed):
        return plan
    rest = Runtime((), ()) if isinstance(plan, Nothing) else without_servers_of(plan, still_routed)
    return Runtime((*changes.new, *rest.actions, *removed), rest.waits)


def _removal(name: str, config: RunningConfig) -> RemoveBackend:
    return RemoveBackend(name, config.contents.backends.wait_servers.get(name, ()) if config.contents else ())


def awaiting_traffic(plan: Plan, running: Running) -> frozenset[str]:
    """Return the services of which no server takes traffic before its first check has a result."""
    if isinstance(plan, Nothing):
        return frozenset()
    awaited = frozenset(wait.service for wait in plan.waits if wait.what in (FIRST_CHECK, OWN_CHECK))
    get_weight = {each.service for each in plan.actions if isinstance(each, SetWeight) and each.weight > 0}
    return frozenset(
        name
        for name in awaited - get_weight
        if not any(each.serves for each in running.backends.get(name, {}).values())
    )


def _obstacles(
    new: tuple[AddBackend, ...],
    gone: frozenset[str],
    desired: Desired,
    config: RunningConfig,
    refused: Mapping[Action, str],
) -> Iterator[Reason]:
    """Yield the reasons why these backends cannot be added or removed at run time."""
    bases = config.contents.backends.bases if config.contents else {}
    wanted = desired.contents.backends.bases if desired.contents else {}
    for action in new:
        if action.base in wanted and wanted[action.base] != bases.get(action.base):
            detail = f"service {action.service} is new, with options that no other service has"
            yield Reason(ReasonKind.STRUCTURE, detail)
        elif not is_word(action.base):
            yield Reason(ReasonKind.STRUCTURE, f"service {action.service}: {action.base!r} cannot be part of a command")
    actions: tuple[AddBackend | RemoveBackend, ...] = (*new, *(_removal(name, config) for name in sorted(gone)))
    for each in actions:
        if each in refused:
            yield Reason(ReasonKind.COMMAND_REJECTED, f"service {each.service}: HAProxy refused: {refused[each]}")


def without_servers_of(plan: Reload | Runtime, services: frozenset[str]) -> Reload | Runtime:
    """Return the plan without the changes of servers of these services."""
    if not services:
        return plan
    actions = tuple(each for each in plan.actions if each.service not in services or isinstance(each, HostChange))
    return replace(plan, actions=actions, waits=tuple(each for each in plan.waits if each.service not in services))
