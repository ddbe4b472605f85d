"""Tries a plan out, and decides whether the release has passed. The settlement then makes the winner run.

Nothing old is removed until everything new has passed and the history says so. Whoever finds an unfinished release
there can therefore undo it, or finish it.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.converge import Convergence, Result
from rosterd_ctl.apply.migration import RunningMigration
from rosterd_ctl.apply.proxies import proxies_following
from rosterd_ctl.apply.replacement import InPlace, Replacement
from rosterd_ctl.apply.snapshot import SiteSnapshot
from rosterd_ctl.apply.switch import SiteSwitch
from rosterd_ctl.apply.unit import Unit
from rosterd_ctl.apply.verify import STEADY_S
from rosterd_ctl.console import ignore_interrupts, on_interrupt, print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.plan import Action, Plan, Step
from rosterd_ctl.planning.roll_forward import drops_protection, roll_forward_steps
from rosterd_ctl.project.model import Document, Kind
from rosterd_ctl.remote.engine import FAILURES, describe_error, ignore_failure
from rosterd_ctl.state.history import Outcome, Release
from rosterd_ctl.state.ledger import Replica
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import read_host_state
from rosterd_ctl.transfer.artifacts import Artifacts

POLL_S: Final = 0.25
REMIND_S: Final = 15.0


class _SiteFailed(CtlError):
    """Its switch has ended without a decision of this run, or its app has died."""


class Rollout:
    """`documents` has the Compose file of each host."""

    def __init__(
        self, context: ApplyContext, records: Records, artifacts: Artifacts, documents: Mapping[str, Document]
    ) -> None:
        self._context, self._records, self._artifacts, self._documents = context, records, artifacts, documents
        self._switches: list[SiteSwitch] = []
        self._cause = ""
        self._is_interrupted = False
        self._replacements: list[Replacement] = []

    def carry_out(self, plan: Plan) -> Result:
        with proxies_following(self._context, self._records.history):
            self._try_out(plan)
            unended = [
                f"the switch of {switch.name} has not ended" for switch in self._switches if switch.exit_code is None
            ]
            return Convergence(self._context, self._records, self._artifacts).converge(unended, list(self._failures()))

    def _try_out(self, plan: Plan) -> None:
        try:
            on_interrupt(self._interrupt)
            for step in plan.steps:
                self._take(step)
            self._await_verdicts()
            for replacement in self._unjudged:
                with self._on_trial(replacement):
                    self._await_steady(replacement)
            self._check_all()
            passed = self._as_passed()
            ignore_interrupts()
            self._records.require_locks()
        except (KeyboardInterrupt, *FAILURES) as error:
            ignore_interrupts()
            self._cause = describe_error(error)
            print_message(f"undoing the release: {self._cause}")
            self._undo()
            if sites := self._stranded_sites(plan):
                self._roll_forward(roll_forward_steps(plan, sites))
        else:
            self._keep(passed)

    @property
    def _parts(self) -> list[Replacement]:
        return [part for replacement in self._replacements for part in replacement.parts]

    @property
    def _unjudged(self) -> list[Replacement]:
        """The services that no balancer watches."""
        return [part for part in self._parts if part.step.service.kind in (Kind.DATA, Kind.WORKER)]

    @property
    def _units(self) -> list[Unit]:
        return [replacement for replacement in self._replacements if isinstance(replacement, Unit)]

    def _replacement_for(self, step: Step) -> Replacement:
        if step.service.kind is Kind.SITE:
            return Unit(self._context, step, self._records.locks, self._units)
        if step.action is Action.RESTART:
            return InPlace(self._context.project, step, self._records.locks)
        return Replacement(self._context.project, step, self._records.locks)

    def _take(self, step: Step) -> None:
        service = step.service
        if service.kind is Kind.WORKER and step.action is Action.REPLACE:
            self._await_verdicts()
        needs = {name for part in (*step.apps, step) for name in part.service.needs}
        for needed in (part for part in self._unjudged if part.name in needs):
            with self._on_trial(needed):
                self._await(needed.is_ready, f"the HEALTHCHECK of {needed.name}", self._limit_s(needed))
        replacement = self._replacement_for(step)
        print_message(
            f"{service.name}: {step.action.value}" + "".join(f", with {app.service.name}" for app in step.apps)
        )
        self._replacements.append(replacement)
        if step.action is Action.RESUME:
            replacement.adopt_stopped()
            replacement.start()
        elif service.kind is Kind.MIGRATION:
            self._migrate(replacement)
        elif service.kind is Kind.SITE:
            self._switch(replacement)
        else:
            with self._on_trial(replacement):
                self._swap(replacement)

    @contextlib.contextmanager
    def _on_trial(self, replacement: Replacement) -> Iterator[None]:
        """A rollback of a site goes on without a worker that fails, since an undo would bring the bad site back."""
        try:
            yield
        except _SiteFailed:
            raise
        except FAILURES as error:
            release = self._records.release
            has_site = any(release.services[name].kind is Kind.SITE for name in release.replaced)
            is_app = replacement not in self._replacements
            if is_app or not (release.rollback_to and has_site and replacement.step.service.kind is Kind.WORKER):
                raise
            self._give_up(replacement, error)

    def _give_up(self, worker: Replacement, error: Exception) -> None:
        print_message(f"going on without {worker.name}: {describe_error(error)}")
        worker.revert()
        self._replacements.remove(worker)

    def _create(self, replacement: Replacement) -> None:
        replacement.create(self._documents)
        created = (found for part in replacement.parts for found in part.new())
        self._records.add_replicas(Replica.of(host.name, container) for host, container in created)

    def _migrate(self, replacement: Replacement) -> None:
        def has_completed() -> bool:
            try:
                return replacement.has_completed()
            finally:  # afterwards, so that the last lines are shown too
                migration.show_progress()

        self._create(replacement)
        replacement.start()
        migration = RunningMigration(*replacement.new()[0])
        self._await(has_completed)

    def _switch(self, site: Replacement) -> None:
        """Return once the new version serves. Its watch goes on beside that of the next site."""
        # Nightly restarts would push out the snapshot from before the last migration.
        if site.step.service.takes_snapshot and not self._records.release.is_restart:
            site.snapshot = SiteSnapshot(site.name, self._records, self._context.judging.skipped)
        self._create(site)
        switch = SiteSwitch(self._context, site.name, site)
        switch.start()
        self._switches.append(switch)
        self._await(lambda: switch.is_serving)

    def _swap(self, replacement: Replacement) -> None:
        self._create(replacement)
        replacement.swap()
        if replacement.step.service.kind is Kind.DATA:  # from here on, an undo leaves it alone
            if replacement.has_old:
                self._await_steady(replacement)
            else:
                self._await(replacement.is_ready, f"the HEALTHCHECK of {replacement.name}", self._limit_s(replacement))
            replacement.commit()
            self._record_data()

    def _record_data(self) -> None:
        records = self._records
        states = [read_host_state(host, self._context.project, records.ledger) for host in self._context.hosts]
        records.ledger = records.ledger.with_hosts(states)
        records.save()

    def _await_verdicts(self) -> None:
        self._await(lambda: all(each.has_passed for each in self._switches))

    def _await_steady(self, replacement: Replacement) -> None:
        if not replacement.is_steady():
            print_message(f"{replacement.name}: watching its first {STEADY_S:g} s")
        limit_s = self._limit_s(replacement) + STEADY_S
        self._await(replacement.is_steady, f"the HEALTHCHECK of {replacement.name}", limit_s)

    def _limit_s(self, replacement: Replacement) -> float:
        return self._context.start_limit_s(container for _, container in replacement.new())

    def _await(self, is_done: Callable[[], bool], what: str = "", limit_s: float | None = None) -> None:
        """A site tells its own progress, and has its own limits."""
        began_at = reminded_at = time.monotonic()
        while not is_done():
            self._check_sites()
            now = time.monotonic()
            if limit_s is not None and now >= began_at + limit_s:
                raise CtlError(f"waited {limit_s:g} s for {what}: if it needs longer, raise --wait")
            if what and now >= reminded_at + REMIND_S:
                print_message(f"waiting for {what} ({now - began_at:.0f} s)")
                reminded_at = now
            time.sleep(POLL_S)

    def _check_sites(self) -> None:
        for switch in self._switches:
            if not switch.is_alive():
                raise _SiteFailed(f"{switch.name} has failed")
        try:
            for unit in self._units:
                unit.check_apps()
        except FAILURES as error:
            raise _SiteFailed(describe_error(error)) from None

    def _check_all(self) -> None:
        """What has passed earlier may have failed since."""
        for switch in self._switches:
            switch.ask_again()
        self._await_verdicts()
        for replacement in self._unjudged:
            with self._on_trial(replacement):
                replacement.is_ready()

    def _as_passed(self) -> Release:
        containers = [container for replacement in self._unjudged for _, container in replacement.new()]
        release = self._records.release.with_completed(containers)
        passed = {part.name for part in self._parts}
        replaced = tuple(name for name in release.replaced if name in passed)
        return replace(release, outcome=Outcome.FINISHING, replaced=replaced)

    def _keep(self, passed: Release) -> None:
        try:
            self._records.amend(passed)
        except CtlError as error:
            raise CtlError(f"{error}. The next deploy or rollback ends release {passed.number}") from None
        for replacement in self._replacements:
            with ignore_failure("the next survey finds what is left"):
                replacement.commit()
        self._end_switches(is_approved=True)

    def _undo(self) -> None:
        """The sites go back first: they have the visitors, and the new ones may need the new workers."""
        self._end_switches(is_approved=False)
        for replacement in reversed([each for each in self._replacements if not each.is_committed]):
            try:
                replacement.revert()
            except FAILURES as error:
                print_message(f"{replacement.name}: {describe_error(error)}")

    def _stranded_sites(self, plan: Plan) -> list[str]:
        """Return the sites that serve only in the new version, if that may run although it has failed."""
        has_ended = all(switch.exit_code is not None for switch in self._switches)
        if self._is_interrupted or not has_ended or drops_protection(plan, self._records.history):
            return []
        certain = {unit.name for unit in self._units if not unit.has_lost_app and not self._was_judged_early(unit)}
        stranded = (switch.name for switch in self._switches if switch.old_failure and switch.new_serves)
        return [name for name in stranded if name in certain]

    def _was_judged_early(self, unit: Unit) -> bool:
        """Its old version may have failed only because a service that it uses was not back yet."""
        others = (other for other in self._replacements if other is not unit and not other.is_committed)
        undone = [part.name for other in others for part in other.parts if part.has_old]
        return any(part.step.service.uses(name) for part in unit.parts for name in undone)

    def _roll_forward(self, steps: Sequence[Step]) -> None:
        """Swap again, without a verdict. The record comes last, since until then the guards would take it back."""
        self._replacements = []
        try:
            self._records.require_locks()
            for step in steps:
                print_message(f"{step.service.name}: starting the new version after all, since there is no way back")
                self._force(self._replacement_for(step))
            passed = self._as_passed()
            self._records.require_locks()
        except FAILURES as error:
            print_message(f"undoing that too: {describe_error(error)}")
            self._undo()
        else:
            self._keep(passed)

    def _force(self, replacement: Replacement) -> None:
        self._replacements.append(replacement)
        try:
            self._create(replacement)
            replacement.swap()
        except FAILURES as error:
            if replacement.step.service.kind is Kind.SITE:
                raise
            self._give_up(replacement, error)

    def _failures(self) -> Iterator[str]:
        """Yield both errors of each site whose undo has not helped."""
        release = self._records.release
        for switch in (switch for switch in self._switches if switch.old_failure):
            new = f"has failed ({switch.new_failure or self._cause})"
            old = f"the old one no longer serves ({switch.old_failure})"
            if release.outcome is Outcome.FINISHING and switch.name in release.replaced:
                yield f"the new version of {switch.name} {new}, but runs, since {old}: deploy a fix"
            else:
                yield f"the new version of {switch.name} {new}, and {old}: deploy a fix, or restore its data"

    def _interrupt(self) -> None:
        self._is_interrupted = True
        self._decide(is_approved=False)

    def _decide(self, *, is_approved: bool) -> None:
        for unit in self._units:
            unit.is_cancelled = not is_approved
        for switch in self._switches:
            switch.decide(is_approved=is_approved)

    def _end_switches(self, *, is_approved: bool) -> None:
        self._decide(is_approved=is_approved)
        for switch in self._switches:
            switch.join()
