"""The last lines of a release: how it has ended."""

from __future__ import annotations

from rosterd_ctl.apply.result import Result
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.plan import Action, Plan
from rosterd_ctl.project.model import Kind
from rosterd_ctl.state.history import Outcome, Release


def report_release(release: Release, plan: Plan, result: Result, duration_s: float) -> None:
    """Print how a deploy, a rollback or a restart has ended. Raises CtlError unless it was kept."""
    title = f"release {release.number} of {plan.result.name}"
    if release.is_restart:
        title += " (a restart)"
    if result.outcome is Outcome.KEPT:
        for problem in result.problems:
            print_message(f"warning: {problem}")
        for site in plan.result.services_of_kind(Kind.SITE):
            if result.observed and (urls := result.observed.serving.urls_of(site.name)):
                print_message(f"{site.name}: {' '.join(urls)}")
            if result.observed and (cause := result.observed.serving.closed_reason(site.name)):
                print_message(f"note: {site.name}: {cause}")
        without = f", without the changes to {', '.join(plan.behind)}" if plan.behind else ""
        print_message(f"done: {title}{without} in {duration_s:.0f} s")
        return
    summary = _summary(title, result)
    if not result.has_passed and any(step.action is Action.MIGRATE for step in plan.steps):
        summary += "; what a migration has changed stays"
    raise CtlError(summary)


def report_recovery(release: Release, result: Result) -> None:
    """Print how the release of a run that had died has ended. Raises CtlError if it is still unfinished."""
    summary = _summary(f"release {release.number}", result)
    if result.outcome.is_open:
        raise CtlError(summary)
    print_message(summary)


def _summary(title: str, result: Result) -> str:
    problems = "; ".join(result.problems)
    if result.outcome.is_open:
        return f"{title} is unfinished: {problems}. Mend that, and run {rosterctl('deploy')} or {rosterctl('rollback')}"
    if result.outcome is Outcome.PARTIAL and result.has_passed:
        return f"only a part of {title} runs: {problems}"
    if result.outcome is Outcome.PARTIAL:
        return f"{title} has failed, and the version before is not back in full: {problems}"
    if problems:
        return f"{title} is {result.outcome}, but {problems}"
    return f"{title} is {result.outcome}"
