"""The rate limits of Boulder, Let's Encrypt's server, with their texts. Time is an argument.

Source: Boulder's `ratelimits` package, and the figures that Let's Encrypt has published.
"""

import math
from dataclasses import dataclass, field
from datetime import UTC, datetime

HOUR_S = 3600.0
WEEK_S = 168 * HOUR_S


@dataclass(frozen=True)
class Limit:
    burst: int
    period_s: float
    text: str
    anchor: str


ORDERS = Limit(300, 3 * HOUR_S, "new orders (300) from this account in the last 3h0m0s", "new-orders-per-account")
FAILURES = Limit(
    5,
    HOUR_S,
    'failed authorizations (5) for "{key}" in the last 1h0m0s',
    "authorization-failures-per-identifier-per-account",
)
OF_DOMAIN = Limit(
    50,
    WEEK_S,
    'certificates (50) already issued for "{key}" in the last 168h0m0s',
    "new-certificates-per-registered-domain",
)
OF_NAME = Limit(
    5,
    WEEK_S,
    "certificates (5) already issued for this exact set of identifiers in the last 168h0m0s",
    "new-certificates-per-exact-set-of-identifiers",
)


class RateLimited(Exception):
    def __init__(self, detail: str, retry_after_s: int) -> None:
        super().__init__(detail)
        self.retry_after_s = retry_after_s


@dataclass
class Limits:
    """Those of one account. A renewal is exempt from two of them, and one that follows the CA's advice from all."""

    refusals: list[str] = field(default_factory=list)
    _full_at: dict[tuple[Limit, str], float] = field(default_factory=dict)
    _issued: set[str] = field(default_factory=set)

    def new_order(self, name: str, now: float, *, is_advised: bool = False) -> None:
        """Raises `RateLimited`. An order that is given out again counts as well."""
        if is_advised:
            return
        self._check(FAILURES, name, now)
        self._check(OF_NAME, name, now)
        if name not in self._issued:
            self._check(OF_DOMAIN, _domain(name), now)
            self._check(ORDERS, "", now)
            self._spend(ORDERS, "", now)

    def validation_failed(self, name: str, now: float) -> None:
        self._spend(FAILURES, name, now)

    def issued(self, name: str, now: float) -> None:
        if name not in self._issued:
            self._spend(OF_DOMAIN, _domain(name), now)
        self._spend(OF_NAME, name, now)
        self._issued.add(name)

    def _wait_s(self, limit: Limit, key: str, now: float) -> float:
        full_at = max(now, self._full_at.get((limit, key), now))
        return full_at + limit.period_s / limit.burst - limit.period_s - now

    def _check(self, limit: Limit, key: str, now: float) -> None:
        wait_s = self._wait_s(limit, key, now)
        if wait_s > 0.001:
            after = datetime.fromtimestamp(now + wait_s, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
            link = f"https://letsencrypt.org/docs/rate-limits/#{limit.anchor}"
            self.refusals.append(f"too many {limit.text.format(key=key)}, retry after {after}: see {link}")
            raise RateLimited(self.refusals[-1], math.ceil(wait_s))

    def _spend(self, limit: Limit, key: str, now: float) -> None:
        if self._wait_s(limit, key, now) <= 0.001:  # a bucket gets no emptier than empty
            self._full_at[limit, key] = max(now, self._full_at.get((limit, key), now)) + limit.period_s / limit.burst


def _domain(name: str) -> str:
    return ".".join(name.split(".")[-2:])
