"""Attempts to install a text or to reload: retry times, and what follows from a failure.

Rules:

- A failure is logged with its text and tried again later. The back-off grows until a later attempt succeeds.
- If a candidate (settings or template that were edited) is on trial, the candidate is at fault: it is rejected, or
  shelved with a back-off of its own, and the last known good one continues at once.
- A text that HAProxy died of is not written again, and a candidate that made it is rejected.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import TypeVar

import structlog

from rosterd.config.edits import KEPT
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import MAX_SHORT_LIVES, MIN_LIFE_S, Rollout
from rosterd.errors import (
    ConfigFileError,
    ConfigRefused,
    ProxyDied,
    ProxyError,
    ReloadFailed,
    ReloadPostponed,
    ReloadUnproven,
    RenderFailed,
    StartRefused,
    TemplateError,
)
from rosterd.model import Reload
from rosterd.proxy.config_text.diagnostics import explain
from rosterd.reconcile.journal import added_lines, removed_lines, shown_reasons
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.settings import ReloadSettings
from rosterd.system.timing import backoff
from rosterd.telemetry.metrics import Metrics

log = structlog.get_logger(__name__)

T = TypeVar("T")


class Attempts:
    """The one owner of retry times, and of the text that HAProxy must not start from."""

    def __init__(
        self,
        *,
        rollout: Rollout,
        config_file: Path,
        keep_rejected: Callable[[str], Awaitable[Path | None]],
        clock: Callable[[], float],
        jitter: Callable[[], float],
        metrics: Metrics,
    ) -> None:
        """Start without failures.

        `keep_rejected` keeps a rejected text for the operator and returns where; `clock` is monotonic seconds, `jitter`
        a random number from 0 to 1.
        """
        self.error = ""
        """Why what is in force cannot be brought about at present; empty when it can."""
        self.last_failure = ""
        """The error of the last attempt; empty when that succeeded."""
        self.reloads_failed = 0
        self.reload_at = clock()
        """No reload before this time."""
        self.file_at = self.reload_at
        """No change of the file before this time."""
        self._rollout = rollout
        self._config_file = str(config_file)
        self._keep_rejected = keep_rejected
        self._clock = clock
        self._jitter = jitter
        self._metrics = metrics
        self._deadly_text: str | None = None
        self._is_refused = False
        self._waits = self._new_waits()
        self._candidate_waits = self._new_waits()

    @property
    def pace(self) -> ReloadSettings:
        """The limits of proven settings. Those of a candidate apply once it is proven."""
        return self._rollout.last_good_or_candidate.settings.reload

    def may_write(self, outcome: Outcome) -> bool:
        """True if HAProxy may start from this text, and the file may be changed now."""
        is_fit = self._rollout.is_fit(outcome.blueprint) and outcome.text != self._deadly_text
        return is_fit and self._clock() >= self.file_at

    def on_haproxy_back(self) -> None:
        """End the back-off since HAProxy returned, unless HAProxy itself refused the text.

        A reload that fails on a listener makes HAProxy pause for two seconds, and one that it dies of makes the
        supervisor start it again: neither return is a reason to try the same text at once.
        """
        if not self._is_refused:
            self.reload_at = self.file_at = self._clock()
            self._waits = self._new_waits()

    def on_candidate(self) -> None:
        """Forget earlier failures: a new candidate need not fail with what failed before it."""
        self._candidate_waits = self._new_waits()
        self._is_refused = False
        self._deadly_text = None
        self.on_haproxy_back()

    def on_unknown_error(self) -> None:
        """Wait before the next attempt, after an error that is not understood."""
        self.reload_at = self.file_at = self._clock() + next(self._waits)

    def on_all_done(self) -> None:
        """Forget the error and the back-off: the file is up to date, and no reload is wanted."""
        if self.error:
            self.error = ""
            self._waits = self._new_waits()

    def on_template_error(self, blueprint: ConfigRevision, error: TemplateError) -> None:
        """Draw the consequences of a template that fails with the present servers."""
        if isinstance(error, RenderFailed) and self._rollout.is_on_trial(blueprint):
            self._retry_later(blueprint, error, None)
        else:
            self._reject(blueprint, error, None)

    def on_no_effect(self, blueprint: ConfigRevision, plan: Reload, error: ReloadFailed) -> None:
        """Draw the consequences of a reload after which HAProxy runs something else: a retry would end the same."""
        self._count_failure(plan)
        self._rollout.note_no_effect(blueprint)
        self._reject(blueprint, error, plan)

    async def on_short_lives(self, replaced: ConfigRevision, text: str | None) -> None:
        """Draw the consequences of an edit with which HAProxy starts and soon ends; `text` is what it started from."""
        error = (
            f"HAProxy has ended {MAX_SHORT_LIVES} times with this edit, each time within {MIN_LIFE_S:g} s of its "
            "start: see its own messages"
        )
        if text is not None and (kept := await self._keep_rejected(text)) is not None:
            error = f"{error}\nthe whole text is kept as {kept}"
        self.last_failure = error
        _log_rejection(error, None, "the settings and template before it are in force again")
        self._deadly_text = text
        self._rollout.withdraw(replaced, error)

    def on_unreadable_file(self, error: ConfigFileError) -> None:
        """Note that the file cannot be read; that may end by itself, so nothing has to wait for it."""
        self.error = str(error)

    def on_postponed(self, wait_s: float) -> None:
        """Put the next reload off; that is no failure."""
        self.reload_at = self._clock() + wait_s

    def put_first(self) -> None:
        """Allow a change of the file now, whatever failed before: the daemon stops, and there is no later time."""
        self.file_at = self._clock()

    async def run(self, outcome: Outcome, action: Awaitable[T], plan: Reload | None) -> T | None:
        """Run one attempt; returns None when it failed. `plan` is the reload, None for a change of the file.

        A failure is logged, and its consequences are drawn. Raises `ReloadPostponed`, which is no failure.
        """
        blueprint = outcome.blueprint
        try:
            result = await action
        except ConfigRefused as error:
            self._is_refused = True
            if plan is not None:
                self._keep_off_disk(outcome)  # `haproxy -c` alone, before a start from the file, might take it
            self._reject(blueprint, ConfigRefused(await self._explained(error, outcome)), plan)
        except (ProxyDied, StartRefused) as error:
            self._is_refused = True
            self._keep_off_disk(outcome)
            self._count_failure(plan)
            self._reject(blueprint, type(error)(await self._explained(error, outcome)), plan)
        except ReloadFailed as error:
            self._is_refused = not isinstance(error, ReloadUnproven)
            self._count_failure(plan)
            self._rollout.note_unfit(blueprint)
            self._retry_later(blueprint, type(error)(await self._explained(error, outcome)), plan)
        except ReloadPostponed:
            raise
        except ProxyError as error:
            self._retry_later(blueprint, error, plan)
        else:
            self.last_failure = ""
            self._is_refused = False
            return result
        return None

    def _keep_off_disk(self, outcome: Outcome) -> None:
        """Keep the text out of the file: HAProxy cannot start with it."""
        self._deadly_text = outcome.text
        self._rollout.note_unfit(outcome.blueprint)

    async def _explained(self, error: ProxyError, outcome: Outcome) -> str:
        """Return HAProxy's words, the lines that these name, and where the whole text is kept."""
        template = outcome.blueprint.template.source
        explained = explain(str(error), self._config_file, outcome.text, template)
        kept = await self._keep_rejected(outcome.text)
        return explained if kept is None else f"{explained}\nthe whole text is kept as {kept}"

    def _reject(self, blueprint: ConfigRevision, error: ProxyError | TemplateError, plan: Reload | None) -> None:
        """Reject a candidate on trial, since a retry would end the same; anything else is tried again later."""
        if not self._rollout.is_on_trial(blueprint):
            if self._clock() >= (self.file_at if plan is None else self.reload_at):
                self._retry_later(blueprint, error, plan)
            return
        self.last_failure = str(error)
        _log_rejection(str(error), plan, KEPT)
        self._rollout.reject(blueprint, str(error))

    def _retry_later(self, blueprint: ConfigRevision, error: ProxyError | TemplateError, plan: Reload | None) -> None:
        on_trial = self._rollout.is_on_trial(blueprint)
        wait = next(self._candidate_waits if on_trial else self._waits)
        self.last_failure = str(error)
        log.error(
            "reload.failed",
            kind=type(error).__name__,
            error=str(error),
            reasons=shown_reasons(plan),
            retry_in_s=round(wait, 3),
        )
        retry_at = self._clock() + wait
        if on_trial:
            self._rollout.shelve(blueprint, retry_at, str(error))
            return
        self.error = str(error)
        if plan is None:
            self.file_at = retry_at
        else:
            self.reload_at = retry_at

    def _count_failure(self, plan: Reload | None) -> None:
        self.reloads_failed += 1
        self._metrics.reload_failed(plan.reasons if plan else ())

    def _new_waits(self) -> Iterator[float]:
        return backoff(self.pace.backoff_first_s, self.pace.backoff_max_s, self._jitter)


def _log_rejection(error: str, plan: Reload | None, effect: str) -> None:
    log.error(
        "config.candidate_rejected",
        error=error,
        reasons=shown_reasons(plan),
        lines_added=added_lines(plan.lines) if plan else [],
        lines_removed=removed_lines(plan.lines) if plan else [],
        effect=effect,
    )
