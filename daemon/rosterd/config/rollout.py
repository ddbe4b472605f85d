"""The rollout of an edit: candidate, last known good revision, rejection and probation. Pure.

- A candidate is proven when HAProxy is seen to run it or, before any HAProxy runs, when `haproxy -c` accepts it.
- It is rejected when `haproxy -c` refuses it or its reload has no effect, and then not retried until it is edited. The
  last known good revision stays applied, also over later changes of membership.
- A candidate whose reload failed is shelved and retried later.
- HAProxy must not start from a revision that passes `haproxy -c` and that it has failed with.
- Without a last known good revision the daemon uses the candidate: there is nothing better.
"""

from __future__ import annotations

from dataclasses import dataclass

from rosterd.config.revision import ConfigRevision


class Rollout:
    """The revision applied, and at most one newer candidate."""

    def __init__(self, candidate: ConfigRevision, good: ConfigRevision | None) -> None:
        """Start with a candidate, and the last known good revision from before a restart, if there is one."""
        self.last_good = good if good != candidate else None
        self.candidate: ConfigRevision | None = candidate
        self.rejected: ConfigRevision | None = None
        self.goes_back = False
        """True if HAProxy runs a rejected candidate, and has to return to the last known good revision."""
        self._edit_error = ""
        self._candidate_error = ""
        self._earlier_error = ""
        self._shelved_until: float | None = None
        self._unfit: ConfigRevision | None = None

    @property
    def error(self) -> str:
        """The reason why the newest edit is not applied; empty if it is.

        While an edit that follows a broken one is on trial, this is still the error of the broken one.
        """
        return self._edit_error or self._candidate_error or self._earlier_error

    @property
    def newest(self) -> ConfigRevision:
        """The revision that an edit is compared with: the candidate if there is one, or the last known good one."""
        return self.candidate or self.last_good_or_candidate

    @property
    def last_good_or_candidate(self) -> ConfigRevision:
        """The last known good revision, or the candidate until a revision is proven."""
        only = self.last_good or self.candidate
        if only is None:
            raise AssertionError("a daemon always has a revision")
        return only

    @property
    def retry_at(self) -> float | None:
        """The time at which a shelved candidate is retried; None without one."""
        return self._shelved_until

    def in_force(self, now: float) -> ConfigRevision:
        """Return the revision to render with."""
        if self.candidate is None or self._is_shelved(now):
            return self.last_good_or_candidate
        return self.candidate

    def propose(self, revision: ConfigRevision) -> None:
        """Make an edit the new candidate; an edit back to the last known good revision ends the candidate."""
        self.rejected = None  # a later edit back to it is a new edit, so the daemon logs its error again
        is_good = revision == self.last_good
        self._earlier_error = "" if is_good else self.error
        self._edit_error = self._candidate_error = ""
        self._shelved_until = None
        self.candidate = None if is_good else revision

    def prove(self, revision: ConfigRevision) -> None:
        """Make a revision that HAProxy is proven to run the last known good one."""
        self.last_good = revision
        if self.candidate == revision:
            self.candidate = None
            self._candidate_error = self._earlier_error = ""
            self._shelved_until = None

    def refuse(self, error: str) -> None:
        """Note the error of an edit that makes no candidate."""
        self.rejected = None  # an edit that was rejected earlier is no longer the newest one
        self._edit_error = error
        self._earlier_error = ""

    def confirm(self, revision: ConfigRevision) -> None:
        """Note that the files are back to known contents, which undoes a mistake made since."""
        self._edit_error = ""
        if revision != self.rejected:
            self.rejected = None  # that edit was undone; if it is made again, the daemon logs its error again
        if self.candidate is None and revision == self.last_good:
            self._candidate_error = self._earlier_error = ""

    def retry(self) -> None:
        """Forget earlier failures: what rejected and shelved edits lacked may exist now."""
        self.rejected = None
        self._shelved_until = None

    def reject(self, revision: ConfigRevision, error: str) -> None:
        """Note that HAProxy rejects a revision. It stays the candidate if there is no last known good one."""
        self.rejected = revision
        self._candidate_error = error
        self._earlier_error = ""
        if self.is_on_trial(revision):
            self.candidate = None
            self._shelved_until = None

    def withdraw(self, replaced: ConfigRevision, error: str) -> None:
        """Reject the last known good revision after all, and return to the one that it replaced."""
        failed, self.last_good = self.last_good, replaced
        if self.candidate is None:
            self.rejected = self._unfit = failed
            self._candidate_error = error

    def is_on_trial(self, revision: ConfigRevision) -> bool:
        """True if this is the candidate, and a last known good revision can replace it."""
        return self.last_good is not None and self.candidate == revision

    def shelve(self, revision: ConfigRevision, until: float, error: str) -> None:
        """Note that a reload with this candidate failed: the last known good revision is applied until `until`."""
        if self.is_on_trial(revision):
            self._shelved_until = until
            self._candidate_error = error
            self._earlier_error = ""

    def is_fit(self, revision: ConfigRevision) -> bool:
        """True if HAProxy may start from the texts of this revision."""
        return revision != self._unfit

    def note_unfit(self, revision: ConfigRevision) -> None:
        """Note that HAProxy failed with this revision. The last known good one is not at fault."""
        if revision != self.last_good:
            self._unfit = revision

    def note_effect(self) -> None:
        """Note that a reload had its effect."""
        self._unfit = None
        self.goes_back = False

    def note_no_effect(self, revision: ConfigRevision) -> None:
        """Note that HAProxy was reloaded for this revision, and runs something else."""
        self.goes_back = self.is_on_trial(revision)

    def _is_shelved(self, now: float) -> bool:
        return self.last_good is not None and self._shelved_until is not None and now < self._shelved_until


MIN_LIFE_S = 10.0
MAX_SHORT_LIVES = 2

LOOK_EVERY_S = 0.2
"""The poll interval during the probation: a supervisor may restart HAProxy within a longer one."""


@dataclass(slots=True)
class Probation:
    """Watches whether HAProxy stays alive with the last edit; `replaced` is the revision before it, or None.

    A reload only proves that HAProxy starts. A Lua script or the first request may still crash it, and its
    supervisor then restarts it from the same file forever. `MAX_SHORT_LIVES` exits, each within `MIN_LIFE_S` of a
    start, withdraw the edit; one proves nothing, since an operator may restart HAProxy. A longer run ends the
    probation.
    """

    replaced: ConfigRevision | None = None
    _alive_since: float | None = None
    _short_lives: int = 0

    def begin(self, replaced: ConfigRevision | None, now: float) -> None:
        """Note that HAProxy was reloaded for an edit."""
        self.replaced, self._short_lives, self._alive_since = replaced, 0, now

    def note_alive(self, now: float) -> None:
        """Note that HAProxy answers."""
        if self._alive_since is None:
            self._alive_since = now
        elif now >= self._alive_since + MIN_LIFE_S:
            self.replaced = None

    def note_end(self, now: float) -> ConfigRevision | None:
        """Note that HAProxy has exited; return the replaced revision if the edit has to be withdrawn."""
        since, self._alive_since = self._alive_since, None
        if since is None:
            return None
        if now >= since + MIN_LIFE_S:
            self.replaced = None
        self._short_lives += 1
        if self._short_lives < MAX_SHORT_LIVES:
            return None
        replaced, self.replaced = self.replaced, None
        return replaced
