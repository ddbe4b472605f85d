"""One run of a deploy, a rollback or a restart: survey, recover, plan, ask, lock and send, roll out, report."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.converge import GRACE_S, POLL_S
from rosterd_ctl.apply.desired import assumed_attempt, running_replicas, unchanged_state
from rosterd_ctl.apply.migration import running_migrations
from rosterd_ctl.apply.recovery import recover
from rosterd_ctl.apply.report import report_recovery, report_release
from rosterd_ctl.apply.rollout import Rollout
from rosterd_ctl.apply.snapshot import require_room
from rosterd_ctl.apply.verify import Fault, Observation
from rosterd_ctl.console import confirm, print_message, print_table
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.jobs import in_background, in_parallel
from rosterd_ctl.planning.plan import Action, Plan, Request, make_plan
from rosterd_ctl.planning.restart import RestartPlanner, restart_request
from rosterd_ctl.project.checkout import Targets
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.balancer import serving
from rosterd_ctl.remote.engine import FAILURES, Engine
from rosterd_ctl.remote.hosts import Host, find_balancer
from rosterd_ctl.remote.lock import Lock, locked
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.remote.serving import Serving
from rosterd_ctl.state.drift import describe_retired, drift
from rosterd_ctl.state.history import Outcome, Release
from rosterd_ctl.state.ledger import Attempt, Ledger, Replica
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import Reach, former_host, retired_on, returned_hosts, survey
from rosterd_ctl.transfer.artifacts import Artifacts
from rosterd_node.deploy_protocol import Judging

FRESH_S: Final = 10.0
"""After a longer build the hosts are read again, since a colleague may have released meanwhile."""


@dataclass(frozen=True, slots=True)
class Options:
    judging: Judging
    is_dry_run: bool = False
    yes: bool = False
    skips_migrations: bool = False
    allows_new_data: bool = False


class Releaser:
    """Holds the connections of one run, and what it has last seen on the hosts."""

    def __init__(
        self, targets: Targets, person: str, options: Options, reach: Reach, local: Callable[[], Engine]
    ) -> None:
        self._targets, self._project, self._options, self._reach = targets, targets.project, options, reach
        self._began_at = time.monotonic()
        self.hosts = reach(targets.urls)
        self._run = ApplyContext(self._project, person, self.hosts, find_balancer(self.hosts), options.judging)
        self.artifacts = Artifacts(self._project, self.hosts, local)
        self._read_at: float | None = None
        self._served: Serving | None = None

    @contextlib.contextmanager
    def reading_ahead(self) -> Iterator[None]:
        """Read the hosts beside the build. If that fails, `open` tries again."""
        with in_background(self._read):
            yield

    def open(self) -> Release | None:
        """Survey the hosts. If a release is unfinished, end it, and return it."""
        if self._read_at is None or time.monotonic() > self._read_at + FRESH_S:
            self._read()
        self._add_former_hosts()
        self._add_returned_hosts()
        if not self.seen.history.unfinished or self._options.is_dry_run:
            return None
        with self._locked() as locks:
            return self._recover(locks)

    def roll_back(self, number: int | None) -> None:
        ended = self.open()
        if ended and ended.is_restart:  # ending it has taken no version back
            ended = None
        if ended and ended.rollback_to and number in (None, ended.rollback_to):
            number = self.seen.history.target_of(ended.number, ended.rollback_to)
        elif number is None and ended and ended.outcome is Outcome.UNDONE:
            print_message("done: the unfinished release is undone. To go further back, run this again")
            return
        elif number is None and self._is_half_undone(has_just_ended=ended is not None):
            number = self.seen.history.live_releases[-1].number
        target, project = self.seen.history.rollback_target(number)
        print_message(f"returning to release {target.number}, of {target.time} by {target.person}")
        self.release(Request(project, self._targets.hosts, is_rollback=True), target.commit, target.number)

    def _is_half_undone(self, *, has_just_ended: bool) -> bool:
        """The way back then leads to the current release, and not to the one before."""
        history, states = self.seen.history, self.seen.states
        if not history.has_failed_undo or not history.live_releases:
            return False
        failed = {
            (release.number, name) for release in history.releases if not release.is_live for name in release.replaced
        }
        has_leftovers = any((replica.release, replica.service) in failed for replica in running_replicas(states))
        return has_just_ended or has_leftovers or any(drift(states, history))

    def restart(self, named: Sequence[str], *, with_dependents: bool = True) -> None:
        self.open()
        states, history = self.seen.states, self.seen.history
        request = restart_request(named, states, history, with_dependents=with_dependents)
        self._carry_out(
            RestartPlanner(request, states, history).plan(), request, states, history.live_releases[-1].commit
        )

    def release(self, request: Request, commit: str, rollback_to: int | None = None) -> None:
        """Raises CtlError unless the requested project runs in the end."""
        options = self._options
        request = replace(request, runs_migrations=not request.is_rollback and not options.skips_migrations)
        states = self.seen.states
        if options.allows_new_data:
            states = [state.without_missing() for state in states]
        self._carry_out(make_plan(request, states, self.seen.history), request, states, commit, rollback_to)

    def _carry_out(
        self, plan: Plan, request: Request, states: Sequence[HostState], commit: str, rollback_to: int | None = None
    ) -> None:
        options = self._options
        before = self._observe()
        self._show(plan, before.serving)
        if plan.is_empty:
            self._confirm_running(plan, request, before)
            return
        self.artifacts.require(plan.definitions, plan.created)
        confirm(plan.questions, yes=options.yes or options.is_dry_run, doubts=request.doubts)
        if options.is_dry_run:
            return
        migrations = [step.service.name for step in plan.steps if step.action is Action.MIGRATE]
        for migration in running_migrations(self.hosts, self._project, migrations):
            migration.await_end()  # without the lock, which a rollback may need meanwhile
        release = replace(self._record_of(plan, commit, rollback_to), is_restart=request.is_restart)
        with self._prepared_for(plan) as locks:
            records = Records(self.seen.history, self._remove_retired(), locks)
            self.artifacts.send_files(plan.definitions, plan.created)
            if not request.is_restart:
                require_room(plan, locks)
            records.ledger = self._with_attempt(
                records.ledger, plan, request, Observation(self.seen.states, before.serving)
            )
            records.begin(release, plan.definitions.placement.layout)
            documents = {state.name: plan.definitions.document(state, release.number) for state in states}
            result = Rollout(self._run, records, self.artifacts, documents).carry_out(plan)
        report_release(release, plan, result, time.monotonic() - self._began_at)

    # --- the hosts -------------------------------------------------------------------------------------------------

    def _read(self) -> None:
        with in_background(self._ask_balancers) as served:
            self._survey()
        self._served, self._read_at = served.result(), time.monotonic()

    def _survey(self) -> None:
        self.seen, self._served = survey(self.hosts, self._project), None

    def _ask_balancers(self) -> Serving:
        return serving(self.hosts, self._project, self._options.judging.skipped)

    def _observe(self) -> Observation:
        return Observation(self.seen.states, self._served or self._ask_balancers())

    def _add_former_hosts(self) -> None:
        """A host that has left the file must not go on serving its old version. The plan asks about a silent one."""
        names = {host.name for host in self.hosts}
        former = {name: url for name, url in self.seen.history.layout.urls.items() if name not in names}
        for name, url in former.items():
            self.hosts += former_host(name, url, self._reach)
        if former:
            self._survey()

    def _add_returned_hosts(self) -> None:
        """A host that was lost takes part again, unless all that it has is retired."""
        returned = returned_hosts(self.hosts, self._project, self.seen.ledger, self._reach)
        in_service = {replica.host for replica in self.seen.ledger.replicas}
        self._returned = [host for host in returned if host.name not in in_service]
        if joining := [host for host in returned if host.name in in_service]:
            self.hosts += joining
            self._survey()

    @contextlib.contextmanager
    def _locked(self) -> Iterator[list[Lock]]:
        """All runs begin with the same host, so that one of two gets every lock."""

        def lock(host: Host) -> Lock:
            return stack.enter_context(locked(host, self._project, self._run.person))

        with contextlib.ExitStack() as stack:
            first, *others = sorted(self.hosts, key=lambda host: host.name)
            yield [lock(first), *in_parallel(lock, others)]

    @contextlib.contextmanager
    def _prepared_for(self, plan: Plan) -> Iterator[list[Lock]]:
        """The images need not wait for the locks: only another release prunes them, and that changes the history."""

        def lock() -> list[Lock]:
            locks = stack.enter_context(self._locked())
            self._require_unchanged()
            return locks

        with contextlib.ExitStack() as stack:
            if any(step.service.kind is Kind.SITE for step in plan.steps):
                stack.enter_context(self._run.deploys.started_early())
            with in_background(lock) as locking:
                try:
                    self.artifacts.send_images(plan.definitions, plan.created)
                except FAILURES:
                    locking.result()  # a refusal is the likely cause
                    raise
            yield locking.result()

    def _require_unchanged(self) -> None:
        def basis() -> object:
            return self.seen.history, {container.id for state in self.seen.states for container in state.containers}

        planned_for = basis()
        self._survey()
        if basis() != planned_for:
            raise Refused("the project has changed on the hosts since the plan was made: run this again")

    def _remove_retired(self) -> Ledger:
        """Return the ledger without them. This needs no lock, since no release returns to a retired container."""
        hosts = [*self.hosts, *self._returned]
        for host, container in retired_on(hosts, self._project, self.seen.ledger):
            print_message(f"{container.service}: removing the retired {container.name} on {host.name}")
            host.remove(container.id)
        return self.seen.ledger.without_retired_on([host.name for host in hosts])

    def _recover(self, locks: Sequence[Lock]) -> Release | None:
        self._survey()
        history = self.seen.history
        if history.unfinished is None:  # it was alive, and has just ended
            return None
        records = Records(history, self._remove_retired(), locks)
        if records.ledger.attempt.release != records.release.number:
            records.ledger = replace(records.ledger, attempt=assumed_attempt(history, self.seen.states))
        result = recover(self._run, records, self.artifacts)
        report_recovery(records.release, result)
        self._survey()
        return records.release

    # --- before the first step -------------------------------------------------------------------------------------

    def _show(self, plan: Plan, served: Serving) -> None:
        print_table([("SERVICE", "KIND", "HOSTS", "PLAN"), *plan.rows()])
        for line in plan.images:
            print_message(line)
        retired = retired_on([*self.hosts, *self._returned], self._project, self.seen.ledger)
        notes = [*plan.notes, *(describe_retired(container, host.name) for host, container in retired)]
        notes += plan.ended_drains(served)
        for note in notes:
            print_message(f"note: {note}")

    def _confirm_running(self, plan: Plan, request: Request, observed: Observation) -> None:
        """An empty plan says that the right containers exist, and not that they work."""
        waiting = f", but the changes to {', '.join(plan.behind)} wait" if plan.behind else ""
        if not self._options.is_dry_run:
            self._remove_retired()
            attempt = self.seen.ledger.attempt
            failures = attempt.failures if attempt.release == len(self.seen.history.releases) else ()
            if faults := failures or self._lasting_faults(plan, request, observed):
                raise CtlError(f"nothing has changed, but {'; '.join(map(str, faults))}")
        print_message(f"nothing to do{waiting}")

    def _lasting_faults(self, plan: Plan, request: Request, observed: Observation) -> list[Fault]:
        give_up_at = time.monotonic() + GRACE_S
        while True:
            faults = observed.faults(unchanged_state(plan.result, observed.hosts))
            excused = self._excused(faults, plan, request)
            if self.seen.history.is_partial:  # repeating the command must not turn that into a success
                excused = []
            lasting = [fault for fault in faults if fault.service not in excused]
            if not lasting or time.monotonic() >= give_up_at:
                for fault in (fault for fault in faults if fault not in lasting):
                    print_message(f"warning: {fault}")
                return lasting
            time.sleep(POLL_S)
            self._survey()
            observed = self._observe()

    def _excused(self, faults: Sequence[Fault], plan: Plan, request: Request) -> list[str]:
        """Return the sites that are down already, what is unhealthy already, and what this run is not about."""
        excused = []
        for fault in faults:
            name = fault.service
            is_left_alone = name in request.inactive or (request.named and name not in request.named)
            if is_left_alone or fault.is_only_unhealthy or plan.result.services[name].kind is Kind.SITE:
                excused.append(name)
        return excused

    def _with_attempt(self, ledger: Ledger, plan: Plan, request: Request, observed: Observation) -> Ledger:
        attempt = Attempt(
            release=self.seen.history.next_number,
            before=tuple(running_replicas(observed.hosts)),
            replicas={step.service.name: dict(step.replicas) for step in plan.all_steps},
            excused=tuple(self._excused(observed.faults(unchanged_state(plan.result, observed.hosts)), plan, request)),
        )
        # Only the balancers know the containers that 0.5.0 has started on a host that is down now.
        servers = (server for server in observed.serving.servers if server.host in ledger.urls)
        ledger = ledger.with_replicas(Replica(server.id, server.host, server.service) for server in servers)
        return replace(ledger.with_hosts(observed.hosts), attempt=attempt)

    def _record_of(self, plan: Plan, commit: str, rollback_to: int | None) -> Release:
        running = {fingerprint for state in self.seen.states for fingerprint in state.fingerprints.values()}
        running.update(step.service.image.fingerprint for step in plan.all_steps)
        services = sorted(plan.result.services.items())
        return Release(
            number=self.seen.history.next_number,
            time=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            person=self._run.person,
            commit=commit,
            images={name: str(service.image) for name, service in services if service.image.fingerprint in running},
            rollback_to=rollback_to,
            project=plan.result,
            replaced=tuple(
                step.service.name for step in plan.all_steps if step.service.kind in (Kind.SITE, Kind.WORKER)
            ),
            removed=tuple(plan.removed),
            hosts={step.service.name: tuple(step.replicas) for step in plan.all_steps},
        )
