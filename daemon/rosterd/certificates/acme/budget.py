"""Token buckets, which refill as those of Let's Encrypt do. Pure; times are seconds since 1970."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Rate:
    """A full budget has `size` tokens, and an empty one refills within `period_s`."""

    size: int
    period_s: float

    @property
    def interval_s(self) -> float:
        return self.period_s / self.size


@dataclass(frozen=True, slots=True)
class Budget:
    """`spent` tokens were missing at the time `at`. The rate is not stored, so that raising a limit acts at once."""

    spent: float = 0.0
    at: float = 0.0

    def spent_at(self, now: float, rate: Rate) -> float:
        refilled = max(0.0, now - self.at) / rate.interval_s
        return max(0.0, self.spent - refilled)

    def charged(self, now: float, rate: Rate) -> Budget:
        return Budget(self.spent_at(now, rate) + 1, now)

    def refunded(self, now: float, rate: Rate) -> Budget:
        return Budget(max(0.0, self.spent_at(now, rate) - 1), now)

    def room_at(self, rate: Rate, reserved: int = 0) -> float:
        """Return from when there is a token besides the reserved ones."""
        missing = self.spent + reserved + 1 - rate.size
        if missing <= 0:
            return 0.0
        return self.at + missing * rate.interval_s
