"""Makes a release run. Every deploy, undo, rollback and recovery ends here.

It trusts no earlier step. It compares the goal with what the hosts have, starts or creates what is missing, removes
the losing version, and takes the outcome from a last look.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.desired import DesiredService, Version, desired_state
from rosterd_ctl.apply.migration import running_migrations
from rosterd_ctl.apply.verify import STEADY_S, Fault, Observation
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning import checks
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.placement import placement_on
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.balancer import retire, serving
from rosterd_ctl.remote.engine import FAILURES, describe_error, ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import Outcome
from rosterd_ctl.state.ledger import Replica
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import read_host_state, refreshed
from rosterd_ctl.transfer.artifacts import Artifacts

POLL_S: Final = 1.0
GRACE_S: Final = 1.5 * STEADY_S
"""A container that has crashed once, as when its database restarts, has this long to prove steady."""


@dataclass(frozen=True, slots=True)
class Result:
    """`problems` say what is not in order, each with the command that helps."""

    outcome: Outcome
    has_passed: bool = False
    problems: Sequence[str] = ()
    observed: Observation | None = None


class Convergence:
    def __init__(self, context: ApplyContext, records: Records, artifacts: Artifacts) -> None:
        self._context, self._records, self._artifacts = context, records, artifacts
        self._release = records.release
        self._has_passed = self._release.outcome is Outcome.FINISHING
        self._locks = {lock.host.name: lock for lock in records.locks}
        self._unknown: list[str] = []
        """Why the outcome cannot be known. The release then stays unfinished."""
        self._errors: dict[str, str] = {}
        """Why a service could not be put right."""

    def converge(self, unknown: Sequence[str] = (), failures: Sequence[str] = ()) -> Result:
        """`failures` are those that no last look finds, such as a broken page."""
        self._unknown += unknown
        try:
            states = self._survey()
            goal = desired_state(self._records.history, self._records.ledger.attempt, states)
            for desired in goal:
                if any(map(desired.missing_count, states)):
                    with self._for(desired):
                        self._bring_up(desired, goal, states)
                    states = self._survey()
            observed = self._await_goal(goal, states)
            if not self._unknown:  # the guard of a host that is lost may have started the old version again
                self._retire(goal, observed)
                return self._conclude(goal, observed, failures)
        except FAILURES as error:
            self._unknown.append(describe_error(error))
        return Result(self._release.outcome, self._has_passed, list(dict.fromkeys(self._unknown)))

    @property
    def _hosts(self) -> list[Host]:
        return [lock.host for lock in self._locks.values()]

    def _survey(self, earlier: Sequence[HostState] = ()) -> list[HostState]:
        """Go on without a host that is out of reach, or whose lock is lost.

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
    def _for(self, desired: DesiredService) -> Iterator[None]:
        """One service that cannot be put right must not hold up the others."""
        try:
            yield
        except FAILURES as error:
            self._errors[desired.name] = " ".join(describe_error(error).split())
            print_message(f"{desired.name}: {describe_error(error)}")

    # --- what is missing -------------------------------------------------------------------------------------------

    def _bring_up(self, desired: DesiredService, goal: Sequence[DesiredService], states: Sequence[HostState]) -> None:
        stopped: list[tuple[Host, Container]] = []
        for state in states:
            containers = desired.startable_on(state)
            for container in containers:
                checks.require_data(container.mounts.values(), state)
            if count := desired.missing_count(state) - len(containers):
                containers += self._create(desired, self._definitions(desired, goal, states), state, count)
            stopped += ((self._locks[state.name].host, container) for container in containers)
        if desired.is_exclusive:
            self._remove([(state, loser) for state in states for loser in desired.obsolete_on(state)])
        policies = {replica.id: replica.restart_policy for replica in desired.before}
        for host, container in stopped:
            print_message(f"{desired.name}: starting {container.name} of {container.origin} on {host.name}")
            if policy := policies.get(container.short_id):  # a swap has turned it off
                host.engine.api.update_container(container.id, restart_policy=policy)  # type: ignore[arg-type]
            host.engine.api.start(container.id)

    def _definitions(
        self, desired: DesiredService, goal: Sequence[DesiredService], states: Sequence[HostState]
    ) -> Definitions:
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
        hosts = {service.name: service.replicas or history.hosts_of(service.name) for service in goal}
        return Definitions(project, placement_on(project, hosts, states, history.layout))

    def _create(
        self, desired: DesiredService, definitions: Definitions, state: HostState, count: int
    ) -> list[Container]:
        service, host = definitions.project.services[desired.name], self._locks[state.name].host
        checks.require_data(definitions.mounts(service, state), state)
        self._artifacts.send(definitions, [service])
        number = desired.origin or self._records.history.live_releases[-1].number
        created = host.create(definitions.document(state, number), service.name, count)
        self._records.add_replicas(Replica.of(host.name, container) for container in created)
        return created

    # --- what has lost ---------------------------------------------------------------------------------------------

    def _await_goal(self, goal: Sequence[DesiredService], states: Sequence[HostState]) -> Observation:
        """Remove the losing containers as soon as they can go. Return once all is well, or waiting is of no use."""
        began_at, told, probes = time.monotonic(), set[str](), Probes()
        while True:
            self._probe_sites(goal, states, probes)
            observed = Observation(states, serving(self._hosts, self._context.project, self._context.judging.skipped))
            if self._remove_leftovers([desired for desired in goal if desired.name not in self._errors], observed):
                observed = replace(observed, hosts=self._survey(states))
            curable = [
                desired for desired in goal if desired.name not in self._errors and not self._is_excused(desired)
            ]
            waited_s = time.monotonic() - began_at
            awaited = {
                fault.service for fault in observed.faults(curable) if waited_s < self._patience_s(fault, states)
            }
            if not awaited:
                return observed
            if awaited - told:
                print_message(f"waiting for {', '.join(sorted(awaited - told))} to come up")
                told |= awaited
            time.sleep(POLL_S)
            states = self._survey(observed.hosts)

    def _probe_sites(self, goal: Sequence[DesiredService], states: Sequence[HostState], probes: Probes) -> None:
        """A site that was started here is down until its HEALTHCHECK has passed."""
        for site in (desired for desired in goal if desired.kind is Kind.SITE):
            for state in states:
                with ignore_failure("the next survey finds a host that is lost"):
                    for container in site.running_on(state):
                        probes.checked(self._locks[state.name].host.engine, container)

    def _patience_s(self, fault: Fault, states: Sequence[HostState]) -> float:
        if not fault.is_starting:
            return GRACE_S
        containers = (container for state in states for container in state.running(fault.service))
        return self._context.start_limit_s(containers) + STEADY_S

    def _is_excused(self, desired: DesiredService) -> bool:
        return desired.version is not Version.NEW and desired.name in self._records.ledger.attempt.excused

    def _remove_leftovers(self, goal: Sequence[DesiredService], observed: Observation) -> bool:
        """Return whether there were any."""
        has_any = False
        for desired in goal:
            if leftovers := list(observed.leftovers(desired)):
                has_any = True
                with self._for(desired):
                    self._remove(leftovers)
        return has_any

    def _remove(self, containers: Sequence[tuple[HostState, Container]]) -> None:
        in_parallel(lambda found: self._locks[found[0].name].host.remove(found[1].id), containers)

    def _retire(self, goal: Sequence[DesiredService], observed: Observation) -> None:
        """Have the balancers refuse the losing containers of the hosts that are out of reach."""
        records, by_name = self._records, {desired.name: desired for desired in goal}
        ledger = records.ledger.with_hosts(observed.hosts)
        absent = (
            replica for replica in ledger.replicas if replica.host not in self._locks and replica.service in by_name
        )
        records.ledger = ledger.with_retired(replica for replica in absent if by_name[replica.service].retires(replica))
        if ids := [replica.id for replica in records.ledger.retired]:
            records.save()
            if not any(in_parallel(lambda host: _has_retired(host, ids), self._hosts)):
                print_message(
                    "warning: a host that returns may serve a replaced version, "
                    f"until {rosterctl('setup')} and a release"
                )

    # --- the outcome -----------------------------------------------------------------------------------------------

    def _conclude(self, goal: Sequence[DesiredService], observed: Observation, failures: Sequence[str]) -> Result:
        release, history = self._release, self._records.history
        given_up = [desired.name for desired in goal if desired.is_given_up]
        judged = [desired for desired in goal if not self._is_excused(desired)]
        faults = {name: Fault(name, "has not got this release", rosterctl("logs", name)) for name in given_up}
        faults.update((fault.service, fault) for fault in observed.faults(judged))
        problems = [*failures, *map(self._described, faults.values())]
        outcome = Outcome.KEPT if self._has_passed else Outcome.UNDONE
        if problems:
            outcome = Outcome.PARTIAL
        problems += (f"as before, {fault}" for fault in observed.faults(list(filter(self._is_excused, goal))))
        migrations = [desired.name for desired in goal if desired.kind is Kind.MIGRATION]
        problems += map(str, running_migrations(self._hosts, self._context.project, migrations))
        containers = [container for state in observed.hosts for container in state.containers]
        ended = replace(
            release.with_completed(containers),
            outcome=outcome,
            project=release.project if self._has_passed else None,
            replaced=tuple(name for name in release.replaced if name not in given_up),
        )
        try:
            in_parallel(self._give_names, observed.hosts)
            self._artifacts.prune(history.with_last(ended), list(self._locks.values()))
        except FAILURES as error:
            print_message(f"warning: {describe_error(error)}")
        if self._has_passed:
            ledger = self._records.ledger
            self._records.ledger = replace(ledger, attempt=replace(ledger.attempt, failures=tuple(failures)))
        self._records.amend(ended)  # at last, so that a run which dies has not ended its release
        return Result(outcome, self._has_passed, problems, observed)

    def _described(self, fault: Fault) -> str:
        if fault.service in self._errors:
            return f"{fault.service} {fault.text}: {self._errors[fault.service]}"
        return str(fault)

    def _give_names(self, state: HostState) -> None:
        """Give containers their `container_name`, and built images the name that plain Compose would look for."""
        engine = self._locks[state.name].host.engine
        for container in (container for container in state.containers if container.release):
            project = self._records.history.project_with(container.service, container.release)
            name = project and project.services[container.service].definition.get("container_name")
            if name and not engine.container(name):
                engine.api.rename(container.id, name)
        for service in self._release.services.values() if self._has_passed else ():
            tag = service.image.release_tag(self._context.project)
            if service.kind is not Kind.DATA and service.image.is_built and engine.image(tag):
                engine.tag(tag, service.image.name)


def _has_retired(host: Host, ids: Sequence[str]) -> bool:
    """One host is enough, since the balancers read the lists of all."""
    try:
        return retire(host, ids)
    except FAILURES as error:
        print_message(f"warning: {describe_error(error)}")
        return False
