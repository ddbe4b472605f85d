"""Whether the Serf agent or HAProxy responds. Pure."""

from dataclasses import dataclass

STARTS_WITHIN_S = 10.0
"""How long the agent and HAProxy may take to start beside the daemon before their silence is worth a warning."""


@dataclass(slots=True)
class Reachability:
    """Whether the agent or HAProxy responds: `error` is empty while it does, `since` is the start of that state."""

    since: float
    error: str = "not reached yet"
    has_answered: bool = False

    def may_still_start(self, now: float) -> bool:
        """True if it has never responded, and the daemon has not waited long."""
        return not self.has_answered and now < self.since + STARTS_WITHIN_S

    def record_response(self, now: float) -> None:
        self.has_answered = True
        if self.error:
            self.since = now
            self.error = ""

    def record_failure(self, now: float, error: str) -> bool:
        """Return whether the error is a new one."""
        is_news = self.error != error
        if not self.error:
            self.since = now
        self.error = error
        return is_news
