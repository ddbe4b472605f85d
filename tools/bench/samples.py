"""The result of one request, and its format between the load generator and the measuring process.

Pure. Times are seconds of the machine's monotonic clock, which all its processes share.
"""

import struct
from enum import IntEnum
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator


class Outcome(IntEnum):
    """The result of a request. Every value except for ANSWERED is a failure."""

    ANSWERED = 0
    REFUSED = 1
    RESET = 2
    CLOSED = 3
    LATE = 4
    GARBLED = 5
    STATUS = 6
    UNSENT = 7
    HANDSHAKE = 8


WORDS = {
    Outcome.ANSWERED: "answered",
    Outcome.REFUSED: "connection refused",
    Outcome.RESET: "connection reset",
    Outcome.CLOSED: "closed before the answer was whole",
    Outcome.LATE: "no answer in time",
    Outcome.GARBLED: "not an HTTP answer",
    Outcome.STATUS: "status other than 200",
    Outcome.UNSENT: "too many requests were open",
    Outcome.HANDSHAKE: "TLS handshake failed",
}


class Sample(NamedTuple):
    """One request. It is a named tuple, because a run has hundreds of thousands.

    `due` is the time at which it should have been sent, and `sent` the time at which it was. `backend` is the IPv4
    address in the response header `x-backend-ip` as a number, or 0 without one.
    """

    due: float
    sent: float
    done: float
    backend: int
    status: int
    outcome: int
    kept: int

    @property
    def latency_s(self) -> float:
        """The wait of its client since it was due, so that a delayed load generator does not hide it."""
        return self.done - self.due

    @property
    def failed(self) -> bool:
        """True unless there was a complete response of status 200."""
        return self.outcome != Outcome.ANSWERED


_RECORD = struct.Struct("<dddIHBB")
RECORD_SIZE = _RECORD.size


def packed(sample: Sample) -> bytes:
    """Return the sample as bytes."""
    return _RECORD.pack(*sample)


def unpacked(data: bytes) -> Iterator[Sample]:
    """Yield the samples in some complete records."""
    return map(Sample._make, _RECORD.iter_unpack(data))


def number_of(address: str) -> int:
    """Return an IPv4 address as the number used in samples."""
    return int(IPv4Address(address))


def failures(samples: Iterable[Sample]) -> tuple[str, ...]:
    """Return the number of failures of each kind as text, the most frequent first."""
    counts: dict[str, int] = {}
    for sample in samples:
        if sample.failed:
            is_status = sample.outcome == Outcome.STATUS
            text = f"status {sample.status}" if is_status else WORDS[Outcome(sample.outcome)]
            counts[text] = counts.get(text, 0) + 1
    return tuple(f"{number} x {text}" for text, number in sorted(counts.items(), key=lambda pair: -pair[1]))
