"""From a project and what runs to the steps of a release. Pure."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from functools import cached_property
from graphlib import TopologicalSorter

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning import roles, unasked_snapshots
from rosterd_ctl.planning.carry_over import carry_over, predates_details
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.departures import Departure, Departures, Takeover, left_out
from rosterd_ctl.planning.image_changes import ImageChange, image_changes
from rosterd_ctl.planning.late_copies import LateCopy
from rosterd_ctl.planning.moves import Move
from rosterd_ctl.planning.placement import place
from rosterd_ctl.planning.rollback import changed_migrations
from rosterd_ctl.project import guesses, units
from rosterd_ctl.project.graphs import dependencies_first, inverted, reachable
from rosterd_ctl.project.model import APP, Document, External, Kind, Project, Service, Storage
from rosterd_ctl.project.ownership import closed_by_root
from rosterd_ctl.remote.running import CONFIG_HASH, Container, HostState
from rosterd_ctl.state.endpoints import Neighbours
from rosterd_ctl.state.history import History
from rosterd_ctl.state.rivals import Rivals


class Action(Enum):
    """What a step does to its service, in the words of the printed plan."""

    START = "start"
    RESUME = "start its stopped container"
    RESTART = "restart its container"
    MIGRATE = "run once"
    SWITCH = "switch"
    REPLACE = "stop, and replace"

    @property
    def keeps_container(self) -> bool:
        return self in (Action.RESUME, Action.RESTART)


@dataclass(frozen=True, slots=True)
class Step:
    """One service's part of a plan. An operation of `apply.operations` carries it out."""

    action: Action
    service: Service
    replicas: Mapping[str, int]
    """By the name of the host."""
    apps: tuple[Step, ...] = ()
    """The changed apps behind this site, in their order. They are replaced while its requests are held."""
    proxies: tuple[str, ...] = ()
    """The services that must find its new address. An app's own site is not among them."""
    late_copies: tuple[LateCopy, ...] = ()
    """What is copied out of its old container, once that has stopped."""
    departures: tuple[Departure, ...] = ()
    """What is stopped just before it starts."""
    may_convert_data: bool = False
    """It is data, and gets another image than the one that has last run."""
    tries_snapshot: bool = False
    """It takes a snapshot without the key, if its data is small and the hosts have room."""

    def with_late_copies(self, copies: Sequence[LateCopy]) -> Step:
        own = tuple(copy for copy in copies if copy.service == self.service.name)
        return replace(self, late_copies=own, apps=tuple(app.with_late_copies(copies) for app in self.apps))

    @property
    def parts(self) -> tuple[Step, ...]:
        """The steps of its apps and then itself, in the order in which they start."""
        return (*self.apps, self)

    @property
    def needs(self) -> set[str]:
        """The services that have to be ready before it or its apps start."""
        needed: set[str] = set()
        for part in self.parts:
            needed.update(part.service.needs)
        return needed

    def uses(self, service: str) -> bool:
        return any(part.service.uses(service) for part in self.parts)

    @property
    def stop_first_reason(self) -> str:
        if self.apps:
            return f"it is one unit with {', '.join(app.service.name for app in self.apps)}"
        if self.late_copies:
            return "its files are copied"
        return self.service.stop_first_reason

    def __str__(self) -> str:
        if self.action is Action.SWITCH and self.stop_first_reason:
            snapshot = "try a snapshot, " if self.tries_snapshot else ""
            return f"stop first, {snapshot}and hold requests, since {self.stop_first_reason}"
        return self.action.value


@dataclass(frozen=True, slots=True)
class Request:
    """What the user asks for. `urls` are the project's hosts, and `named` the services on the command line."""

    project: Project
    urls: Sequence[str]
    named: Collection[str] = ()
    is_rollback: bool = False
    runs_migrations: bool = True
    inactive: Collection[str] = ()
    """Services of the file that are left alone, since their profile is not on."""
    config_hashes: Mapping[str, str] = field(default_factory=dict)
    """What plain Compose would label each service's containers with."""
    is_restart: bool = False
    moves: Sequence[Move] = ()
    """The services whose data is copied to their new host first."""
    unused_external: External = field(default_factory=External)
    """What the file calls external, although `project` may lack it since no service uses it."""
    neighbours: Mapping[str, Neighbours] = field(default_factory=dict)
    """What else is on the project's networks, by host."""
    listed_data: Collection[str] = ()
    """The file's `x-rosterd.data`. It also protects what `project` does not have from the file, as in a rollback."""
    unpulled: Collection[str] = ()
    """The services whose image is this machine's earlier copy from a registry."""
    off_profile: Document = field(default_factory=dict)
    """The definitions of the services whose profile is not on."""

    @property
    def external(self) -> External:
        return self.project.external | self.unused_external

    @property
    def declared_data(self) -> set[str]:
        """The services that the Compose file lists as data. The project of a rollback does not speak for the file."""
        from_file = [] if self.is_rollback else self.project.services_of_kind(Kind.DATA)
        return {*self.listed_data, *(service.name for service in from_file if service.follows_list)}


@dataclass(frozen=True, slots=True)
class Plan:
    """`result` is the project that runs afterwards. `left` says why each service without a step has none."""

    definitions: Definitions
    result: Project
    steps: Sequence[Step]
    removed: Sequence[str]
    left: Mapping[str, str]
    behind: Sequence[str]
    """Those of them that differ from the file."""
    outdated: Collection[str]
    """The services that differ from the request, and keep their containers."""
    image_changes: Sequence[ImageChange]
    init_jobs: Sequence[str]
    """The workers that start before the sites, by a guess."""
    returned_migrations: Sequence[str] = ()
    """Those that a rollback makes what they were in its target, without running them."""
    skipped_jobs: Sequence[str] = ()
    """The jobs that a rollback treats like these, since they may be migrations."""
    new_data: Sequence[str] = ()
    """The sites and workers that become data. The history has to record that, even if no container changes."""
    left_out: Sequence[Takeover] = ()
    """The auxiliary services of a rollback's target that it does not start."""

    @property
    def is_empty(self) -> bool:
        return not self.steps and not self.removed and not self.returned_migrations and not self.new_data

    @property
    def all_steps(self) -> list[Step]:
        """With those of the apps, each before its site."""
        return _with_apps(self.steps)

    @property
    def created(self) -> list[Service]:
        return _created_by(self.all_steps)

    @property
    def late_copies(self) -> list[LateCopy]:
        return [copy for step in self.all_steps for copy in step.late_copies]

    @property
    def departures(self) -> list[Departure]:
        return [departure for step in self.all_steps for departure in step.departures]

    def with_late_copies(self, copies: Sequence[LateCopy]) -> Plan:
        return replace(self, steps=[step.with_late_copies(copies) for step in self.steps])

    def rows(self) -> Iterator[tuple[str, ...]]:
        """Yield each service with its kind, its hosts, and what happens to it."""
        happenings = {step.service.name: str(step) for step in self.all_steps} | dict(self.left)
        project = self.definitions.project
        for name, happening in happenings.items():
            hosts = ", ".join(host.name for host in self.definitions.placement.hosts[name])
            service = project.services[name]
            yield name, APP if units.sites_of(project, service) else service.kind, hosts, happening
        first_successors = {departure.service: departure.successor for departure in reversed(self.departures)}
        for name in self.removed:
            moment = f" before {first_successors[name]} starts" if name in first_successors else ""
            yield name, "-", "-", f"stop{moment}, and keep its volumes"
        for takeover in self.left_out:
            yield takeover.service, "-", "-", f"left out, since {takeover.rival} stays"


def _with_apps(steps: Sequence[Step]) -> list[Step]:
    return [part for step in steps for part in (*step.apps, step)]


def _created_by(steps: Sequence[Step]) -> list[Service]:
    return [step.service for step in steps if not step.action.keeps_container]


def make_plan(request: Request, hosts: Sequence[HostState], history: History) -> Plan:
    """Return the steps from what the hosts have to the requested project. Raises Refused if no plan exists."""
    return Planner(request, hosts, history).plan()


class Planner:
    """Makes the plan of a deploy or a rollback. `RestartPlanner` varies it."""

    def __init__(self, request: Request, hosts: Sequence[HostState], history: History) -> None:
        self._request = request
        self._hosts = hosts
        self._history = history
        self._new_data = roles.new_data(request.declared_data, history)
        self._released = roles.with_data(history.current or Project(request.project.name, {}), self._new_data)
        self._definitions = self._make_definitions()
        self._left_out = left_out(request.project, self._definitions, history) if request.is_rollback else {}
        if self._left_out:
            self._definitions = self._without(self._left_out)
        self._project = self._definitions.project
        self._services = self._project.services
        self._placed = self._definitions.placement.hosts

    def _make_definitions(self) -> Definitions:
        request = self._request
        hosts = self._hosts
        history = self._history
        if request.is_rollback:
            project = roles.project_to_restore(request.project, history, self._new_data)
        else:
            project = roles.project_to_deploy(request.project, history, request.named)
        return self._placed_project(carry_over(project, hosts, history))

    def _without(self, names: Collection[str]) -> Definitions:
        project = self._definitions.project
        services = {name: service for name, service in project.services.items() if name not in names}
        return self._placed_project(replace(project, services=services))

    def _placed_project(self, project: Project) -> Definitions:
        return Definitions(project, place(project, self._request.urls, self._hosts, self._history.layout))

    @property
    def definitions(self) -> Definitions:
        return self._definitions

    def plan(self) -> Plan:
        steps = self._steps()
        all_steps = _with_apps(steps)
        stopped = {departure.service for step in all_steps for departure in step.departures}
        removed = sorted(stopped.union(self._removed))
        created = _created_by(all_steps)
        stepped = {step.service.name for step in all_steps}
        started = {service.name for service in created}
        untouched = [service for name, service in self._services.items() if name not in started]
        outdated = [service for service in untouched if not self._is_current(service)]
        behind = ({service.name for service in outdated} - stepped) | self._left_on_old_image(created)
        return Plan(
            definitions=self._definitions,
            result=self._result(untouched, outdated, removed, stepped),
            steps=steps,
            removed=removed,
            left={service.name: self._left_reason(service) for service in untouched if service.name not in stepped},
            behind=[] if self._request.is_rollback else sorted(behind),
            outdated={service.name for service in outdated},
            image_changes=image_changes(created, self._hosts, self._history),
            init_jobs=[service.name for service in created if self._is_init_job(service)],
            returned_migrations=self._returned_migrations,
            skipped_jobs=self._skipped_jobs,
            new_data=self._new_data,
            left_out=list(self._left_out.values()),
        )

    def _result(
        self,
        untouched: Sequence[Service],
        outdated: Sequence[Service],
        removed: Sequence[str],
        stepped: Collection[str],
    ) -> Project:
        """Return the project that runs after this release, which the history stores.

        That is the requested project, but with the released definition of each service whose change is not applied.
        A rollback applies the change of a migration without running it, so that `run` takes the right one.
        """
        services = dict(self._services)
        for service in untouched:
            # Its containers are of 0.5.0, and lack the details. Storing them would make a version that never ran.
            if predates_details(service.name, self._hosts):
                services[service.name] = service.without_details()
        waiting = [service.name for service in outdated if not self._is_adopted_database(service, stepped)]
        requested = replace(self._project, services=services)
        outside = set(self._running_outside_file(removed)) - self._displaced(set(waiting))
        staying = {*waiting, *outside} - set(self._returned_migrations)
        return requested.with_services_of(self._released, staying)

    @cached_property
    def _returned_migrations(self) -> list[str]:
        if not self._request.is_rollback:
            return []
        released = self._released.services
        jobs = self._project.services_named(self._skipped_jobs)
        changed = [job.name for job in jobs if job.name not in released or released[job.name].version != job.version]
        return [*changed_migrations(self._released, self._project), *changed]

    @cached_property
    def _skipped_jobs(self) -> list[str]:
        if not self._request.is_rollback:
            return []
        workers = self._project.services_of_kind(Kind.WORKER)
        return [job.name for job in workers if self._may_migrate(job) and not self._is_current(job)]

    def _may_migrate(self, service: Service) -> bool:
        """Return whether a service is a job that may be a migration, although the file does not declare that."""
        is_job = service.kind is Kind.WORKER and self._history.is_job(service.name)
        return is_job and guesses.may_migrate(self._project, service)

    def _is_adopted_database(self, service: Service, stepped: Collection[str]) -> bool:
        """Return whether a data service runs in a container that plain Compose or an undone release has made.

        A rollback has to know it, to lead others there.
        """
        is_running_data = service.kind is Kind.DATA and (service.name in stepped or not self._is_missing(service))
        return is_running_data and service.name not in self._released.services

    def _running_outside_file(self, removed: Sequence[str]) -> list[str]:
        """Return the released services that the request lacks, and whose containers stay, as with another profile."""
        absent = self._released.services.keys() - self._services.keys() - set(removed)
        return [name for name in absent if any(host.of(name) for host in self._hosts)]

    def _displaced(self, waiting: Collection[str]) -> set[str]:
        """Return the rivals of the data services that get their requested definitions. No release may have both."""
        rivals = {host.name: Rivals(host.name, host.containers, self._history) for host in self._hosts}
        displaced: set[str] = set()
        for service in self._project.services_of_kind(Kind.DATA):
            for host in self._placed[service.name] if service.name not in waiting else ():
                found = rivals[host.name].of(service.name, self._definitions.mounts(service, host))
                displaced.update(rival.container.service for rival in found)
        return displaced

    # --- what differs ----------------------------------------------------------------------------------------------

    def _is_missing(self, service: Service) -> bool:
        """Return whether one of its hosts has no container of a service that runs, or that has done its job."""
        if service.kind is Kind.MIGRATION:
            return False
        return not all(self._history.in_service(host, service.name) for host in self._placed[service.name])

    def _is_current(self, service: Service) -> bool:
        """Return whether all hosts have just the containers that the file asks for."""
        if service.kind is Kind.MIGRATION:
            return self._has_run(service)
        if roles.leaves_data(service, self._released):  # its first container as a site or a worker
            return False
        released = self._released.services.get(service.name)
        if released and closed_by_root(released) != closed_by_root(service):
            return False
        if released and self._may_migrate(service):  # after a rollback, its container is of another version
            return released.version == service.version and not self._is_missing(service)
        return self._has_right_containers(service)

    def _has_right_containers(self, service: Service) -> bool:
        for host in self._hosts:
            running = self._history.in_service(host, service.name)
            if len(running) != self._replicas(service, host):
                return False
            if not all(self._matches(each, service, host) for each in running):
                return False
        return True

    def _has_run(self, migration: Service) -> bool:
        """Return whether this version of a migration has been run to its end."""
        if released := self._released.services.get(migration.name):
            return released.version == migration.version
        (host,) = self._placed[migration.name]
        completed = [each for each in host.of(migration.name) if each.has_completed]
        return any(self._matches(each, migration, host) for each in completed)

    def _matches(self, container: Container, service: Service, host: HostState) -> bool:
        """Return whether a container is what this release would create. Plain Compose may have made it."""
        if container.release is None:
            has_image = host.fingerprints.get(container.image_id) == service.image.fingerprint
            has_shipped_files = any(mount.storage is Storage.SHIPPED for mount in service.mounts)
            has_definition = container.labels.get(CONFIG_HASH, "") == self._request.config_hashes.get(service.name)
            return has_image and has_definition and not has_shipped_files and not host.misplaced(container)
        has_passed = service.kind is Kind.DATA or any(
            each.number == container.release for each in self._history.live_releases
        )
        return has_passed and self._definitions.matches(container.labels, service, host)

    def _replicas(self, service: Service, host: HostState) -> int:
        """Return how many containers a service gets on a host.

        Without a number in the file, a service that was scaled by hand keeps its size.
        """
        if host not in self._placed[service.name]:
            return 0
        if service.kind is Kind.MIGRATION or service.fixed_ports or "container_name" in service.definition:
            return 1
        released = self._released.services.get(service.name)
        if service.replicas or (released and released.replicas):
            return service.replicas or 1
        versions = Counter((each.release, each.image_id) for each in host.running(service.name))
        return max(versions.values(), default=1)

    @cached_property
    def _removed(self) -> set[str]:
        """The services that go in any case. A release of named services removes only what is in their way."""
        return set() if self._request.named else self._departing

    @cached_property
    def _departing(self) -> set[str]:
        """The services that have containers, and are no part of this release."""
        if self._request.is_restart:
            return set()
        present = {each.service for host in self._hosts for each in host.containers}
        if self._request.is_rollback:
            present = set(filter(self._history.project_with, present))  # also what a partial release has left
            present = {name for name in present if not self._is_running_migration(name)}
        staying = {takeover.rival for takeover in self._left_out.values()}
        return present.difference(self._services, self._request.inactive, self._left_out, staying)

    def _is_running_migration(self, name: str) -> bool:
        newest = self._history.project_with(name)
        is_migration = newest is not None and newest.services[name].kind is Kind.MIGRATION
        return is_migration and any(host.running(name) for host in self._hosts)

    # --- the steps -------------------------------------------------------------------------------------------------

    def _steps(self) -> list[Step]:
        """Return the steps in their order: data, migrations, init jobs, sites and workers.

        A service that another one depends on moves forward, to just before that one.
        """
        due = self._due
        prerequisites: list[Service] = []
        for service in due:
            prerequisites += self._prerequisites(service)
        data = sorted((service for service in due if service.kind is Kind.DATA), key=self._uses_data)
        migrations = [service for service in (*prerequisites, *due) if service.kind is Kind.MIGRATION]
        init_jobs = [service for service in due if self._is_init_job(service)]

        steps: list[Step] = []
        visited: set[str] = set()
        for service in (*data, *migrations, *init_jobs, *due):
            steps += self._steps_up_to(service, visited)
        return steps

    @cached_property
    def _due(self) -> list[Service]:
        """The services for which the request calls for a step, by kind."""
        return [service for kind in Kind for service in self._project.services_of_kind(kind) if self._is_due(service)]

    def _uses_data(self, service: Service) -> bool:
        """Return whether a service needs a data service. An app that counts as data starts after its database."""
        used = self._project.services_named(service.used_names - {service.name})
        return any(other.kind is Kind.DATA for other in used)

    def _steps_up_to(self, service: Service, visited: set[str], waiting: Collection[str] = ()) -> list[Step]:
        """Return the steps of a service's predecessors, and then its own. It skips the `visited`, and adds to them.

        `waiting` are the visited services whose steps come after these.
        """
        if service.name in visited:
            return []
        visited.add(service.name)
        apps = self._changed_apps(service)
        steps = []
        waiting = {*waiting, service.name}
        behind = self._missing_behind(service, visited)
        if behind:
            blocked = reachable(self._dependents, waiting)
            behind = [worker for worker in behind if worker.name not in blocked]
        for predecessor in (*self._predecessors([*apps, service]), *behind):
            steps += self._steps_up_to(predecessor, visited, waiting)
        # A missing app has a step of its own already if a predecessor depends on it.
        app_steps = tuple(self._step(app, site=service.name) for app in apps if app.name not in visited)
        visited.update(app.name for app in apps)
        step = replace(self._step(service), apps=app_steps)
        return [*steps, replace(step, tries_snapshot=self._tries_snapshot(step))]

    def _tries_snapshot(self, step: Step) -> bool:
        site = step.service
        released = self._history.services.get(site.name)
        if self._request.is_rollback and released and released.options.get("snapshot") is False:
            return False
        if step.action is not Action.SWITCH or not step.stop_first_reason:
            return False
        if not image_changes(unasked_snapshots.pulled_stores(self._project, site), self._hosts, self._history):
            return False
        return unasked_snapshots.is_unhindered(self._definitions, site, [part.service.name for part in step.parts])

    @cached_property
    def _dependents(self) -> dict[str, list[str]]:
        return inverted({name: service.needs for name, service in self._services.items()})

    def _predecessors(self, unit: Sequence[Service]) -> Iterator[Service]:
        """Yield what has to run first. That includes a proxy's upstreams, whose names it looks up at its start."""
        own = {part.name for part in unit}
        for part in unit:
            yield from (needed for needed in self._prerequisites(part) if needed.name not in own)
            yield from (self._services[name] for name in self._due_upstreams.get(part.name, ()))

    @cached_property
    def _due_upstreams(self) -> dict[str, list[str]]:
        """The due services behind each proxy, apart from apps."""
        upstreams = [service for service in self._due if not units.sites_of(self._project, service)]
        return inverted({service.name: units.proxies_of(self._project, service) for service in upstreams})

    def _missing_behind(self, site: Service, visited: set[str]) -> list[Service]:
        """Return the further workers without which a site may fail its health check. Compose starts them together."""
        if site.kind is not Kind.SITE:
            return []
        names = self._missing_workers & site.used_names
        if not self._is_running(site):  # otherwise it has done without those that it does not name
            names |= self._missing_behind_any_site
        workers = self._project.services_named(names - visited)
        return [worker for worker in workers if guesses.may_be_behind(self._project, site, worker)]

    @cached_property
    def _missing_workers(self) -> set[str]:
        """The due workers that do not run, apart from apps and jobs."""
        missing = set()
        for worker in self._due:
            is_plain_worker = worker.kind is Kind.WORKER and not units.sites_of(self._project, worker)
            if is_plain_worker and not self._is_running(worker) and not self._history.is_job(worker.name):
                missing.add(worker.name)
        return missing

    @cached_property
    def _missing_behind_any_site(self) -> set[str]:
        workers = self._project.services_named(self._missing_workers)
        return {worker.name for worker in workers if guesses.may_be_behind_any_site(self._project, worker)}

    def _is_running(self, service: Service) -> bool:
        return any(host.running(service.name) for host in self._hosts)

    def _step(self, service: Service, site: str = "") -> Step:
        replicas = {host.name: self._replicas(service, host) for host in self._placed[service.name]}
        proxies = tuple(name for name in units.proxies_of(self._project, service) if name != site)
        action = self._action(service)
        departures = self._departures.before(service, keeps_container=action.keeps_container)
        may_convert = service.kind is Kind.DATA and bool(image_changes([service], self._hosts, self._history))
        return Step(action, service, replicas, proxies=proxies, departures=departures, may_convert_data=may_convert)

    @cached_property
    def _departures(self) -> Departures:
        return Departures(self._definitions, self._hosts, self._history, self._departing, self._removed)

    def _is_init_job(self, service: Service) -> bool:
        """Return whether a worker has to start before the sites.

        With Compose it would start together with the sites, so an app may wait for it without saying so.
        """
        if service.kind is not Kind.WORKER or self._is_running(service):
            return False
        # Once the sites run, it may as well be meant for after the switch, as one that empties a cache is.
        if self._are_sites_up and not guesses.is_named_as_job(service):
            return False
        return guesses.may_prepare_sites(self._project, service)

    @cached_property
    def _are_sites_up(self) -> bool:
        return not any(map(self._is_missing, self._project.services_of_kind(Kind.SITE)))

    def _changed_apps(self, site: Service) -> list[Service]:
        """Return the outdated apps behind a site, in the order in which they start."""
        changed = {app.name: app for app in units.apps_of(self._project, site) if not self._is_current(app)}
        order = TopologicalSorter({name: app.needs for name, app in changed.items()}).static_order()
        return [changed[name] for name in order if name in changed]

    def _prerequisites(self, service: Service) -> Iterator[Service]:
        """Yield the migrations, the changed jobs and the missing services that a service depends on."""
        for needed in (self._services[name] for name in service.needs if name in self._services):
            if self._is_run(needed):
                yield needed
            else:
                yield from (self._services[name] for name in self._nearest_pending[needed.name])

    def _is_run(self, service: Service) -> bool:
        return service.kind is Kind.MIGRATION and self._request.runs_migrations

    @cached_property
    def _nearest_pending(self) -> dict[str, list[str]]:
        """For each service: itself if it is pending, or else the first pending ones along its dependencies."""
        nearest = {}
        settled = {}
        for name, service in self._services.items():
            if self._is_pending(service):
                nearest[name] = [name]
            elif not self._is_run(service):  # such a migration waits for its dependencies in its own step
                settled[name] = service.needs
        for name in dependencies_first(settled):
            found = (pending for needed in settled[name] for pending in nearest.get(needed, ()))
            nearest[name] = list(dict.fromkeys(found))
        return nearest

    def _is_pending(self, service: Service) -> bool:
        """Return whether a service has to start before those that depend on it: it is missing, or a changed job."""
        if service.name in self._skipped_jobs:
            return False
        if self._is_missing(service):
            return True
        is_job = service.kind is Kind.WORKER and self._history.is_job(service.name)
        if not is_job or self._is_current(service):
            return False
        return self._request.runs_migrations or self._is_due(service)

    def _is_due(self, service: Service) -> bool:
        """Return whether the request calls for a step for this service."""
        named = self._request.named
        if service.name in self._skipped_jobs:
            return False
        if any(not named or service.name in named or app.name in named for app in self._changed_apps(service)):
            return True
        if named and service.name not in named:
            return False
        if service.kind is Kind.MIGRATION:
            return self._request.runs_migrations and (bool(named) or not self._is_current(service))
        if service.kind is Kind.DATA and not named:
            return self._is_missing(service)
        return not self._is_current(service)

    def _action(self, service: Service) -> Action:
        if service.kind is Kind.MIGRATION:
            return Action.MIGRATE
        is_protected = service.kind is Kind.DATA and service.name not in self._request.named
        if is_protected and any(host.of(service.name) for host in self._hosts):
            if not all(host.of(service.name) for host in self._placed[service.name]):
                raise Refused(f"{service.name} has data, and new hosts: run {rosterctl('deploy', service.name)} first")
            return Action.RESUME
        if not self._is_running(service):
            return Action.START
        return Action.SWITCH if service.kind is Kind.SITE else Action.REPLACE

    # --- what the user is told -------------------------------------------------------------------------------------

    def _left_on_old_image(self, created: Sequence[Service]) -> set[str]:
        """Return the services of other profiles that run an image which this release replaces."""
        replaced_images = set()
        for service in created:
            for host in self._hosts:
                for container in host.running(service.name):
                    if host.fingerprints.get(container.image_id) != service.image.fingerprint:
                        replaced_images.add(container.image_id)
        left = set()
        for name in self._request.inactive:
            for host in self._hosts:
                if any(container.image_id in replaced_images for container in host.running(name)):
                    left.add(name)
        return left

    def _left_reason(self, service: Service) -> str:
        """Return the plan's words for a service without a step."""
        if service.name in (*self._returned_migrations, *self._skipped_jobs):
            return "gets that release's definition, and is not run"
        if service.name in self._new_data and self._is_current(service):
            return "is recorded as data, and keeps its container"
        if self._request.is_rollback and service.kind in (Kind.MIGRATION, Kind.DATA):
            return "left alone by a rollback"
        if self._is_current(service):
            return "unchanged"
        deploy = rosterctl("deploy", service.name)
        if service.kind is not Kind.MIGRATION and not any(host.of(service.name) for host in self._hosts):
            return f"has no container: {deploy} starts it"
        effect = "replaces its container" if service.kind is Kind.DATA else "applies the change"
        return f"differs, and stays as it is: {deploy} {effect}"
