"""What the loop has last decided. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import filterfalse

from rosterd.model import Backend, ParsedConfig, members_of
from rosterd.model.fingerprint import Generation
from rosterd.model.layered import changed_keys
from rosterd.policy import Decision, ServersByBackend
from rosterd.reconcile.state.outcome import Outcome


@dataclass(slots=True)
class Decisions:
    """Written by `Decider`. Only `outcome` and `generation` may be those of an edit that is still on trial."""

    outcome: Outcome | None = None
    """The newest outcome."""
    generation: Generation | None = None
    """Identifies its desired state, and says since when that is desired."""
    last_good_outcome: Outcome | None = None
    """The newest outcome by the last good revision, which is the fallback while an edit is on trial."""
    decision: Decision | None = None
    """The newest decision by the last good revision."""
    served: ServersByBackend = field(default_factory=dict)
    """The server lines that the next decision builds on; at the start, those that HAProxy runs."""
    dropped_at: Mapping[str, float] = field(default_factory=dict)
    """When each member has lost a server of `served`, for at least as long as it may finish its requests."""
    paced_backends: tuple[Backend, ...] = ()
    """The backends as last rendered, for the factors of their check intervals; at the start, those of the file."""
    has_inherited: bool = False
    """Whether the servers of a HAProxy that was running already are among `served`."""

    @property
    def server_count(self) -> int:
        return sum(map(len, self.served.values()))

    @property
    def contents(self) -> ParsedConfig | None:
        """The newest rendered configuration, parsed."""
        return self.outcome.desired.contents if self.outcome else None

    @property
    def check_interval_factors(self) -> Mapping[str, int]:
        """The factors of the services whose check intervals are longer than configured."""
        backends = self.paced_backends
        return {each.service: each.check_interval_factor for each in backends if each.check_interval_factor > 1}


def dropped_members(before: ServersByBackend, after: ServersByBackend) -> set[str]:
    """Return the members of the servers that only `before` has."""
    dropped: set[str] = set()
    for service in changed_keys(before, after) & before.keys():
        staying = after.get(service, {})
        changed = changed_keys(before[service], staying)
        dropped |= members_of(filterfalse(staying.__contains__, changed))  # no loop of Python: there may be thousands
    return dropped
