"""Plans a restart: a release of the kept definitions, on the hosts where they run. Pure."""

from collections.abc import Sequence
from dataclasses import replace

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.carry_over import carry_over, predates_details
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.placement import Placement, placement_on
from rosterd_ctl.planning.plan import Action, Plan, Planner, Request
from rosterd_ctl.project.graphs import inverted
from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.drift import refuse_partly_down
from rosterd_ctl.state.history import History


def restart_request(
    named: Sequence[str], hosts: Sequence[HostState], history: History, *, with_dependents: bool
) -> Request:
    """Return a request that names all that is restarted. Raises Refused."""
    project = history.current
    if project is None:
        raise Refused(f"the project has no kept release on these hosts: run {rosterctl('deploy')}")
    if not any(host.containers for host in hosts):  # a nightly restart must not undo `rosterctl down`
        raise Refused(f"{project.name} has no containers: {rosterctl('deploy')} starts it")
    refuse_partly_down(hosts, history)
    for name in named:
        _require_restartable(name, project, history)
    usual = [service for service in project.services.values() if _restarts_by_default(service, hosts, history)]
    chosen = list(named) or [service.name for service in usual]
    if not chosen:
        raise Refused(f"{project.name} has no site or worker to restart: name a service")
    if with_dependents:
        followers = inverted({service.name: _restarts_with(service) for service in usual})
        for name in chosen:
            chosen += [follower for follower in followers.get(name, ()) if follower not in chosen]
    return Request(project, urls=(), named=chosen, is_restart=True, runs_migrations=False)


def _require_restartable(name: str, project: Project, history: History) -> None:
    """Raise Refused for a service that the release lacks, or that runs only once."""
    if name not in project.services:
        known = ", ".join(project.services)
        raise Refused(f"release {history.live_releases[-1].number} has no service {name}: name one of {known}")
    if project.services[name].kind is Kind.MIGRATION or history.is_job(name):
        raise Refused(f"{name} runs once, and a restart never repeats that: to run it again, {rosterctl('run', name)}")


def _restarts_by_default(service: Service, hosts: Sequence[HostState], history: History) -> bool:
    """Return whether a service is restarted without being named. A worker that has ended well may be a job."""
    if service.kind is not Kind.WORKER:
        return service.kind is Kind.SITE
    if history.is_job(service.name):
        return False
    has_ended_well = all(container.has_completed for host in hosts for container in host.of(service.name))
    return service.restart in ("always", "unless-stopped", "any") or not has_ended_well


def _restarts_with(service: Service) -> list[str]:
    """Return the services with which `depends_on` has this one restart."""
    return [name for name, entry in service.definition.get("depends_on", {}).items() if entry.get("restart")]


def _kept_placement(project: Project, hosts: Sequence[HostState], history: History) -> Placement:
    """Return the placement of the kept release.

    The order of a service's hosts stays too, since other hosts connect to the first.
    """
    reached = {host.name: host for host in hosts}
    names = {}
    placed = {}
    for name, service in project.services.items():
        # No release has started a service that was taken over from plain Compose.
        names[name] = history.hosts_of(name) or tuple(host.name for host in hosts if host.of(name))
        placed[name] = [reached[host] for host in names[name] if host in reached]
        if names[name] and not placed[name] and service.kind is not Kind.MIGRATION:
            raise Refused(f"{name} is on {names[name][0]}, which does not respond: bring it back, or deploy without it")
    before = history.layout
    paths = before.paths | placement_on(project, names, hosts, before).layout.paths
    urls = {name: url for name, url in before.urls.items() if name in reached}
    return Placement(placed, replace(before, urls=urls, paths=paths))


class RestartPlanner(Planner):
    """Plans a restart with the order of a deploy in which just the named services have changed."""

    def plan(self) -> Plan:
        return replace(super().plan(), result=self._request.project, behind=[])

    def _make_definitions(self) -> Definitions:
        project = carry_over(self._request.project, self._hosts, self._history)
        without_details = [name for name in project.services if predates_details(name, self._hosts)]
        return Definitions(project, _kept_placement(project, self._hosts, self._history), without_details)

    def _is_current(self, service: Service) -> bool:
        return service.name not in self._request.named

    def _is_missing(self, service: Service) -> bool:
        return service.name in self._request.named and super()._is_missing(service)

    def _action(self, service: Service) -> Action:
        hosts = self._placed[service.name]
        is_data = service.kind is Kind.DATA
        if not hosts or (is_data and not all(host.of(service.name) for host in hosts)):
            raise Refused(f"the container of {service.name} is gone: run {rosterctl('deploy', service.name)}")
        return Action.RESTART if is_data else super()._action(service)

    def _left_reason(self, service: Service) -> str:
        if service.kind is Kind.MIGRATION or self._history.is_job(service.name):
            return "never run by a restart"
        return "left alone, since it is not named"
