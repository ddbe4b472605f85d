"""The change that a deploy, a rollback and a restart have in common: a planned release."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime

from rosterd_ctl import log
from rosterd_ctl.apply.converge import GRACE_S
from rosterd_ctl.apply.desired import running_replicas, unchanged_state
from rosterd_ctl.apply.migration import RunningMigration, running_migrations
from rosterd_ctl.apply.report import report_release
from rosterd_ctl.apply.result import Result
from rosterd_ctl.apply.rollout import Rollout
from rosterd_ctl.apply.snapshot import require_room
from rosterd_ctl.apply.verify import Fault, Observation
from rosterd_ctl.commands import data_risks
from rosterd_ctl.commands.change import Change, Question
from rosterd_ctl.commands.external import record_external
from rosterd_ctl.commands.moving import Moving
from rosterd_ctl.commands.session import Session
from rosterd_ctl.commands.traps import check_traps
from rosterd_ctl.console import confirm, print_message, print_table
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning import printed_notes, shared_names
from rosterd_ctl.planning.failed_moves import origins_after
from rosterd_ctl.planning.moves import describe_moves
from rosterd_ctl.planning.plan import Action, Plan, Request, make_plan
from rosterd_ctl.planning.questions import may_take_data
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.drift import describe_retired
from rosterd_ctl.state.history import Release
from rosterd_ctl.state.ledger import Attempt, Ledger, Replica
from rosterd_ctl.state.neighbours import read_neighbours
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import Survey


def release_version(
    session: Session,
    request: Request,
    commit: str,
    *,
    allows_new_data: bool,
    copies_data: bool = False,
    rollback_to: int | None = None,
) -> None:
    """Plan the release of another version, and carry it out. Raises CtlError unless that version runs in the end."""
    moving = Moving(session, request, copies_data=copies_data, allows_new_data=allows_new_data)
    request, states = moving.request, moving.states
    if allows_new_data:
        states = [state.without_missing() for state in states]
    request = with_neighbours(session, request)
    plan = moving.amend(make_plan(request, states, moving.history))
    Releaser(session, request, plan, states, commit, rollback_to=rollback_to, moving=moving).release()


def with_neighbours(session: Session, request: Request) -> Request:
    """Return the request with what else is on the project's networks, or has its data."""
    with_absent = _may_take_names(request) or may_take_data(request.project, session.seen.states)
    neighbours = read_neighbours(session.hosts, session.seen, request.project, with_absent=with_absent)
    return replace(request, neighbours=neighbours)


def _may_take_names(request: Request) -> bool:
    """Return whether this is a deploy that could take a name of a project which has no container now."""
    return not request.is_rollback and not request.is_restart and shared_names.may_share_network(request.project)


class Releaser(Change):
    """One release. `states` are the hosts as the plan has seen them."""

    _release: Release
    _result: Result

    def __init__(  # noqa: PLR0913  the optional ones are keywords
        self,
        session: Session,
        request: Request,
        plan: Plan,
        states: Sequence[HostState],
        commit: str,
        *,
        rollback_to: int | None = None,
        moving: Moving | None = None,
    ) -> None:
        self._session, self._request, self._plan, self._states = session, request, plan, states
        self._commit, self._rollback_to, self._moving = commit, rollback_to, moving
        self._services = plan.definitions.project.services.keys()
        self._served_before = session.found.served()
        self._question = self._make_question()
        self._warnings = [*plan.warnings, *self._question.doubts, *check_traps(session, request, plan)]

    def release(self) -> None:
        """Print the plan, and carry it out. Raises CtlError unless the requested project runs in the end."""
        self._print_plan()
        if self._plan.is_empty:
            self._print_warnings()
            options = self._session.options
            confirm(self._question.changes, yes=options.yes or options.is_dry_run, is_printed=True)
            record_external(self._session, self._request.external)
            self._confirm_running()
            return
        if self._moving:
            self._moving.check(self._plan)
        self._session.artifacts.require(self._plan.definitions, self._plan.created)
        self._session.carry_out(self)
        if self._session.options.is_dry_run:
            self._print_warnings()

    # --- the printed plan ------------------------------------------------------------------------------------------

    def _print_plan(self) -> None:
        """Print what must not be missed, then the steps, and then the notes."""
        plan = self._plan
        for change in self._question.changes:
            print_message(f"attention: {change}")
        self._print_warnings()
        print_table([("SERVICE", "KIND", "HOSTS", "PLAN"), *plan.rows()])
        for line in (*plan.images, *describe_moves(self._request.moves)):
            print_message(line)
        self._print_notes()

    def _print_warnings(self) -> None:
        for warning in printed_notes.merged(self._warnings, self._services):
            print_message(f"warning: {warning}")

    def _print_notes(self) -> None:
        """Print the notes, except the advice that an earlier release has printed."""
        plan, services = self._plan, self._services
        seen = {} if log.is_enabled() else self._session.seen.ledger.seen_notes
        advice = [note for note in plan.notes if note not in plan.urgent_notes]
        repeated = [note for note in advice if printed_notes.is_seen(note, services, seen)]
        notes = [note for note in plan.notes if note not in repeated]
        notes += [describe_retired(container, host.name) for host, container in self._session.retired_containers()]
        notes += plan.ended_drains(self._served_before)
        for note in printed_notes.merged(notes, services):
            print_message(f"note: {note if log.is_enabled() else printed_notes.abridged(note)}")
        if number := len(printed_notes.merged(repeated, services)):
            print_message(f"notes as before: {number}, which --verbose shows")

    def _make_question(self) -> Question:
        if self._plan.is_empty:
            return Question(printed_notes.merged(self._plan.half_release, self._services))
        changes, doubts = list(self._plan.questions), [*self._plan.doubts, *self._request.doubts]
        doubts += data_risks.ending_wals(self._session, self._plan)
        if not self._request.is_restart:  # it takes no snapshot
            evicted = data_risks.evicted_snapshots(self._session, self._plan)
            changes += evicted.changes
            doubts += evicted.doubts
        return Question(printed_notes.merged(changes, self._services), doubts, is_printed=True)

    # --- the steps of the session ----------------------------------------------------------------------------------

    def question(self) -> Question:
        return self._question

    def running_migrations(self) -> Sequence[RunningMigration]:
        names = [step.service.name for step in self._plan.steps if step.action is Action.MIGRATE]
        return list(running_migrations(self._session.hosts, self._session.project, names))

    def prepare(self, stack: contextlib.ExitStack) -> None:
        """Send the images. They need no lock: only another release prunes them, and that changes the history."""
        if any(step.service.kind is Kind.SITE for step in self._plan.steps):
            stack.enter_context(self._session.context.deploys.started_early())
        self._session.artifacts.send_images(self._plan.definitions, self._plan.created)

    def is_still_valid(self, planned_for: Survey, locks: Sequence[Lock]) -> bool:  # noqa: ARG002
        return self._session.seen.container_ids == planned_for.container_ids

    def act(self, records: Records) -> None:
        session, plan = self._session, self._plan
        self._release = self._new_release()
        records.ledger = session.remove_retired()
        session.artifacts.send_files(plan.definitions, plan.created)
        if self._moving:
            self._moving.act(plan, records)
        if not self._request.is_restart:
            require_room(plan, records.locks)
            records.ledger = self._with_seen_notes(records.ledger)
        records.ledger = self._with_attempt(records.ledger).with_external(self._request.external)
        records.begin(self._release, plan.definitions.placement.layout)
        documents = {state.name: plan.definitions.document(state, self._release.number) for state in self._states}
        rollout = Rollout(session.context, records, session.artifacts, documents)
        self._result = rollout.carry_out(plan, self._require_free_names)

    def _require_free_names(self) -> None:
        """Raise CtlError if another project has taken a name since the plan was made.

        Two projects have no lock in common. But each records its release before it looks, so one sees the other.
        """
        if not _may_take_names(self._request):
            return
        plan, history = self._plan, self._session.seen.history
        neighbours = with_neighbours(self._session, self._request).neighbours
        names = shared_names.judge(plan.definitions, plan.created, plan.removed, self._states, history, neighbours)
        if names.refusals:
            raise CtlError(names.refusals[0])

    def verify(self) -> None:
        """Report the verification with which the rollout has ended."""
        self._print_warnings()
        report_release(self._release, self._plan, self._result, time.monotonic() - self._session.began_at)

    # --- what is recorded before the first step --------------------------------------------------------------------

    def _new_release(self) -> Release:
        plan, seen = self._plan, self._session.seen
        running = {step.service.image.fingerprint for step in plan.all_steps}
        for state in seen.states:
            running.update(state.fingerprints.values())
        services = sorted(plan.result.services.items())
        replaced = [step.service.name for step in plan.all_steps if step.service.kind in (Kind.SITE, Kind.WORKER)]
        return Release(
            number=seen.history.next_number,
            time=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            person=self._session.person,
            commit=self._commit,
            images={name: str(service.image) for name, service in services if service.image.fingerprint in running},
            rollback_to=self._rollback_to,
            project=plan.result,
            replaced=tuple(replaced),
            removed=tuple(plan.removed),
            hosts={step.service.name: tuple(step.replicas) for step in plan.all_steps},
            is_restart=self._request.is_restart,
        )

    def _with_attempt(self, ledger: Ledger) -> Ledger:
        """Return the ledger with all that an undo has to know of the time before this release."""
        before = Observation(self._session.seen.states, self._served_before)
        attempt = Attempt(
            release=self._release.number,
            before=tuple(running_replicas(before.hosts)),
            replicas={step.service.name: dict(step.replicas) for step in self._plan.all_steps},
            excused=tuple(fault.service for fault in self._faults_in(before) if self._is_excused(fault)),
            origins=origins_after(self._session.seen.history, ledger, self._plan.definitions.placement.layout),
        )
        # Only the balancers know the containers that 0.5.0 has started on a host that is down now.
        servers = [server for server in before.serving.servers if server.host in ledger.urls]
        ledger = ledger.with_replicas(Replica(server.id, server.host, server.service) for server in servers)
        return replace(ledger.with_hosts(before.hosts), attempt=attempt)

    def _with_seen_notes(self, ledger: Ledger) -> Ledger:
        created = [service.name for service in self._plan.created]
        seen = printed_notes.seen_after(self._plan.notes, self._services, created, ledger.seen_notes)
        return replace(ledger, seen_notes=seen)

    def _faults_in(self, observed: Observation) -> list[Fault]:
        return observed.faults(unchanged_state(self._plan.result, observed.hosts))

    def _is_excused(self, fault: Fault) -> bool:
        """Return whether a fault from before this run must not fail it."""
        request, name = self._request, fault.service
        is_left_alone = name in request.inactive or (bool(request.named) and name not in request.named)
        is_routed = has_route(self._plan.result.services[name].labels)
        return is_left_alone or is_routed or fault.is_only_unhealthy

    # --- an empty plan ---------------------------------------------------------------------------------------------

    def _confirm_running(self) -> None:
        """Check that the project works. An empty plan says only that the right containers exist."""
        if not self._session.options.is_dry_run:
            self._session.remove_retired()
            if faults := self._failures_of_last_release() or self._lasting_faults():
                raise CtlError(f"nothing has changed, but {'; '.join(map(str, faults))}")
        waiting = f", but the changes to {', '.join(self._plan.behind)} wait" if self._plan.behind else ""
        print_message(f"nothing to do{waiting}")

    def _failures_of_last_release(self) -> Sequence[str]:
        seen = self._session.seen
        is_of_last_release = seen.ledger.attempt.release == len(seen.history.releases)
        return seen.ledger.attempt.failures if is_of_last_release else ()

    def _lasting_faults(self) -> list[Fault]:
        """Return the faults that outlast a short wait, and warn of those that are excused."""
        faults = self._session.lasting_faults(
            self._faults_in, lambda fault: GRACE_S if self._fails_empty_plan(fault) else 0
        )
        for fault in faults:
            if not self._fails_empty_plan(fault):
                print_message(f"warning: {fault}")
        return [fault for fault in faults if self._fails_empty_plan(fault)]

    def _fails_empty_plan(self, fault: Fault) -> bool:
        """Repeating the command must not turn a partial release into a success, so that one has no excuse."""
        return self._session.seen.history.is_partial or not self._is_excused(fault)
