"""Makes the first health checks that a plan waits for, beside the loop. `own_checks.py` has the rule."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

import structlog

from rosterd.model import Server, ServerKey, Wait
from rosterd.model.plan import OWN_CHECK
from rosterd.proxy.own_check import OwnCheck
from rosterd.reconcile.checks.own_checks import CheckResult, CheckTarget, Verdict
from rosterd.reconcile.state.outcome import Outcome

log = structlog.get_logger(__name__)

MAX_AT_ONCE: Final = 100
"""Each check takes a file descriptor."""

TURN_WITHIN_S: Final = 0.25
"""A server whose check has not begun by then is left to HAProxy, so that checks which hang do not hold it up."""

RESPONSE_WITHIN_S: Final = 1.0
"""A server that has not responded by then is left to HAProxy. With less, a busy machine gives up on a whole burst."""

GATHER_S: Final = 0.02
"""How long a result waits for the others, so that the servers are added together and share the waiting requests."""

VALID_S: Final = 2.0
"""How long a passed check counts, if the loop is held up before it adds the server."""


@dataclass(slots=True)
class _Check:
    target: CheckTarget
    task: asyncio.Task[float | None]
    """Its result is the time at which the server has passed, or None."""

    def verdict(self, now: float) -> Verdict:
        if not self.task.done():
            return Verdict.PENDING
        passed_at = self.task.result()
        is_valid = passed_at is not None and now <= passed_at + VALID_S
        return Verdict.PASSED if is_valid else Verdict.LEFT_TO_HAPROXY


class FirstChecks:
    """Owns the running checks and their results. `wake` is called when there are new results."""

    def __init__(self, check: OwnCheck, wake: Callable[[], object], clock: Callable[[], float]) -> None:
        self._check = check
        self._wake = wake
        self._clock = clock
        self._checks: dict[ServerKey, _Check] = {}
        self._slots = asyncio.Semaphore(MAX_AT_ONCE)
        self._unfinished = 0
        self._gathering: asyncio.TimerHandle | None = None
        """The timer that wakes the loop `GATHER_S` after a result, if other checks are still running then."""

    def results(self) -> Mapping[ServerKey, CheckResult]:
        now = self._clock()
        return {key: CheckResult(each.target, each.verdict(now)) for key, each in self._checks.items()}

    def update_from(self, waits: Iterable[Wait], outcome: Outcome) -> None:
        """Check exactly the servers that a plan for `outcome` waits for, and forget all other checks."""
        keys = [(wait.service, wait.name) for wait in waits if wait.what == OWN_CHECK]
        services = {service.name: service for service in outcome.revision.services} if keys else {}
        wanted = {}
        for key in keys:
            service, name = key
            server = outcome.desired.lines[service][name]
            target = CheckTarget(services[service], server.endpoint)
            has_begun = key in self._checks and self._checks[key].target == target
            wanted[key] = self._checks.pop(key) if has_begun else self._begin(server, target)
        self.cancel()  # only the unwanted checks are left
        self._checks = wanted

    def cancel(self) -> None:
        for each in self._checks.values():
            each.task.cancel()
        self._checks = {}

    def _begin(self, server: Server, target: CheckTarget) -> _Check:
        task = asyncio.create_task(self._run(server, target))
        task.add_done_callback(self._on_finished)
        self._unfinished += 1
        return _Check(target, task)

    async def _run(self, server: Server, target: CheckTarget) -> float | None:
        """Check a server once, and return the time at which it has passed; None if it has not."""
        try:
            async with asyncio.timeout(TURN_WITHIN_S) as deadline, self._slots:
                deadline.reschedule(asyncio.get_running_loop().time() + RESPONSE_WITHIN_S)
                has_passed = await self._check(server, target.service)
        except TimeoutError:
            return None
        except Exception:
            log.exception("reconcile.failed", effect="HAProxy makes the server's first check")
            return None
        return self._clock() if has_passed else None

    def _on_finished(self, task: asyncio.Task[float | None]) -> None:
        self._unfinished -= 1
        if task.cancelled():
            return
        if not self._unfinished:
            self._wake_loop()
        elif self._gathering is None:
            self._gathering = asyncio.get_running_loop().call_later(GATHER_S, self._wake_loop)

    def _wake_loop(self) -> None:
        if self._gathering is not None:
            self._gathering.cancel()
            self._gathering = None
        self._wake()
