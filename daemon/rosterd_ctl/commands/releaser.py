"""The change that a deploy, a rollback and a restart have in common: a planned release."""

import contextlib
import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime

from rosterd_ctl.apply.converge import GRACE_S
from rosterd_ctl.apply.desired import running_replicas, unchanged_state
from rosterd_ctl.apply.migration import RunningMigration, running_migrations
from rosterd_ctl.apply.report import report_release
from rosterd_ctl.apply.result import Result
from rosterd_ctl.apply.rollout import Rollout
from rosterd_ctl.apply.snapshot import require_room
from rosterd_ctl.apply.verify import Fault, Observation
from rosterd_ctl.checks import preflight, shared_names
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.storage import may_take_data
from rosterd_ctl.commands.change import Change, Question
from rosterd_ctl.commands.checking import check_plan
from rosterd_ctl.commands.external import record_external
from rosterd_ctl.commands.moving import Moving
from rosterd_ctl.commands.session import Session
from rosterd_ctl.commands.stored_files import naming_losses
from rosterd_ctl.console import print_message, print_table
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.departures import exclusive_successors
from rosterd_ctl.planning.failed_moves import origins_after
from rosterd_ctl.planning.image_changes import format_changes
from rosterd_ctl.planning.late_copies import with_unfilled_volumes
from rosterd_ctl.planning.moves import describe_moves
from rosterd_ctl.planning.plan import Action, Request, make_plan
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Document, Kind
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.history import Release
from rosterd_ctl.state.ledger import Attempt, Ledger, Replica
from rosterd_ctl.state.neighbours import read_neighbours
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import Survey


def release_version(  # noqa: PLR0913  the optional ones are keywords
    session: Session,
    request: Request,
    commit: str,
    findings: Sequence[Finding] = (),
    *,
    allows_new_data: bool,
    copies_data: bool = False,
    rollback_to: int | None = None,
) -> None:
    """Plan the release of another version, and carry it out. Raises CtlError unless that version runs in the end."""
    with naming_losses(session):
        moving = Moving(session, request, copies_data=copies_data, allows_new_data=allows_new_data)
        request = moving.request
        states = moving.states
        if allows_new_data:
            states = [state.without_missing() for state in states]
        request = with_neighbours(session, request)
        proposal = Proposal(request, make_plan(request, states, moving.history), states, moving.history)
    Releaser(session, proposal, findings, commit, rollback_to=rollback_to, moving=moving).release()


def with_neighbours(session: Session, request: Request) -> Request:
    """Return the request with what else is on the project's networks, or has its data."""
    with_absent = _may_take_names(request) or may_take_data(request.project, session.seen.states)
    neighbours = read_neighbours(session.hosts, session.seen, request.project, with_absent=with_absent)
    return replace(request, neighbours=neighbours)


def _may_take_names(request: Request) -> bool:
    """Return whether this is a deploy that could take a name of a project which has no container now."""
    return not request.is_rollback and not request.is_restart and shared_names.may_share_network(request.project)


class Releaser(Change):
    """One release. `findings` are those that its command has made before the plan."""

    _release: Release
    _result: Result

    def __init__(
        self,
        session: Session,
        proposal: Proposal,
        findings: Sequence[Finding],
        commit: str,
        *,
        rollback_to: int | None = None,
        moving: Moving | None = None,
    ) -> None:
        self._session = session
        self._proposal = proposal
        self._request = proposal.request
        self._commit = commit
        self._rollback_to = rollback_to
        self._moving = moving
        self._served_before = session.found.served()
        self._plan, self._report = check_plan(session, proposal, findings, moving)

    def release(self) -> None:
        """Print the plan, and carry it out. Raises CtlError unless the requested project runs in the end."""
        self._print_plan()
        if self._plan.is_empty:
            self._report.print_warnings()
            if not self._session.options.is_dry_run:
                self._report.ask()
            record_external(self._session, self._request.external)
            self._confirm_running()
            return
        if self._moving:
            self._report.add(self._moving.obstacles(self._plan))
        self._session.artifacts.require(self._plan.definitions, self._plan.created)
        self._report.add(preflight.findings(self._proposal, self._session.hosts))
        self._session.carry_out(self)
        if self._session.options.is_dry_run:
            self._report.print_warnings()

    def _print_plan(self) -> None:
        """Print what must not be missed, then the steps, and then the notes."""
        plan = self._plan
        self._report.print_questions()
        self._report.print_warnings()
        print_table([("SERVICE", "KIND", "HOSTS", "PLAN"), *plan.rows()])
        for line in (*format_changes(plan.image_changes), *describe_moves(self._request.moves)):
            print_message(line)
        for copy in plan.late_copies:
            condition = "" if copy.example else ", if it has written there by its stop"
            print_message(f"{copy.service}: copy {copy}{condition}")
        self._report.print_notes(self._session.seen.ledger.seen_notes)

    # --- the steps of the session ----------------------------------------------------------------------------------

    def question(self) -> Question:
        return Question(report=self._report)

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
        session = self._session
        plan = self._plan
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
        documents = {state.name: self._document(state) for state in self._proposal.hosts}
        rollout = Rollout(session.context, records, session.artifacts, documents)
        self._result = rollout.carry_out(plan, self._require_free_names)

    def _document(self, host: HostState) -> Document:
        copies = [copy for copy in self._plan.late_copies if copy.destination.host == host.name]
        return with_unfilled_volumes(self._plan.definitions.document(host, self._release.number), copies)

    def _require_free_names(self) -> None:
        """Raise CtlError if another project has taken a name since the plan was made.

        Two projects have no lock in common. But each records its release before it looks, so one sees the other.
        """
        if not _may_take_names(self._request):
            return
        proposal = replace(self._proposal, request=with_neighbours(self._session, self._request))
        for finding in shared_names.findings(proposal):
            if finding.check is Check.NAME_CLASH:
                raise CtlError(finding.sentence)

    def verify(self) -> None:
        """Report the verification with which the rollout has ended."""
        self._report.print_warnings()
        report_release(self._release, self._plan, self._result, time.monotonic() - self._session.began_at)

    # --- what is recorded before the first step --------------------------------------------------------------------

    def _new_release(self) -> Release:
        plan = self._plan
        seen = self._session.seen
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
            successors=exclusive_successors(self._plan.departures),
        )
        # Only the balancers know the containers that 0.5.0 has started on a host that is down now.
        servers = [server for server in before.serving.servers if server.host in ledger.urls]
        ledger = ledger.with_replicas(Replica(server.id, server.host, server.service) for server in servers)
        return replace(ledger.with_hosts(before.hosts), attempt=attempt)

    def _with_seen_notes(self, ledger: Ledger) -> Ledger:
        untouched = self._proposal.project.services.keys() - self._proposal.created_names
        return replace(ledger, seen_notes=self._report.seen_after(ledger.seen_notes, untouched))

    def _faults_in(self, observed: Observation) -> list[Fault]:
        return observed.faults(unchanged_state(self._plan.result, observed.hosts))

    def _is_excused(self, fault: Fault) -> bool:
        """Return whether a fault from before this run must not fail it."""
        request = self._request
        name = fault.service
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
