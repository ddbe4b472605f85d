"""The state of the files that HAProxy's configuration reads, and of the reloads that an operator asks for."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ChangedFile:
    """A file whose content HAProxy lacks. `reason` is HAProxy's error, or what the reload waits for."""

    name: str
    reason: str
    is_rejected: bool = False
    due_at: float | None = None


@dataclass(frozen=True, slots=True)
class RunTimeCount:
    """How many entries of a list differ from its file; None if the list is too large for a reload to keep them."""

    name: str
    entries: int | None


@dataclass(frozen=True, slots=True)
class RequestedReloads:
    """The requests of `rosterd reload`, counted. `outcome` and `error` are those of the last one that was answered."""

    received: int = 0
    answered: int = 0
    outcome: str = ""
    error: str = ""
    obstacle: str = ""
