"""Adds up the balancers' verdicts on this node. No I/O.

Each balancer decides whether the node is idle or back; rosterd/serf/server_use_query.py has the wire format and the
rules. A balancer without a verdict is unknown, which is neither.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

QUERY = "rosterd-server-use"
MAX_SLOW_START_S = 86_400.0


@dataclass(frozen=True, slots=True)
class Verdict:
    """What one balancer says. A text is the reason why something does not hold, and empty if it does.

    A balancer that `is_older` tells only `serves` and `sessions`; `not_idle` and `not_back` follow from these.
    """

    unknown: str = ""
    serves: bool = False
    sessions: int = 0
    not_idle: str = ""
    unhealthy: str = ""
    not_back: str = ""
    checked_s: float = 0.0
    services: int = 0
    slow_start_s: float = 0.0
    is_older: bool = False

    @property
    def accepts(self) -> bool:
        """True if the node is a working server of this balancer, drained or not."""
        return self.serves or (self.services > 0 and not self.unhealthy)

    def __str__(self) -> str:
        if self.unknown:
            return f"unknown, since {self.unknown}"
        state = self.not_back or ("in service" if self.services or self.is_older else "has no service for this node")
        return f"{state}; {self.sessions} in progress" if self.not_idle else f"{state}; idle"


SILENT = Verdict("it does not respond: its rosterd is stopped or too old")
LOST = Verdict("its Serf agent has failed, and its HAProxy may still send requests")
OLDER = (
    "runs rosterd 0.1.0, which reports neither new health checks nor idle connections to an old worker: "
    "its response is used as it is; upgrade it"
)
NOT_SERVED = "does not serve this node"
NO_BALANCER = "the agent knows no balancer: `journalctl -u rosterd-agent` says why"
NO_SERVICE = "no balancer has a service in which this node is ready: see `match` in their settings"


def verdict_in(response: str) -> Verdict:
    """Parse a balancer's response, which any member can forge."""
    try:
        fields = json.loads(response)
    except (ValueError, RecursionError):
        fields = None
    match fields:
        case {"error": str(reason)}:
            return Verdict(printable(reason) or "it reports an error")
        case {
            "serves": bool(serves),
            "sessions": int(sessions),
            "not_idle": str(not_idle),
            "unhealthy": str(unhealthy),
            "not_back": str(not_back),
            "checked_s": int() | float() as checked_s,
            "services": int(services),
            "slow_start_s": int() | float() as slow_start_s,
        } if checked_s >= 0 and 0 <= slow_start_s <= MAX_SLOW_START_S:
            reasons = printable(not_idle), printable(unhealthy), printable(not_back)
            return Verdict("", serves, sessions, *reasons, checked_s, services, slow_start_s)
        case {"serves": bool(serves), "sessions": int(sessions)} if "not_idle" not in fields:
            in_use = f"{sessions} in progress" if sessions else "still serves this node" if serves else ""
            return Verdict("", serves, sessions, in_use, not_back="" if serves else NOT_SERVED, is_older=True)
        case _:
            return Verdict("its response is invalid")


def printable(text: str) -> str:
    """Return text from the network without control characters."""
    return "".join(character if character.isprintable() else "?" for character in text)


def not_idle(verdicts: Mapping[str, Verdict], skipped: Collection[str]) -> list[str]:
    """Return why the node is not idle, by balancer; nothing if it is."""
    in_use = (f"{name}: {verdict.not_idle}" for name, verdict in verdicts.items() if verdict.not_idle)
    return [*_unknown(verdicts, skipped), *in_use]


def not_back(
    verdicts: Mapping[str, Verdict], skipped: Collection[str], elapsed_s: float, *, drained: bool = False
) -> list[str]:
    """Return why the node is not back by checks of the last `elapsed_s`. While it is `drained`, only checks count."""
    problems = list(_unknown(verdicts, skipped))
    for name, verdict in verdicts.items():
        if verdict.is_older and name in skipped:  # it may have no service for the node
            continue
        if reason := verdict.unhealthy if drained else verdict.not_back:
            problems.append(f"{name}: {reason}")
        elif verdict.checked_s > elapsed_s:
            problems.append(f"{name}: waiting for a new health check")
    return problems or ([NO_SERVICE] if has_no_service(verdicts) else [])


def has_no_service(verdicts: Mapping[str, Verdict]) -> bool:
    """Return True if no balancer has, or may have, a service for the node."""
    return not any(verdict.unknown or verdict.is_older or verdict.services for verdict in verdicts.values())


def _unknown(verdicts: Mapping[str, Verdict], skipped: Collection[str]) -> Iterator[str]:
    if not verdicts:
        yield NO_BALANCER
    for name, verdict in verdicts.items():
        if verdict.unknown and name not in skipped:
            yield f"{name}: {verdict} (to continue without it: --skip-balancer {name})"
