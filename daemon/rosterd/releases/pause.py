"""How long a site that is stopped first has held its requests, and what its clients have got since. Pure."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from rosterd.model import ServerKey
from rosterd.model.counters import BACKEND, Counters
from rosterd.model.running import WAIT_SERVER
from rosterd.releases.findings import Outcome
from rosterd.releases.routes import Answered, event_in, is_error


@dataclass(frozen=True, slots=True)
class Pause:
    """An undo after the switch holds the requests a second time. `since` is None while they pass."""

    since: float | None
    lasted_s: float = 0.0

    def begun(self, now: float) -> Pause:
        return replace(self, since=now) if self.since is None else self

    def ended(self, now: float) -> Pause:
        return self if self.since is None else Pause(None, self.lasted_s + now - self.since)


@dataclass(slots=True)
class Cost:
    """Counts each request once, whoever has answered it.

    A held request passes its backend twice, but the table of routes only once. That table lacks the errors that HAProxy
    makes itself, which are those of the backend less those of its servers.
    """

    held: int = 0
    waiting: int = 0
    is_complete: bool = True
    """A reload leaves the held requests to a worker that is no longer read."""
    _got: Counter[Outcome] = field(default_factory=Counter)
    _own_errors: int = 0
    _last: Mapping[ServerKey, Counters] | None = None

    @property
    def got(self) -> Counter[Outcome]:
        return self._got + Counter({Outcome.FAILED: max(0, self._own_errors)})

    def note_routes(self, gains: Mapping[str, int]) -> None:
        """Call it before `note_counters`. What the first reading has gained is from before the pause."""
        if self._last is None:
            return
        for key, number in gains.items():
            if isinstance(event := event_in(key), Answered):
                self._got[_outcome_of(event)] += number

    def note_counters(self, counters: Mapping[ServerKey, Counters], *, is_same_worker: bool) -> None:
        """`counters` has the servers of the site, its wait servers and its backends."""
        if self.waiting and not is_same_worker:
            self.is_complete = False
        last = self._last if is_same_worker and self._last is not None else counters
        self._last = counters
        self.waiting = 0
        for (service, name), now in counters.items():
            before = last.get((service, name), Counters())
            errors = max(0, now.status_5xx - before.status_5xx)
            self._own_errors += errors if name == BACKEND else -errors
            if name == WAIT_SERVER:
                self.held += max(0, now.sent - before.sent)
                self._got[Outcome.UNANSWERED] += max(0, now.aborted - before.aborted)
                self.waiting += now.active


def _outcome_of(answer: Answered) -> Outcome:
    if answer.route.is_served_by(answer.status):
        return Outcome.SERVED
    return Outcome.FAILED if is_error(answer.status) else Outcome.REFUSED
