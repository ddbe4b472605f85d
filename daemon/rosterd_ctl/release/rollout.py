"""Carries out a plan, and keeps or undoes it as a whole.

Nothing old is removed until everything new has passed and the history says so. Whoever finds an unfinished release
there can therefore undo it, or finish it.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Mapping
from typing import Final

from rosterd_ctl.console import ignore_interrupts, say
from rosterd_ctl.errors import CtlError
from rosterd_ctl.project.model import Document, Kind
from rosterd_ctl.release.history import Outcome
from rosterd_ctl.release.journal import Journal
from rosterd_ctl.release.plan import Action, Plan, Step
from rosterd_ctl.release.replacement import STEADY_S, Replacement
from rosterd_ctl.release.switch import Run, Switch
from rosterd_ctl.remote.engine import FAILURES, cause_of

POLL_S: Final = 0.25
REMIND_S: Final = 15.0


class Rollout:
    """`documents` has the Compose file of each host."""

    def __init__(self, run: Run, journal: Journal, documents: Mapping[str, Document]) -> None:
        self._run, self._journal, self._documents = run, journal, documents
        self._switches: list[Switch] = []
        self._replacements: list[Replacement] = []

    def carry_out(self, plan: Plan) -> Outcome:
        try:
            for step in plan.steps:
                self._take(step)
            self._await_verdicts()
            for replacement in self._unjudged:
                self._await_steady(replacement)
            self._check_all()
            ignore_interrupts()
            self._journal.require_locks()
        except (KeyboardInterrupt, *FAILURES) as error:
            ignore_interrupts()
            say(f"undoing the release: {cause_of(error)}")
            return self._undo()
        return self._keep()

    @property
    def _unjudged(self) -> list[Replacement]:
        """The services that no balancer watches."""
        return [each for each in self._replacements if each.step.service.kind in (Kind.DATA, Kind.WORKER)]

    def _take(self, step: Step) -> None:
        service = step.service
        if service.kind is Kind.WORKER and step.action is Action.REPLACE:
            self._await_verdicts()
        for needed in (each for each in self._unjudged if each.name in service.needs):
            self._await(needed.is_ready, f"the HEALTHCHECK of {needed.name}", self._run.judging.wait_s)
        say(f"{service.name}: {step.action.value}")
        replacement = Replacement(self._run.project, step, self._journal.locks)
        self._replacements.append(replacement)
        if step.action is Action.RESUME:
            replacement.adopt_stopped()
            replacement.start()
        elif service.kind is Kind.MIGRATION:
            self._migrate(replacement)
        elif service.kind is Kind.SITE:
            self._switch(replacement)
        else:
            self._swap(replacement)

    def _migrate(self, migration: Replacement) -> None:
        """A migration is never stopped half way, so that of an interrupted release may still run."""

        def is_free() -> bool:
            containers = (
                each for host in self._run.hosts for each in host.containers(self._run.project, migration.name)
            )
            return not any(each.is_running for each in containers)

        self._await(is_free, f"an earlier run of {migration.name} to end")
        migration.create(self._documents)
        migration.start()
        self._await(migration.has_completed, f"{migration.name} to complete")

    def _switch(self, site: Replacement) -> None:
        """Return once the new version serves. Its watch goes on beside that of the next site."""
        site.create(self._documents)
        switch = Switch(self._run, site.name, site)
        switch.start()
        self._switches.append(switch)
        self._await(lambda: switch.is_serving)

    def _swap(self, replacement: Replacement) -> None:
        replacement.create(self._documents)
        replacement.swap()
        if replacement.step.service.kind is Kind.DATA:  # from here on, an undo leaves it alone
            if replacement.has_old:
                self._await_steady(replacement)
            else:
                self._await(replacement.is_ready, f"the HEALTHCHECK of {replacement.name}", self._run.judging.wait_s)
            replacement.commit()

    def _await_verdicts(self) -> None:
        self._await(lambda: all(each.has_passed for each in self._switches))

    def _await_steady(self, replacement: Replacement) -> None:
        if not replacement.is_steady():
            say(f"{replacement.name}: watching its first {STEADY_S:g} s")
        limit_s = self._run.judging.wait_s + STEADY_S
        self._await(replacement.is_steady, f"the HEALTHCHECK of {replacement.name}", limit_s)

    def _await(self, is_done: Callable[[], bool], what: str = "", limit_s: float | None = None) -> None:
        """A site tells its own progress, and has its own limits."""
        began_at = reminded_at = time.monotonic()
        while not is_done():
            self._check_sites()
            now = time.monotonic()
            if limit_s is not None and now >= began_at + limit_s:
                raise CtlError(f"waited {limit_s:g} s for {what}: if it needs longer, raise --wait")
            if what and now >= reminded_at + REMIND_S:
                say(f"waiting for {what} ({now - began_at:.0f} s)")
                reminded_at = now
            time.sleep(POLL_S)

    def _check_sites(self) -> None:
        for switch in self._switches:
            if not switch.is_alive():
                raise CtlError(f"{switch.name} has failed")

    def _check_all(self) -> None:
        """What has passed earlier may have failed since."""
        for switch in self._switches:
            switch.has_passed = False
        self._await_verdicts()
        for replacement in self._unjudged:
            replacement.is_ready()

    def _keep(self) -> Outcome:
        self._journal.note(Outcome.FINISHING)
        for replacement in self._replacements:
            with contextlib.suppress(*FAILURES):  # `conclude` finds what is left
                replacement.commit()
        self._end_switches(is_approved=True)
        return self._conclude()

    def _undo(self) -> Outcome:
        """The sites go back first: they have the visitors, and the new ones may need the new workers."""
        self._end_switches(is_approved=False)
        for replacement in reversed([each for each in self._replacements if not each.is_committed]):
            try:
                replacement.revert()
            except FAILURES as error:
                say(f"{replacement.name}: not undone on every host: {cause_of(error)}")
        return self._conclude()

    def _end_switches(self, *, is_approved: bool) -> None:
        for switch in self._switches:
            switch.decide(is_approved=is_approved)
        for switch in self._switches:
            switch.join()

    def _conclude(self) -> Outcome:
        if any(switch.exit_code is None for switch in self._switches):
            return self._journal.release.outcome
        return self._journal.conclude()


def recover(run: Run, journal: Journal) -> Outcome:
    """Finish or undo the release of a run that has died. The guards have started again what it had stopped."""
    release = journal.release
    has_passed = release.outcome is Outcome.FINISHING
    say(f"{'finishing' if has_passed else 'undoing'} release {release.number}, which {release.person} has left")
    switches = [Switch(run, name) for name in release.replaced if journal.services[name].kind is Kind.SITE]
    for switch in switches:
        if has_passed:
            switch.decide(is_approved=True)
        switch.start()
    for switch in switches:
        switch.join()
    if any(switch.exit_code != 0 for switch in switches):
        return release.outcome
    return journal.conclude()
