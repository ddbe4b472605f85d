"""A site and the apps behind it, such as nginx and PHP, form a unit, which is released as one. Pure.

An app is stored as a worker. All else follows from the stored project, so a rollback finds the same units.
"""

from rosterd_ctl.project import guesses
from rosterd_ctl.project.graphs import inverted
from rosterd_ctl.project.model import Kind, Project, Service, project_index


def sites_of(project: Project, service: Service) -> dict[str, str]:
    """Return the sites whose app a service is, each with the reason."""
    if service.kind is not Kind.WORKER:
        return {}
    return guesses.sites_in_front(project, service)


def apps_of(project: Project, site: Service) -> list[Service]:
    """Return the apps behind a site."""
    return project.services_named(_apps_by_site(project).get(site.name, ()))


@project_index
def _apps_by_site(project: Project) -> dict[str, list[str]]:
    return inverted({name: sites_of(project, service) for name, service in project.services.items()})


def proxies_of(project: Project, service: Service) -> list[str]:
    """Return the services that pass requests on to this one, and may look its address up only at their start."""
    if service.kind is Kind.MIGRATION:
        return []
    sites = sites_of(project, service)
    proxies = []
    for other in project.services_named([*project.users_of(service), *sites]):
        name = other.name
        if name == service.name or other.kind is Kind.MIGRATION:
            continue
        if service.name in other.upstreams or guesses.may_proxy(other, service, is_its_site=name in sites):
            proxies.append(name)
    return proxies
