"""What one receiver has yet to get, and when to try again. Pure.

Later news of a problem replaces the earlier one, so a receiver that was away for a day gets one message.
A URL may have several recipients. A notice stays until all have it, and remembers which of them do.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from typing import Final

from rosterd.notify.incidents import Notice

FIRST_RETRY_S = 5.0
MAX_RETRY_S = 120.0
MAX_ENDS: Final = 200
"""Only the newest ends of problems wait, or the outbox of a dead receiver would grow without limit."""


@dataclass(frozen=True, slots=True)
class Outbox:
    """`error` says why the last attempt has failed. `retry_at` is monotonic time."""

    notices: tuple[Notice, ...] = ()
    error: str = ""
    backoff_s: float = 0.0
    retry_at: float = 0.0
    knows_that_messages_wait: bool = False

    def is_due(self, now: float) -> bool:
        return bool(self.notices) and now >= self.retry_at

    @property
    def is_partly_accepted(self) -> bool:
        return any(each.accepted_by for each in self.notices)

    def batches(self) -> list[list[Notice]]:
        """Return the notices of each message to send: those that the same recipients lack."""
        alike: dict[tuple[str, ...], list[Notice]] = {}
        for notice in self.notices:
            alike.setdefault(notice.accepted_by, []).append(notice)
        return [alike[accepted_by] for accepted_by in sorted(alike, key=len)]

    def with_news(self, news: Iterable[Notice]) -> Outbox:
        """Add news. A receiver is not told of its own failure, which is over when the message arrives.

        A recipient that works is told of the others, and does not wait for their next attempt.
        """
        latest = {each.finding.key: each for each in self.notices}
        knows = self.knows_that_messages_wait
        for notice in news:
            if notice.finding.is_about_messages:
                is_end = notice.ended_at is not None
                is_wanted = knows if is_end else not self.error or self.is_partly_accepted
                if not is_wanted:
                    continue
                knows = not is_end
            latest[notice.finding.key] = notice
        lasting = [each for each in latest.values() if each.ended_at is None]
        ends = [each for each in latest.values() if each.ended_at is not None and not each.finding.is_reminder]
        retry_at = 0.0 if self.is_partly_accepted else self.retry_at
        return replace(self, notices=(*lasting, *ends[-MAX_ENDS:]), retry_at=retry_at, knows_that_messages_wait=knows)

    def after_success(self, sent: Iterable[Notice]) -> Outbox:
        """Remove what was sent, and keep the news that has come meanwhile."""
        delivered = set(sent)
        rest = tuple(each for each in self.notices if each not in delivered)
        return replace(self, notices=rest, error="", backoff_s=0.0, retry_at=0.0)

    def after_partial_success(self, sent: Collection[Notice], recipients: Collection[str]) -> Outbox:
        """Note that these recipients have accepted what was sent."""
        notices = (
            replace(each, accepted_by=tuple(sorted({*each.accepted_by, *recipients}))) if each in sent else each
            for each in self.notices
        )
        return replace(self, notices=tuple(notices))

    def after_failure(self, error: str, now: float) -> Outbox:
        backoff_s = min(2 * self.backoff_s or FIRST_RETRY_S, MAX_RETRY_S)
        return replace(self, error=error, backoff_s=backoff_s, retry_at=now + backoff_s)
