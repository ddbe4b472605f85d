"""What the checks look at. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from rosterd_ctl.checks.kinds import Check, Command
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.plan import Plan, Request, Step
from rosterd_ctl.project.model import Mount, Project, Service
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.history import History


@dataclass(frozen=True)
class Proposal:
    """A plan, with all that it was made from."""

    request: Request
    plan: Plan
    hosts: Sequence[HostState]
    history: History

    @property
    def command(self) -> Command:
        if self.request.is_rollback:
            return Command.ROLLBACK
        return Command.RESTART if self.request.is_restart else Command.DEPLOY

    def needs(self, check: Check) -> bool:
        """Return whether a check applies. Only a slow one has to ask, since the report drops the other findings."""
        return check.levels[self.command] is not None

    @property
    def definitions(self) -> Definitions:
        return self.plan.definitions

    @property
    def project(self) -> Project:
        return self.plan.definitions.project

    @cached_property
    def created(self) -> list[Service]:
        """The services that get new containers."""
        return self.plan.created

    @cached_property
    def created_names(self) -> set[str]:
        return {service.name for service in self.created}

    def is_changed(self, service: str) -> bool:
        """Return whether a service differs from what runs, whether or not this release applies that."""
        return service in self.created_names or service in self.plan.outdated

    def hosts_of(self, service: Service) -> Sequence[HostState]:
        return self.definitions.placement.hosts[service.name]

    def creations(self) -> Iterator[tuple[Service, HostState]]:
        """Yield each service that gets new containers, with each of its hosts."""
        for service in self.created:
            for host in self.hosts_of(service):
                yield service, host

    def started_mounts(self, step: Step, host: HostState) -> list[Mount]:
        """Return the mounts of the containers that a step starts on a host."""
        return self.definitions.started_mounts(step.service, host, keeps_container=step.action.keeps_container)

    def has_left(self, service: str) -> bool:
        """Return whether the requested project lacks a service, also under another profile."""
        return service not in self.project.services and service not in self.request.inactive

    def has_containers(self, service: Service) -> bool:
        return any(host.of(service.name) for host in self.hosts)

    def released(self, service: Service) -> Service | None:
        """Return a service as the current release has it."""
        return self._released_services.get(service.name)

    @cached_property
    def _released_services(self) -> dict[str, Service]:
        return dict(self.history.services)
