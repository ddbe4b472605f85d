"""Slow start: the weight of a server that begins to take traffic grows in `STEPS` equal steps.

HAProxy's own `slowstart` ignores a weight that is set at run time, and HAProxy 3.4 applies it to all servers at each of
its starts.

- A server is cold while it takes no traffic: it is new, drained, in maintenance, or down. It already has the first
  step then, because HAProxy itself brings a server back whose check passes.
- Servers that take traffic when the daemon starts are warm. So are those in panic mode: the others need their help.
"""

from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Final

from rosterd.model import RunningServer
from rosterd.model.layered import with_changes

STEPS: Final = 10

MAX_SCANS: Final = 100
"""How often in `slow_start_s` all starting servers are visited for their next step."""


@dataclass(frozen=True, slots=True)
class Ramp:
    """The servers of one service whose slow start is not over."""

    parts: Mapping[str, float] = field(default_factory=dict)
    """The part of its weight that each of them has, cold ones included."""
    since: Mapping[str, float] = field(default_factory=dict)
    """When those that are not cold began to take traffic."""
    due_at: float = inf
    """When the next step is due."""


def ramp_after(  # noqa: PLR0913  all are inputs of the rule
    last: Ramp,
    changed: Collection[str],
    *,
    servers: Container[str],
    running: Mapping[str, RunningServer],
    in_panic: Container[str],
    slow_start_s: float,
    now: float,
) -> Ramp:
    """Return the ramp after a change of the `changed` servers. The others cost nothing until a step is due."""
    if not changed and now < last.due_at:
        return last
    step_s = slow_start_s / STEPS
    due_at = last.due_at
    parts = dict[str, float]()
    begun = dict[str, float]()
    cold = set[str]()
    over = set[str]()
    if now >= due_at:
        due_at = inf
        for name, since in last.since.items():
            part = part_at(now - since, slow_start_s)
            if part == 1:
                over.add(name)
                continue
            due_at = min(due_at, since + part * slow_start_s)
            if part != last.parts[name]:
                parts[name] = part
        due_at = max(due_at, now + slow_start_s / MAX_SCANS)
    for name in changed:
        seen = running.get(name)
        if name not in servers or name in in_panic:
            over.add(name)
            parts.pop(name, None)
        elif seen is None or not seen.serves:
            cold.add(name)
            parts[name] = 1 / STEPS
        elif name in last.parts and name not in last.since:
            begun[name] = now
            due_at = min(due_at, now + step_s)
    return Ramp(
        with_changes(last.parts, parts, [name for name in over - cold if name in last.parts]),
        with_changes(last.since, begun, [name for name in over | cold if name in last.since]),
        due_at,
    )


def part_at(age_s: float, slow_start_s: float) -> float:
    """Return the part of its weight that a server has after this time in traffic."""
    return min(STEPS, 1 + int(STEPS * age_s / slow_start_s)) / STEPS
