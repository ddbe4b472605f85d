"""How a release has ended, as a value. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from rosterd_ctl.apply.verify import Observation
from rosterd_ctl.state.history import Outcome


@dataclass(frozen=True, slots=True)
class Result:
    """`problems` say what is not in order, each with the command that helps."""

    outcome: Outcome
    has_passed: bool = False
    problems: Sequence[str] = ()
    observed: Observation | None = None
