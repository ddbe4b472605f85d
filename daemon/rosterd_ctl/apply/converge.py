"""Makes a release run. Every deploy, undo, rollback and recovery ends here.

It trusts no earlier operation. It compares the desired state with what the hosts have, starts or creates what is
missing, removes what is obsolete, and takes the outcome from a verification.
"""

import contextlib
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from docker.errors import NotFound

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.desired import DesiredService, Version, desired_state
from rosterd_ctl.apply.diagnosis import warn_if_killed
from rosterd_ctl.apply.fencing import fence_rivals
from rosterd_ctl.apply.migration import running_migrations
from rosterd_ctl.apply.result import Result, Setbacks
from rosterd_ctl.apply.verify import STEADY_S, Fault, Observation
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.failed_moves import open_moves
from rosterd_ctl.planning.missing_data import require_data
from rosterd_ctl.planning.placement import placement_on
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.balancer import retire, serving
from rosterd_ctl.remote.engine import ALL_FAILURES, FAILURES, describe_error, ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import Outcome, Release
from rosterd_ctl.state.ledger import Replica
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import read_host_state, refreshed
from rosterd_ctl.transfer.artifacts import Artifacts
from rosterd_ctl.waiting import wait_until
from rosterd_node.lock.restart_policy import set_restart_policy
from rosterd_node.lock.swap import stop

POLL_S: Final = 1.0
GRACE_S: Final = 1.5 * STEADY_S
"""A container that has crashed once, as when its database restarts, has this long to prove steady."""


class Convergence:
    """Brings the hosts to the desired state of the unfinished release, and records its outcome."""

    def __init__(self, context: ApplyContext, records: Records, artifacts: Artifacts) -> None:
        self._context = context
        self._records = records
        self._artifacts = artifacts
        self._release = records.release
        self._has_passed = self._release.outcome is Outcome.FINISHING
        self._locks = {lock.host.name: lock for lock in records.locks}
        """Those of the hosts that are still in reach."""
        self._desired: list[DesiredService] = []
        self._unknown: list[str] = []
        """Why the outcome cannot be known. The release then stays unfinished."""
        self._errors: dict[str, str] = {}
        """Why a service could not be put right."""
        self._displaced: set[str] = set()
        """The data services that were stopped as rivals. They are not started again."""

    def converge(self, unknown: Sequence[str] = (), setbacks: Setbacks | None = None) -> Result:
        """Return how the release has ended. If `unknown` gives any reason, it stays unfinished."""
        setbacks = setbacks or Setbacks()
        self._unknown += unknown
        attempt = self._records.ledger.attempt
        try:
            states = self._survey()
            self._desired = desired_state(self._records.history, attempt, states)
            for desired in self._desired:
                if desired.name not in self._displaced and any(desired.missing_count(state) for state in states):
                    with self._isolating_failure(desired):
                        self._bring_up(desired, states)
                    states = self._survey()
            observed = self._await_desired_state(states)
            if not self._unknown:  # the lock of a host that is lost may have started the old version again
                self._retire_unreached(observed)
                return self._conclude(observed, setbacks)
        except ALL_FAILURES as error:
            self._unknown.append(describe_error(error))
        return Result(self._release.outcome, self._has_passed, list(dict.fromkeys(self._unknown)), setbacks)

    @property
    def _hosts(self) -> list[Host]:
        return [lock.host for lock in self._locks.values()]

    def _survey(self, earlier: Sequence[HostState] = ()) -> list[HostState]:
        """Read the hosts, and go on without one that is out of reach or whose lock is lost.

        Of an `earlier` state, only the containers are read again.
        """
        known = {state.name: state for state in earlier}

        def read(lock: Lock) -> HostState | None:
            try:
                lock.require_held()
                if state := known.get(lock.host.name):
                    return refreshed(state, lock.host, self._context.project, self._records.ledger)
                return read_host_state(lock.host, self._context.project, self._records.ledger)
            except FAILURES as error:
                self._unknown.append(describe_error(error))
                return None

        states = [state for state in in_parallel(read, self._locks.values()) if state]
        self._locks = {state.name: self._locks[state.name] for state in states}
        if not states:
            raise CtlError(self._unknown[-1])
        return states

    @contextlib.contextmanager
    def _isolating_failure(self, desired: DesiredService) -> Iterator[None]:
        """Note a failure of the block and go on, so that one service does not hold up the others."""
        try:
            yield
        except ALL_FAILURES as error:
            self._errors[desired.name] = describe_error(error)
            print_message(f"{desired.name}: {describe_error(error)}")

    # --- what is missing -------------------------------------------------------------------------------------------

    def _bring_up(self, desired: DesiredService, states: Sequence[HostState]) -> None:
        """Start a service's stopped containers, and create those that are gone."""
        stopped: list[tuple[Host, Container]] = []
        obsolete: list[tuple[HostState, Container]] = []
        for state in states:
            containers = desired.startable_on(state)
            for container in containers:
                require_data(container.mounts.values(), state)
            if count := desired.missing_count(state) - len(containers):
                containers += self._create(desired, self._definitions(desired, states), state, count)
            stopped += [(self._locks[state.name].host, container) for container in containers]
            obsolete += [(state, container) for container in desired.obsolete_on(state)]
        if desired.is_exclusive:
            self._remove(obsolete)
        for other in (other for other in self._desired if other.name in desired.excludes):
            self._remove([(state, container) for state in states for container in other.obsolete_on(state)])
        policies = {replica.id: replica.restart_policy for replica in desired.before}
        for host, container in stopped:
            if desired.kind is Kind.DATA:
                self._displaced.update(fence_rivals(host, self._context.project, self._records.history, container))
            print_message(f"{desired.name}: starting {container.name} of {container.origin} on {host.name}")
            if policy := policies.get(container.short_id):  # a swap has turned it off
                set_restart_policy(host.engine.api, container.id, policy)
            host.engine.api.start(container.id)

    def _definitions(self, desired: DesiredService, states: Sequence[HostState]) -> Definitions:
        """Return the definitions from which a service can be created. Raises CtlError if there are none."""
        history = self._records.history
        if desired.kind is Kind.DATA:
            raise CtlError(
                f"its container is gone, and its data may be newer than the release: run {rosterctl('deploy')}"
            )
        project = history.project_with(desired.name, desired.origin)
        if project is None:
            raise CtlError(
                f"its container is gone, and no release has it: run {rosterctl('deploy')} on the earlier source"
            )
        hosts = {service.name: service.replicas or history.hosts_of(service.name) for service in self._desired}
        return Definitions(project, placement_on(project, hosts, states, history.layout))

    def _create(
        self, desired: DesiredService, definitions: Definitions, state: HostState, count: int
    ) -> list[Container]:
        service = definitions.project.services[desired.name]
        host = self._locks[state.name].host
        require_data(definitions.mounts(service, state), state)
        self._artifacts.send(definitions, [service])
        number = desired.origin or self._records.history.live_releases[-1].number
        created = host.create(definitions.document(state, number), service.name, count)
        self._records.add_replicas(Replica.of(host.name, container) for container in created)
        return created

    # --- what is obsolete ------------------------------------------------------------------------------------------

    def _await_desired_state(self, states: Sequence[HostState]) -> Observation:
        """Remove the obsolete containers as soon as they can go. Return once all is well, or waiting is of no use."""
        began_at = time.monotonic()
        probes = Probes()
        announced: set[str] = set()
        observed: Observation | None = None

        def has_settled() -> bool:
            nonlocal observed
            current = self._survey(observed.hosts) if observed else states
            observed = self._observe_and_clear(current, probes)
            awaited = self._worth_awaiting(observed, waited_s=time.monotonic() - began_at)
            if news := awaited - announced:
                print_message(f"waiting for {', '.join(sorted(news))} to come up")
                announced.update(news)
            return not awaited

        wait_until(has_settled, limit_s=None, poll_s=POLL_S)
        assert observed is not None  # noqa: S101  the condition is called at least once
        return observed

    def _observe_and_clear(self, states: Sequence[HostState], probes: Probes) -> Observation:
        """Ask the balancers, remove the obsolete containers that none needs, and return what is left."""
        self._probe_sites(states, probes)
        observed = Observation(states, serving(self._hosts, self._context.project, self._context.judging.skipped))
        has_leftovers = False
        for desired in self._desired:
            if desired.name in self._errors:
                continue
            if leftovers := list(observed.leftovers(desired)):
                has_leftovers = True
                with self._isolating_failure(desired):
                    self._remove(leftovers)
        if has_leftovers:
            return replace(observed, hosts=self._survey(states))
        return observed

    def _probe_sites(self, states: Sequence[HostState], probes: Probes) -> None:
        """Run the HEALTHCHECK of the sites that are starting, since they get no request until it has passed.

        No balancer checks them before that, so the probes wait only until they accept connections.
        """
        sites = [desired for desired in self._desired if desired.kind is Kind.SITE]
        for site in sites:
            for state in states:
                with ignore_failure("the next survey finds a host that is lost"):
                    for container in site.running_on(state):
                        probes.checked(self._locks[state.name].host.engine, container)

    def _worth_awaiting(self, observed: Observation, waited_s: float) -> set[str]:
        """Return the services with a fault that may still pass."""
        curable = [desired for desired in self._judged if desired.name not in self._errors]
        return {fault.service for fault in observed.faults(curable) if waited_s < self._patience_s(fault, observed)}

    def _patience_s(self, fault: Fault, observed: Observation) -> float:
        if not fault.is_starting:
            return GRACE_S
        containers = []
        for state in observed.hosts:
            containers += state.running(fault.service)
        return self._context.start_limit_s(containers) + STEADY_S

    @property
    def _judged(self) -> list[DesiredService]:
        """The services whose faults count against the release."""
        return [desired for desired in self._desired if not self._is_excused(desired)]

    def _is_excused(self, desired: DesiredService) -> bool:
        """Return whether a service was down before the release, and keeps its version."""
        return desired.version is not Version.NEW and desired.name in self._records.ledger.attempt.excused

    def _remove(self, containers: Sequence[tuple[HostState, Container]]) -> None:
        def remove(placed: tuple[HostState, Container]) -> None:
            state, container = placed
            host = self._locks[state.name].host
            if container.is_running:
                with contextlib.suppress(NotFound):
                    stop(host.engine.api, container.id)
                warn_if_killed(host, container.id)
            host.remove(container.id)

        in_parallel(remove, containers)

    def _retire_unreached(self, observed: Observation) -> None:
        """Have the balancers refuse the obsolete containers of the hosts that are out of reach."""
        records = self._records
        by_name = {desired.name: desired for desired in self._desired}
        ledger = records.ledger.with_hosts(observed.hosts)
        obsolete = []
        for replica in ledger.replicas:
            desired = by_name.get(replica.service)
            if replica.host not in self._locks and desired and desired.retires(replica):
                obsolete.append(replica)
        records.ledger = ledger.with_retired(obsolete)
        ids = [replica.id for replica in records.ledger.retired]
        if not ids:
            return
        records.save()
        # One host is enough, since the balancers read the lists of all.
        if not any(in_parallel(lambda host: _has_retired(host, ids), self._hosts)):
            print_message("warning: a host that returns may serve a replaced version, until the next release")

    # --- the outcome -----------------------------------------------------------------------------------------------

    def _conclude(self, observed: Observation, setbacks: Setbacks) -> Result:
        """Verify the release, tidy up, and record the outcome."""
        faults = observed.faults(self._judged)
        failures = self._records.ledger.attempt.failures
        has_given_up = any(desired.is_given_up for desired in self._desired)
        has_broken_site = bool(failures or setbacks.broken_sites)  # no verification finds a page that fails
        if faults or has_given_up or has_broken_site:
            outcome = Outcome.PARTIAL
        elif self._has_passed:
            outcome = Outcome.KEPT
        else:
            outcome = Outcome.UNDONE
        excused = [desired for desired in self._desired if self._is_excused(desired)]
        migration_names = [desired.name for desired in self._desired if desired.kind is Kind.MIGRATION]
        migrations = running_migrations(self._hosts, self._context.project, migration_names)

        ended = self._ended_release(outcome, observed)
        self._tidy_up(ended, observed)
        self._records.ledger = self._records.ledger.with_starts_ended(ended.number, observed.hosts)
        self._records.amend(ended)  # at last, so that a command which dies has not ended its release
        moves = open_moves(self._records.history, self._records.ledger)
        return Result(
            outcome=outcome,
            has_passed=self._has_passed,
            setbacks=setbacks,
            failures=failures,
            desired=self._desired,
            observed=observed,
            faults=faults,
            earlier_faults=observed.faults(excused),
            errors=self._errors,
            migrations=[migration.fault for migration in migrations],
            moving=[name for name, old_host, _ in moves if old_host in self._locks],
            late_copies=self._records.ledger.attempt.late_copies,
        )

    def _ended_release(self, outcome: Outcome, observed: Observation) -> Release:
        release = self._release
        given_up = {desired.name for desired in self._desired if desired.is_given_up}
        containers: list[Container] = []
        for state in observed.hosts:
            containers += state.containers
        return replace(
            release.with_completed(containers),
            outcome=outcome,
            project=release.project if self._has_passed else None,
            replaced=tuple(name for name in release.replaced if name not in given_up),
        )

    def _tidy_up(self, ended: Release, observed: Observation) -> None:
        """Give containers and images their names, and delete what no rollback needs. A failure is only a warning."""
        try:
            in_parallel(self._give_names, observed.hosts)
            self._artifacts.prune(self._records.history.with_last(ended), list(self._locks.values()))
        except FAILURES as error:
            print_message(f"warning: {describe_error(error)}")

    def _give_names(self, state: HostState) -> None:
        """Give containers their `container_name`, and built images the name that plain Compose would look for."""
        engine = self._locks[state.name].host.engine
        for container in state.containers:
            name = self._container_name(container)
            if name and not engine.container(name):
                engine.api.rename(container.id, name)
        if not self._has_passed:
            return
        for service in self._release.services.values():
            tag = service.image.release_tag(self._context.project)
            if service.kind is not Kind.DATA and service.image.is_built and engine.image(tag):
                engine.tag(tag, service.image.name)

    def _container_name(self, container: Container) -> str | None:
        """Return the `container_name` of the definition from which a release has created a container."""
        if not container.release:
            return None
        project = self._records.history.project_with(container.service, container.release)
        if project is None:
            return None
        return project.services[container.service].definition.get("container_name")


def _has_retired(host: Host, ids: Sequence[str]) -> bool:
    """Have a host store the retired containers, and return whether it has."""
    try:
        retire(host, ids)
    except FAILURES as error:
        print_message(f"warning: {describe_error(error)}")
        return False
    return True
