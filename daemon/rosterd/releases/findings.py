"""What the rules of a `verdict` can find. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum


class Outcome(StrEnum):
    """What a client has got. Balancers exchange the counts in this order."""

    SERVED = "served"
    RESCUED = "rescued"
    REFUSED = "refused"
    FAILED = "failed"
    UNANSWERED = "unanswered"


@dataclass(frozen=True, slots=True)
class Worse:
    """`remedy` is the option that keeps such a release, if there is a narrower one than not to watch."""

    reason: str
    remedy: str = ""


@dataclass(frozen=True, slots=True)
class Notes:
    """At most one finding of each kind."""

    worse: Worse | None = None
    doubt: str = ""
    """What more requests would settle."""
    unsettled: str = ""
    """A doubt that is not worth waiting for."""
    stalled: str = ""
    """A path that gets no response, and should be rehearsed."""
    closed: str = ""
    """Routes that the new version refuses."""
    slower: str = ""
    """A route at which it is several times slower."""
    examples: Mapping[Outcome, str] = field(default_factory=dict)
    """A route for each outcome."""
    redirected: str = ""
    """Pages of clients with a login that it leads elsewhere."""

    def completed_by(self, other: Notes) -> Notes:
        return Notes(
            worse=self.worse or other.worse,
            doubt=self.doubt or other.doubt,
            unsettled=self.unsettled or other.unsettled,
            stalled=self.stalled or other.stalled,
            closed=self.closed or other.closed,
            redirected=self.redirected or other.redirected,
            slower=self.slower or other.slower,
            examples={**other.examples, **self.examples},
        )
