"""The rollout of settings and template: candidate, probation, last known good, rejection."""

from __future__ import annotations

from dataclasses import dataclass

from rosterd.config.revision import ConfigRevision

# The rollout of settings and template: the candidate, what is proven, what was rejected, and when it is tried again.
#
# Pure. An edit makes a candidate. Rules:
#
# - A candidate is proven when HAProxy is seen to run it (before there was any HAProxy: when `haproxy -c` accepts it).
# It
#   is rejected when `haproxy -c` refuses it or a reload with it does not have its effect. The last known good blueprint
#   stays in force meanwhile, also over later changes of membership.
# - A candidate whose reload failed is shelved and retried later; a rejected one is not retried until it is edited.
# - HAProxy must not start from a blueprint that `haproxy -c` accepts and that HAProxy fails with.
# - A proven blueprint with which HAProxy ends again and again is withdrawn: the one that it replaced is in force again.
# - Without a last known good blueprint the daemon uses the candidate: there is nothing better.


class Rollout:
    """The blueprint in force, and at most one newer candidate."""

    def __init__(self, candidate: ConfigRevision, good: ConfigRevision | None) -> None:
        """Start with a candidate, and the last known good blueprint from before a restart, if there is one."""
        self.last_good = good if good != candidate else None
        self.candidate: ConfigRevision | None = candidate
        self.rejected: ConfigRevision | None = None
        self.goes_back = False
        """True if HAProxy runs a rejected candidate, and has to return to the last known good blueprint."""
        self._edit_error = ""
        self._candidate_error = ""
        self._earlier_error = ""
        self._shelved_until: float | None = None
        self._unfit: ConfigRevision | None = None

    @property
    def error(self) -> str:
        """The reason why the newest edit is not in force; empty if it is.

        While an edit that follows a broken one is on trial, this is still the error of the broken one.
        """
        return self._edit_error or self._candidate_error or self._earlier_error

    @property
    def newest(self) -> ConfigRevision:
        """The blueprint that an edit is compared with: the candidate if there is one, or the last known good one."""
        return self.candidate or self.last_good_or_candidate

    @property
    def last_good_or_candidate(self) -> ConfigRevision:
        """The last known good blueprint, or the candidate until a blueprint is proven."""
        only = self.last_good or self.candidate
        if only is None:
            raise AssertionError("a daemon always has a blueprint")
        return only

    @property
    def retry_at(self) -> float | None:
        """The time at which a shelved candidate is retried; None without one."""
        return self._shelved_until

    def in_force(self, now: float) -> ConfigRevision:
        """Return the blueprint to render with."""
        if self.candidate is None or self._is_shelved(now):
            return self.last_good_or_candidate
        return self.candidate

    def propose(self, blueprint: ConfigRevision) -> None:
        """Make an edit the new candidate; an edit back to the last known good blueprint ends the candidate."""
        self.rejected = None  # a later edit back to it is a new edit, so the daemon logs its error again
        is_good = blueprint == self.last_good
        self._earlier_error = "" if is_good else self.error
        self._edit_error = self._candidate_error = ""
        self._shelved_until = None
        self.candidate = None if is_good else blueprint

    def prove(self, blueprint: ConfigRevision) -> None:
        """Make a blueprint that HAProxy is proven to run the last known good one."""
        self.last_good = blueprint
        if self.candidate == blueprint:
            self.candidate = None
            self._candidate_error = self._earlier_error = ""
            self._shelved_until = None

    def refuse(self, error: str) -> None:
        """Note the error of an edit that makes no candidate."""
        self.rejected = None  # an edit that was rejected earlier is no longer the newest one
        self._edit_error = error
        self._earlier_error = ""

    def confirm(self, blueprint: ConfigRevision) -> None:
        """Note that the files have the contents that were read before, so that a mistake made since then is undone."""
        self._edit_error = ""
        if blueprint != self.rejected:
            self.rejected = None  # that edit was undone; if it is made again, the daemon logs its error again
        if self.candidate is None and blueprint == self.last_good:
            self._candidate_error = self._earlier_error = ""

    def retry(self) -> None:
        """Forget earlier failures: what rejected and shelved edits lacked may exist now."""
        self.rejected = None
        self._shelved_until = None

    def reject(self, blueprint: ConfigRevision, error: str) -> None:
        """Note that HAProxy rejects a blueprint. It stays the candidate if there is no last known good one."""
        self.rejected = blueprint
        self._candidate_error = error
        self._earlier_error = ""
        if self.is_on_trial(blueprint):
            self.candidate = None
            self._shelved_until = None

    def withdraw(self, replaced: ConfigRevision, error: str) -> None:
        """Reject the last known good blueprint after all, and return to the one that it replaced."""
        failed, self.last_good = self.last_good, replaced
        if self.candidate is None:
            self.rejected = self._unfit = failed
            self._candidate_error = error

    def is_on_trial(self, blueprint: ConfigRevision) -> bool:
        """True if this is the candidate, and a last known good blueprint can replace it."""
        return self.last_good is not None and self.candidate == blueprint

    def shelve(self, blueprint: ConfigRevision, until: float, error: str) -> None:
        """Note that a reload with this candidate failed: the last known good blueprint is in force until `until`."""
        if self.is_on_trial(blueprint):
            self._shelved_until = until
            self._candidate_error = error
            self._earlier_error = ""

    def is_fit(self, blueprint: ConfigRevision) -> bool:
        """True if HAProxy may start from the texts of this blueprint."""
        return blueprint != self._unfit

    def note_unfit(self, blueprint: ConfigRevision) -> None:
        """Note that HAProxy failed with this blueprint. The last known good one is not at fault."""
        if blueprint != self.last_good:
            self._unfit = blueprint

    def note_effect(self) -> None:
        """Note that HAProxy runs what it was reloaded for."""
        self._unfit = None
        self.goes_back = False

    def note_no_effect(self, blueprint: ConfigRevision) -> None:
        """Note that HAProxy was reloaded for this blueprint, and runs something else."""
        self.goes_back = self.is_on_trial(blueprint)

    def _is_shelved(self, now: float) -> bool:
        return self.last_good is not None and self._shelved_until is not None and now < self._shelved_until


# The probation of an edit: whether HAProxy stays alive with it.
#
# A reload proves that HAProxy starts with an edit. HAProxy may end a moment later all the same: a Lua script ends it,
# or
# the first request reaches a fault of HAProxy by a line of the edit. Its supervisor then starts it from the same file,
# again and again. Pure; time is an argument. Rules:
#
# - A life of HAProxy lasts from a reload or a start to its end. One that ends within `MIN_LIFE_S` is short.
# - `MAX_SHORT_LIVES` after an edit prove that HAProxy does not live with it. A single one proves nothing: an operator
# may
#   restart HAProxy after an edit.
# - A longer life ends the probation: a later end has another reason.

MIN_LIFE_S = 10.0
MAX_SHORT_LIVES = 2

LOOK_EVERY_S = 0.2
"""How often HAProxy is to be looked at during the probation: a supervisor may start it again within that time."""


@dataclass(slots=True)
class Probation:
    """The probation of the last edit; `replaced` is the blueprint before that edit, and None without a probation."""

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
        """Note that HAProxy has ended; return the replaced blueprint if HAProxy does not live with the edit."""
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
