"""Finds the app behind a site, such as PHP behind nginx. The two are released as one unit. Pure.

An app is stored as a worker. All else follows from the stored project, so a rollback finds the same units.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Final

from rosterd_ctl.project.model import APP, COMPLETED, Kind, Mount, Project, Service, Storage

_OF_SOCKETS: Final = re.compile(r"^(/var)?/run(/|$)|^/tmp$|sock(et)?s?$")
_IN_BACKGROUND: Final = re.compile(r"(?<![a-z])(worker|celery|sidekiq|queue|cron|scheduler|beat|backup)", re.IGNORECASE)
_OF_JOBS: Final = re.compile(r"(?<![a-z])(init|setup|migrat|seed|collectstatic)", re.IGNORECASE)
_FOR_EVER: Final = ("always", "unless-stopped", "any")
_DATABASE_PORTS: Final = frozenset((1433, 3306, 5432, 5672, 5984, 6379, 7687, 8086, 8123, 9042, 9200, 26257, 27017))


def sites_of(project: Project, service: Service) -> dict[str, str]:
    """Return the sites whose app a service is, each with the reason."""
    return _sites_before(project, service) if service.kind is Kind.WORKER else {}


def apps_of(project: Project, site: Service) -> list[Service]:
    return [service for service in project.services.values() if site.name in sites_of(project, service)]


def proxies_of(project: Project, service: Service) -> list[str]:
    """Return the services that pass requests on to this one, and may look its address up only at their start."""
    if service.kind is Kind.MIGRATION:
        return []
    sites = sites_of(project, service)
    proxies = []
    for name, other in project.services.items():
        if name == service.name or other.kind is Kind.MIGRATION:
            continue
        may_name_it = service.kind is Kind.SITE and _is_nginx(other) and other.connects_to(service.name)
        is_same_program = other.image.fingerprint == service.image.fingerprint and not _is_nginx(other)
        is_in_front = name in sites and not is_same_program
        if is_in_front or service.name in other.upstreams or may_name_it:
            proxies.append(name)
    return proxies


def with_apps(project: Project, known_data: Collection[str]) -> Project:
    """Make workers of the apps that look like data, and of the services that run an app's image."""
    guessed = [service for service in _guessed_data(project) if service.name not in known_data]
    apps = [service for service in project.services.values() if service.declared_kind == APP]
    apps += (service for service in guessed if _sites_before(project, service) and not _why_data(project, service))
    images = {app.image.fingerprint for app in apps}
    services = dict(project.services)
    for service in guessed:
        is_sibling = service.image.fingerprint in images and _DATABASE_PORTS.isdisjoint(service.offered_ports)
        if service in apps or (is_sibling and not _own_data(service, apps)):
            services[service.name] = replace(service, kind=Kind.WORKER)
    return replace(project, services=services)


def guesses(project: Project) -> Iterator[tuple[str, str]]:
    """Yield each service whose kind is in doubt, with the reason for the guess and the key that overrides it."""
    for name, service in project.services.items():
        for site, reason in sites_of(project, service).items():
            if not service.declared_kind:
                yield name, f"is the app behind {site}, since {reason}. If not, set its x-rosterd.kind: worker, or data"
    for service in _guessed_data(project):
        if sites := _sites_before(project, service):
            reason = _why_data(project, service) or "it was released as data"
            remedy = f"If it is the app behind {min(sites)}, and may be rolled back, set its x-rosterd.kind: app"
        elif _DATABASE_PORTS.isdisjoint(service.offered_ports):
            reason = f"it writes {_own_data(service, [])}"
            remedy = "If it is no database, and may be rolled back, set its x-rosterd.kind: worker"
        else:
            continue
        yield service.name, f"counts as data, since {reason}. {remedy}"


def may_prepare_sites(project: Project, service: Service) -> bool:
    """Return whether a worker looks like an init job, for which an app may wait without a depends_on."""
    is_lasting = service.restart in _FOR_EVER or _works_in_background(service)
    follows_migration = COMPLETED in service.needs.values()
    return not is_lasting and not follows_migration and not _needs_site(project, service)


def _needs_site(project: Project, service: Service) -> bool:
    """Return whether a service is a part of a unit, or uses one, also by way of others."""
    reached = [service]
    for user in reached:
        if user.kind is Kind.SITE or sites_of(project, user):
            return True
        reached += [other for name, other in project.services.items() if user.uses(name) and other not in reached]
    return False


def is_named_as_job(service: Service) -> bool:
    return bool(_OF_JOBS.search(service.name))


def _works_in_background(service: Service) -> bool:
    return bool(_IN_BACKGROUND.search(service.name))


def _guessed_data(project: Project) -> list[Service]:
    return [service for service in project.services_of_kind(Kind.DATA) if not service.declared_kind]


def _sites_before(project: Project, service: Service) -> dict[str, str]:
    sites = project.services_of_kind(Kind.SITE)
    if service.declared_kind == APP:
        return {site.name: "the file says so" for site in sites if len(sites) == 1 or site.uses(service.name)}
    if service.declared_kind:
        return {}
    return {site.name: reason for site in sites if (reason := _why_behind(site, service))}


def _why_behind(site: Service, service: Service) -> str:
    if service.name in site.upstreams:
        return f"the configuration of {site.name} passes requests to it"
    if _works_in_background(service) or is_named_as_job(service) or site.order == "start-first":
        return ""
    has_same_image = site.image.fingerprint == service.image.fingerprint
    if not site.uses(service.name):
        has_unknown_upstreams = _is_nginx(site) and not site.upstreams
        is_likely = has_unknown_upstreams and has_same_image and service.restart in _FOR_EVER
        return f"{site.name} runs nginx from the same image" if is_likely else ""
    if has_same_image:
        return f"{site.name} uses it, and they share an image"
    if shared := _shared_files(site, service):
        return f"{site.name} uses it, and they share {shared[0].target}"
    return ""


def _why_data(project: Project, service: Service) -> str:
    """Return why a service behind a site may be a database, which a rollback would downgrade."""
    sites = [project.services[name] for name in _sites_before(project, service)]
    if not service.image.is_built:
        return "it has a volume, and its image is not built here"
    if ports := _DATABASE_PORTS.intersection(service.offered_ports):
        return f"{min(ports)} is the port of a database"
    if not any(_shared_files(site, service) for site in sites):
        return "it shares none of its volumes with the site"
    is_upstream = any(service.name in site.upstreams for site in sites)
    own = _own_data(service, sites)
    if own and (service.image.volumes or not is_upstream):
        return f"it keeps {own} to itself"
    return ""


def _own_data(service: Service, others: Collection[Service]) -> str:
    """Return a folder that a service writes, and that none of the others has."""
    shared = {mount.store for other in others for mount in other.mounts if mount.source}
    written = (mount for mount in service.mounts if mount.holds_data and mount.storage is not Storage.SEEDED)
    return next((mount.target for mount in written if mount.store not in shared), "")


def _shared_files(site: Service, service: Service) -> list[Mount]:
    """Return the service's mounts that the site has too, and that one of the two writes."""
    shared = []
    for mount in service.mounts:
        if _OF_SOCKETS.search(mount.target) or _OF_SOCKETS.search(mount.source) or mount.target.startswith("/etc/"):
            continue
        of_site = [other for other in site.mounts if other.source and other.store == mount.store]
        if of_site and any(either.holds_data for either in (mount, *of_site)):
            shared.append(mount)
    return shared


def _is_nginx(service: Service) -> bool:
    signs = [service.name, service.image.labels.get("maintainer", "")]
    signs += (mount.target for mount in service.mounts if mount.target.startswith("/etc/"))
    signs += service.definition.get("command", ())
    return any("nginx" in sign.lower() for sign in signs)
