"""Holds back the reasons for a reload that have survived their own reload. Pure.

A reason survives if the first plan after a successful reload has it again, for the very text that was loaded. Another
reload would not end it either, so it backs off: it is a reason again after `FIRST_RETRY_S`, and then ever more rarely.

A reason's words may also fit a real change. So it is held only while the text keeps its structure, services and hosts.
"""

from dataclasses import dataclass, replace
from typing import Final

from rosterd.model import Desired, Reason, ReasonKind

FIRST_RETRY_S: Final = 60.0
MAX_RETRY_S: Final = 3600.0
"""Each reload ends the longest sessions sooner or later, so the retries become much rarer than those of a failure."""


@dataclass(frozen=True, slots=True)
class _Reloaded:
    reasons: frozenset[Reason]
    desired: Desired


class Survivors:
    def __init__(self) -> None:
        self._unjudged: _Reloaded | None = None
        """The last reload, until the next plan shows whether its reasons are gone."""
        self._survived: _Reloaded | None = None
        self._wait_s = 0.0
        self._retry_at = 0.0

    def record_reload(self, reasons: tuple[Reason, ...], desired: Desired) -> None:
        self._unjudged = _Reloaded(frozenset(reasons), desired)

    def record_plan(self, reasons: tuple[Reason, ...], desired: Desired, now: float) -> tuple[Reason, ...]:
        """Record each plan, also one without reasons, and return those of its reasons that have survived."""
        reloaded = self._unjudged
        self._unjudged = None
        if reloaded is not None:
            self._judge(reloaded, reasons, desired, now)
        if not reasons:
            self._survived = None
            self._wait_s = 0.0
        known = self._survived
        if known is None:
            return ()
        if not desired.differs_only_in_servers(known.desired):
            self._retry_at = now
        return tuple(replace(reason, has_survived=True) for reason in reasons if reason in known.reasons)

    @property
    def have_refusals(self) -> bool:
        """True if a refused command has caused the last reload, or has survived one."""
        reloads = (each for each in (self._unjudged, self._survived) if each)
        return any(reason.kind is ReasonKind.COMMAND_REJECTED for each in reloads for reason in each.reasons)

    def are_held(self, now: float) -> bool:
        return now < self._retry_at

    def _judge(self, reloaded: _Reloaded, reasons: tuple[Reason, ...], desired: Desired, now: float) -> None:
        """Back off from the reasons that are there again, be they the reload's own or those that were held."""
        before = self._survived.reasons if self._survived else frozenset()
        again = (reloaded.reasons | before).intersection(reasons)
        if not again or not desired.differs_only_in_servers(reloaded.desired):
            return
        # Only the texts are compared, since a plan has effective weights and a reload the configured ones.
        if desired.text != reloaded.desired.text:  # a member has changed meanwhile, which may be the new cause
            again &= before
        self._survived = _Reloaded(again, desired)
        self._wait_s = min(2 * self._wait_s or FIRST_RETRY_S, MAX_RETRY_S)
        self._retry_at = now + self._wait_s
