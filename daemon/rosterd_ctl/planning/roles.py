"""What the history changes about the kinds of a project's services. Pure.

The Compose file says what a service is today. The history makes sure that no edit of the file, and no rollback, gives
an older image to a service that has run as data.
"""

from collections.abc import Collection
from dataclasses import replace

from rosterd_ctl.project import guesses
from rosterd_ctl.project.model import APP, Kind, Project, Service
from rosterd_ctl.state.history import History

# --- a deploy ------------------------------------------------------------------------------------------------------


def project_to_deploy(project: Project, history: History, named: Collection[str]) -> Project:
    """Return a checkout's project with the kinds that this deploy gives its services."""
    known_data = {}
    for name in project.services:
        newest = history.project_with(name)
        if newest and newest.services[name].kind is Kind.DATA:
            known_data[name] = newest.services[name]
    services = dict(guesses.promote_apps(project, known_data).services)

    # A service may be missing from the list by mistake, so it stays data until a deploy names it.
    for name, released in known_data.items():
        service = services[name]
        is_left_out = service.kind in (Kind.SITE, Kind.WORKER) and not service.declared_kind
        if is_left_out and (service.follows_list or released.follows_list):
            kind = service.kind if name in named else Kind.DATA
            services[name] = replace(service, kind=kind).with_options({"follows_list": True})

    if asks_if_behind(history):
        services = {name: service.with_options({"asks_if_behind": True}) for name, service in services.items()}
    return replace(project, services=services)


def asks_if_behind(history: History) -> bool:
    """Return whether a history begins now, or began with a rosterctl that asks before half a release."""
    return history.current is None or any("asks_if_behind" in service.options for service in history.services.values())


def is_unlisted(service: Service) -> bool:
    """Return whether a service is not data by the list, and has no kind of its own."""
    return service.follows_list and not service.declared_kind


def leaves_data(service: Service, released: Project) -> bool:
    """Return whether this deploy makes a site or a worker of a data service that the list lacks."""
    before = released.services.get(service.name)
    was_data = before is not None and before.kind is Kind.DATA
    return was_data and is_unlisted(service) and service.kind is not Kind.DATA


def new_data(listed: Collection[str], history: History) -> list[str]:
    """Return those of the listed data services that the history still has as sites or workers."""
    released = history.services.items()
    return [name for name, service in released if name in listed and service.kind in (Kind.SITE, Kind.WORKER)]


def with_data(project: Project, names: Collection[str]) -> Project:
    """Return a released project in which these services are data."""
    services = dict(project.services)
    for name in names:
        as_data = replace(services[name], kind=Kind.DATA)
        services[name] = as_data.with_options({"kind": Kind.DATA.value, "follows_list": True})
    return replace(project, services=services)


# --- a rollback ----------------------------------------------------------------------------------------------------


def project_to_restore(target: Project, history: History, listed: Collection[str] = ()) -> Project:
    """Return an earlier project with today's data services. `listed` are those that the history lacks as such."""
    services = {}
    for name, service in target.services.items():
        services[name] = _with_current_role(service, history.services.get(name))
    staying = [
        service.name for service in (*services.values(), *history.services.values()) if service.kind is Kind.DATA
    ]
    staying += [name for name, service in target.services.items() if _predates_data(service, history)]

    project = replace(target, services=services)
    for name in (*staying, *listed):
        if newest := history.project_with(name):  # the current release may have dropped it
            project = project.with_services_of(newest, [name])
    return with_data(project, listed)


def _with_current_role(earlier: Service, current: Service | None) -> Service:
    """Return an earlier version of a service with the role that it has today.

    A key that corrects a guess holds for earlier releases too. And 0.5.0 has stored no upstreams.
    """
    if current is None:
        return earlier
    if current.declared_kind in (APP, Kind.WORKER) and earlier.kind in (Kind.DATA, Kind.WORKER):
        earlier = replace(earlier, kind=Kind.WORKER).with_options({"kind": current.declared_kind})
    if current.declared_kind == Kind.MIGRATION and earlier.kind is Kind.WORKER:
        earlier = replace(earlier, kind=Kind.MIGRATION).with_options({"kind": current.declared_kind})
    if current.upstreams and not earlier.upstreams:
        earlier = earlier.with_options({"upstreams": current.upstreams})
    return earlier


def _predates_data(earlier: Service, history: History) -> bool:
    """Return whether a version of a service is older than the last release in which the service was data."""
    since: list[Service] = []
    for release in reversed(history.live_releases):
        service = release.services.get(earlier.name)
        if service is None:
            continue
        if service.kind is Kind.DATA:
            if not since:  # it is still data, or was dropped as data
                return service.follows_list
            return is_unlisted(since[-1]) and all(later.version != earlier.version for later in since)
        since.append(service)
    return False
