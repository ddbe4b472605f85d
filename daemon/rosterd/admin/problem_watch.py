"""Follows the balancer's problems while no client asks, and logs when each begins and ends."""

import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import structlog

from rosterd.api import schema
from rosterd.api.overview import Overview
from rosterd.api.problems.kinds import Problem, Severity
from rosterd.api.problems.survey import Survey
from rosterd.api.problems.verdict import problems_of, shortened
from rosterd.api.status import facts_to_judge, rows_to_judge
from rosterd.system.event_loop import in_slices, pause, work_in_background

log = structlog.get_logger(__name__)

START_WITHIN_S: Final = 15.0
"""For so long, a daemon that has not been ready yet is only starting."""

MIN_PAUSE_S: Final = 2.0
MAX_PAUSE_S: Final = 15.0
MAX_CPU_SHARE: Final = 0.0005
"""The share of a CPU that the watch may take. `MAX_PAUSE_S` takes precedence."""


async def find_problems(overview: Overview, frame: schema.Facts) -> Survey:
    """Return the problems of the whole balancer, whichever page of servers `frame` was made for."""
    rows = await in_slices(rows_to_judge(overview))
    status = facts_to_judge(overview, frame, rows)
    return Survey(overview, status, await in_slices(problems_of(status)))


class ProblemWatch:
    def __init__(self) -> None:
        self.latest: Survey | None = None
        self.polled_at = float("-inf")
        """In monotonic seconds."""
        self._present: set[tuple[str, str]] = set()
        self._raised: dict[tuple[str, str, Severity, str], Problem] = {}

    async def run(self, find: Callable[[], Awaitable[Survey]], is_ready: Callable[[], bool]) -> None:
        """Poll at intervals, until cancelled. A poll after each change would delay the next change."""
        work_in_background()
        started_by = time.monotonic() + START_WITHIN_S
        while not is_ready() and time.monotonic() < started_by:
            await pause(MIN_PAUSE_S)
        pause_s = MIN_PAUSE_S
        last_cpu_s = 0.0
        while True:
            await pause(pause_s)
            began = time.thread_time()
            try:
                self.latest = await find()
                self.polled_at = time.monotonic()
                self.take(self.latest.problems)
            except Exception:
                log.exception("part.failed", part="ProblemWatch.run", effect="it looks again")
            cpu_s = time.thread_time() - began
            # One slow poll, such as the first, says little about the next.
            pause_s = min(MAX_PAUSE_S, max(MIN_PAUSE_S, round(min(cpu_s, last_cpu_s) / MAX_CPU_SHARE)))
            last_cpu_s = cpu_s

    def take(self, problems: Sequence[Problem]) -> None:
        """Log what has changed since the last poll.

        A problem is raised once two polls in a row have it, since a good change passes through bad states. It is
        raised again if its severity changes, or if it reaches another server.
        """
        lasting = [each for each in problems if each.key in self._present]
        for problem in shortened(each for each in lasting if _occasion(each) not in self._raised):
            _log_raised(problem)
        self._present = {each.key for each in problems}
        for problem in shortened(each for each in self._raised.values() if each.key not in self._present):
            log.info("problem.cleared", kind=problem.kind.word, subject=problem.subject, text=problem.text)
        self._raised = {_occasion(each): each for each in lasting}


def _occasion(problem: Problem) -> tuple[str, str, Severity, str]:
    return *problem.key, problem.severity, problem.node


def _log_raised(problem: Problem) -> None:
    kind, subject = problem.key
    severity = problem.severity.word
    text = problem.text
    remedy = problem.remedy
    if problem.fails_check:
        log.warning("problem.raised", kind=kind, subject=subject, severity=severity, text=text, remedy=remedy)
    else:
        log.info("problem.raised", kind=kind, subject=subject, severity=severity, text=text, remedy=remedy)
