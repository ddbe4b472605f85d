"""How often the agent is asked. No I/O, no clock."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class Rhythm:
    """How often the agent is asked, and how long a reply may take, in seconds.

    A changed member is seen when its log line comes. A change whose line is lost is seen within `quiet_poll_interval`,
    or, where no counter shows it, such as one of tags, after `members_interval`, which is longer for a large table.
    After a line the counters are read at first after `poll_interval`, then at intervals that double up to
    `quiet_poll_interval`, and then at its multiples: a process whose other timers do the same wakes once for all.
    `request_timeout` bounds each wait for a reply.
    """

    request_timeout: float = 3.0
    poll_interval: float = 0.05
    quiet_poll_interval: float = 1.0
    members_interval: float = 2.0


MAX_SHARE: Final = 0.02
MAX_INTERVAL_S: Final = 30.0
"""Without a sign of a change, the table is read for at most this share of the time, but at least this often."""

MAX_REST_S: Final = 5.0
"""Upper bound of the pause after a slow reply."""

LIVELY_S: Final = 1.0
"""For how long after a sign of a change counters are expected to move, in seconds."""


class ReplyTimes:
    """How long the agent takes for a reply. One that came late once does not count: the agent may have hung."""

    def __init__(self, usual: float) -> None:
        """Take `usual` for the time before the first one."""
        self._last = usual

    def note(self, took: float) -> float:
        """Note what the newest reply took; returns the shorter of the last two times, `MAX_REST_S` at most."""
        shorter = min(took, self._last, MAX_REST_S)
        self._last = took
        return shorter
