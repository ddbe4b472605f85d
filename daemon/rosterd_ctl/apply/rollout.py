"""Applies the operations of a plan, and commits them all or reverts them all. The convergence then ends the release.

Nothing old is removed until everything new has passed and the history says so. Whoever finds an unfinished release
there can therefore undo it, or finish it.
"""

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.converge import Convergence
from rosterd_ctl.apply.operations.base import Operation, SiteFailed, Trial
from rosterd_ctl.apply.operations.data import Data
from rosterd_ctl.apply.operations.departures import DepartingServices
from rosterd_ctl.apply.operations.migration import Migration
from rosterd_ctl.apply.operations.site import Site
from rosterd_ctl.apply.operations.worker import Worker
from rosterd_ctl.apply.proxies import proxies_following
from rosterd_ctl.apply.result import Result, Setbacks
from rosterd_ctl.apply.switch import Decision, SiteSwitch
from rosterd_ctl.apply.watches import Watches
from rosterd_ctl.console import ignore_interrupts, on_interrupt, print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.plan import Plan, Step
from rosterd_ctl.planning.roll_forward import drops_protection, roll_forward_services
from rosterd_ctl.project.model import Document, Kind
from rosterd_ctl.remote.engine import ALL_FAILURES, FAILURES, describe_error, ignore_failure
from rosterd_ctl.state.history import Outcome, Release
from rosterd_ctl.state.records import Records
from rosterd_ctl.transfer.artifacts import Artifacts


class Rollout:
    """One release, from its first operation to its outcome. `documents` has the Compose file of each host."""

    _watches: Watches

    def __init__(
        self, context: ApplyContext, records: Records, artifacts: Artifacts, documents: Mapping[str, Document]
    ) -> None:
        self._context = context
        self._records = records
        self._artifacts = artifacts
        self._departing = DepartingServices(context.project, records.locks)
        self._trial = Trial(context, records, documents, self._check_sites, self._departing)
        self._operations: list[Operation] = []
        """Those that have begun, and were not given up."""
        self._given_up: dict[str, str] = {}
        self._cause = ""
        self._is_interrupted = False

    def carry_out(self, plan: Plan, last_check: Callable[[], None]) -> Result:
        """Apply the plan. If `last_check` raises CtlError, the release is undone before its first step."""
        self._watches = Watches(self._trial, plan)
        with proxies_following(self._context, self._records.history):
            try:
                on_interrupt(self._interrupt)
                last_check()
                for step in plan.steps:
                    self._apply(self._operation_for(step))
                self._await_verdict()
                passed = self._passed_release()
                ignore_interrupts()
                self._records.require_locks()
            except (KeyboardInterrupt, *ALL_FAILURES) as error:
                ignore_interrupts()
                self._cause = describe_error(error)
                print_message(f"undoing the release: {self._cause}")
                if isinstance(error, SiteFailed) and error.reason:
                    self._cause += f": {error.reason}"
                self._revert()
                self._roll_forward_if_stranded(plan)
            else:
                self._commit(passed)
            return self._converge()

    def _operation_for(self, step: Step) -> Operation:
        match step.service.kind:
            case Kind.SITE:
                return Site(self._trial, step, earlier=self._sites)
            case Kind.WORKER:
                return Worker(self._trial, step)
            case Kind.DATA:
                return Data(self._trial, step)
            case Kind.MIGRATION:
                return Migration(self._trial, step)

    @property
    def _sites(self) -> list[Site]:
        return [operation for operation in self._operations if isinstance(operation, Site)]

    @property
    def _switches(self) -> list[SiteSwitch]:
        return [site.switch for site in self._sites if site.switch]

    # --- apply -----------------------------------------------------------------------------------------------------

    def _apply(self, operation: Operation) -> None:
        if operation.follows_sites:
            self._await_sites()
            if not self._watches.sites_of(operation.step):  # its stop may take minutes, and would delay their undo
                self._await_watches()
        for earlier in list(self._operations):
            with self._giving_up_if_optional(earlier):
                earlier.await_ready(operation.step.needs)
        if isinstance(operation, Worker):
            self._watches.prepare(operation, self._sites)
        elif isinstance(operation, Site):
            self._watches.note_site(operation)
        print_message(operation.describe())
        self._operations.append(operation)
        with self._giving_up_if_optional(operation):
            operation.apply()
        self._watches.note_applied(operation.step)

    def _await_verdict(self) -> None:
        """Return once everything has passed. Raises one of `FAILURES` if anything has not."""
        self._await_sites()
        for operation in list(self._operations):
            with self._giving_up_if_optional(operation):
                operation.await_steady()
        self._await_watches()

        # What has passed earlier may have failed since.
        for switch in self._switches:
            switch.ask_again()
        self._watches.ask_again()
        self._await_sites()
        self._await_watches()
        for operation in list(self._operations):
            with self._giving_up_if_optional(operation):
                operation.require_alive()

    def _await_sites(self) -> None:
        self._trial.wait_for(lambda: all(switch.has_passed for switch in self._switches))

    def _await_watches(self) -> None:
        """Wait for the verdict on the sites that use the new workers. If those are optional, go on without them."""
        self._trial.wait_for(lambda: self._watches.have_verdict)
        try:
            self._watches.check()
        except SiteFailed as error:
            if not self._are_watched_workers_optional:
                raise
            workers = [worker for worker in self._watches.workers if worker in self._operations]
            self._revert_watched_workers()
            self._watches.join()
            self._watches.clear()
            for worker in workers:
                self._give_up(worker, f"{error}: {error.reason}")

    @property
    def _are_watched_workers_optional(self) -> bool:
        return all(worker.is_optional for worker in self._watches.workers)

    def _check_sites(self) -> None:
        for site in self._sites:
            site.check()
        if not self._are_watched_workers_optional:
            self._watches.check()

    @contextlib.contextmanager
    def _giving_up_if_optional(self, operation: Operation) -> Iterator[None]:
        """If an optional operation fails in the block, revert it alone, and go on without it."""
        try:
            yield
        except SiteFailed:
            raise
        except FAILURES as error:
            if not operation.is_optional:
                raise
            self._give_up(operation, describe_error(error))
            if isinstance(operation, Worker) and operation in self._watches.workers:
                operation.await_old_version()

    def _give_up(self, operation: Operation, cause: str) -> None:
        print_message(f"going on without {operation.name}: {cause}")
        self._given_up[operation.name] = cause
        operation.revert()
        self._operations.remove(operation)
        for worker in self._departing.without(operation.name):
            self._departing.revert(worker)

    # --- commit ----------------------------------------------------------------------------------------------------

    def _passed_release(self) -> Release:
        """Return the release's record for the case that all operations which are left have passed."""
        applied: set[str] = set()
        containers = []
        for operation in self._operations:
            applied.update(part.name for part in operation.parts)
            for part in operation.watched:
                containers += [container for _, container in part.inspect_new()]
        release = self._records.release.with_completed(containers)
        replaced = tuple(name for name in release.replaced if name in applied)
        return replace(release, outcome=Outcome.FINISHING, replaced=replaced)

    def _commit(self, passed: Release) -> None:
        self._record(passed)
        for worker in self._departing.workers:  # first, since a lock that reverts it would remove a committed site
            with ignore_failure("the next survey finds what is left"):
                self._departing.commit(worker)
        for operation in self._operations:
            with ignore_failure("the next survey finds what is left"):
                operation.commit()
        self._watches.decide(Decision.APPROVED)
        self._watches.join()
        self._end_switches(Decision.APPROVED)

    def _record(self, release: Release) -> None:
        """Store that the release is the one to run. From here on, a recovery would finish it."""
        try:
            self._records.amend(release)
        except CtlError as error:
            raise CtlError(f"{error}. The next deploy or rollback ends release {release.number}") from None

    # --- revert ----------------------------------------------------------------------------------------------------

    def _interrupt(self) -> None:
        """Give the requests back to the old versions at once. This runs in the signal handler."""
        self._is_interrupted = True
        for site in self._sites:
            site.decide(Decision.CANCELLED)

    def _revert(self) -> None:
        """Undo the release. What has the clients goes back first: the workers that answer for a site, then the sites.

        The new sites may still need the other new workers.
        """
        self._revert_watched_workers()
        self._watches.join(only_of_new_sites=True)
        self._end_switches(Decision.CANCELLED)
        for operation in reversed(self._operations):
            with _printing_failure(operation.name):
                operation.revert()
        for worker in self._departing.workers:
            with _printing_failure(worker):
                self._departing.revert(worker)
        self._watches.join()

    def _revert_watched_workers(self) -> None:
        self._watches.decide(Decision.CANCELLED)
        workers = [worker for worker in self._watches.workers if worker in self._operations]
        reverted = []
        for worker in reversed(workers):
            if not self._is_interrupted:
                with ignore_failure("the undo needs no log"):
                    worker.print_log()
            with _printing_failure(worker.name):
                worker.revert()
                reverted.append(worker)
        for worker in reverted:
            with _printing_failure(worker.name):
                worker.await_old_version()

    def _end_switches(self, decision: Decision) -> None:
        for site in self._sites:
            site.decide(decision)
        for switch in self._switches:
            switch.join()

    # --- an undo that has not helped -------------------------------------------------------------------------------

    def _roll_forward_if_stranded(self, plan: Plan) -> None:
        """Make the failed version the desired one for each site that serves in no other. The convergence starts it."""
        have_switches_ended = all(switch.has_ended for switch in self._switches)
        if self._is_interrupted or not have_switches_ended or drops_protection(plan, self._records.history):
            return
        if plan.late_copies:  # the old container has the originals, and may have taken writes since the copy
            return
        stranded = [site.name for site in self._sites if self._is_stranded(site)]
        stranded += self._watches.stranded_sites
        services = roll_forward_services(plan, stranded) if stranded else ()
        if not services:
            return
        try:
            self._records.require_locks()
        except FAILURES as error:
            print_message(f"the new version is not started again: {describe_error(error)}")
            return
        for name in services:
            print_message(f"{name}: starting the new version after all, since there is no way back")
        failure = f"release {self._records.release.number} had failed at its first start ({self._cause}): deploy a fix"
        self._records.ledger = self._records.ledger.with_failures([failure])
        self._record(replace(self._records.release, outcome=Outcome.FINISHING, replaced=services))

    def _is_stranded(self, site: Site) -> bool:
        """Return whether it is certain that a site serves in its new version, and no longer in its old one."""
        if site.switch is None:
            return False
        aftermath = site.switch.aftermath
        is_new_version_whole = aftermath.new_serves and not site.has_lost_app
        return bool(aftermath.old_failure) and is_new_version_whole and not self._was_judged_early(site)

    def _was_judged_early(self, site: Site) -> bool:
        """Return whether its old version may have failed only because a service that it uses was not back yet."""
        reverted = []
        for operation in self._operations:
            if operation is not site and not operation.is_permanent:
                reverted += [part.name for part in operation.parts if part.has_old]
        old = self._records.history.services.get(site.name)
        stopped = (departure.service for operation in self._operations for departure in operation.departures)
        return any(site.step.uses(name) for name in reverted) or (old is not None and any(map(old.uses, stopped)))

    # --- the end ---------------------------------------------------------------------------------------------------

    def _converge(self) -> Result:
        unended = [f"the switch of {switch.name} has not ended" for switch in self._switches if not switch.has_ended]
        broken_sites = self._watches.old_failures
        for switch in self._switches:
            if switch.aftermath.old_failure:
                broken_sites[switch.name] = switch.aftermath.old_failure
        earlier_data = []
        if self._cause and not self._is_interrupted:
            for site in self._sites:
                earlier_data += site.earlier_data()
        setbacks = Setbacks(self._cause, self._is_interrupted, self._given_up, broken_sites, earlier_data)
        return Convergence(self._context, self._records, self._artifacts).converge(unended, setbacks)


@contextlib.contextmanager
def _printing_failure(service: str) -> Iterator[None]:
    """Go on after a failure in an undo, since the convergence mends what is left."""
    try:
        yield
    except ALL_FAILURES as error:
        print_message(f"{service}: {describe_error(error)}")
