"""Base class of all faults: a fault is injected, healed after a while, and over when it has no effect any more."""

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, ClassVar

from demo.waiting import WaitedInVainError
from tools.soak.ledger import Excuse, Span

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from tools.soak.place import Place
    from tools.soak.schedule import Part


class Fault(ABC):
    """One fault that happens once. `rng` makes its random choices, so that a seed always leads to the same ones.

    `what` describes the fault in the documentation. `lasts` has its minimum and maximum duration in seconds. `excuse`
    is the reason for which requests may fail during a time that the fault reports (`excused_since`). `cut` is the
    reason for which responses may be truncated at one moment (`cut_since`). `needs_disk` is True if the balancer's
    configuration has to be on a separate disk.
    """

    name: ClassVar[str]
    what: ClassVar[str]
    parts: ClassVar[frozenset[Part]]
    nodes: ClassVar[int] = 0
    excuse: ClassVar[str] = ""
    cut: ClassVar[str] = ""
    lasts: ClassVar[tuple[float, float]] = (0.0, 0.0)
    needs_disk: ClassVar[bool] = False

    def __init__(self, place: Place, rng: random.Random) -> None:
        self.place = place
        self.rng = rng
        self.victims = place.take(rng, self.nodes)
        self.seconds = rng.uniform(*self.lasts)

    @abstractmethod
    async def inject(self) -> None:
        """Cause the fault, and make sure that it has an effect."""

    async def heal(self) -> None:  # noqa: B027  most faults end without it
        """Undo the fault. Most faults end by themselves."""

    def excused_since(self, begin: float) -> None:
        """Excuse requests that were in progress or due between this time and now."""
        self.place.ledger.excuse(Excuse(Span(begin, self.place.now()), self.name))

    def cut_since(self, begin: float) -> None:
        """Excuse truncated responses to requests that were in progress between this time and now."""
        self.place.ledger.excuse(Excuse(Span(begin, self.place.now()), self.name, cut_only=True))

    async def remaining_effect(self) -> str:
        """Return the remaining effect of the fault, which the general checks would not find.

        It is empty if there is none.
        """
        return ""


class Replaced:
    """A program that was killed, until another process has replaced it."""

    def __init__(self, program: str, look: Callable[[], list[int]]) -> None:
        self.before = look()
        self._program, self._look = program, look
        if not self.before:
            raise WaitedInVainError(f"there is no process of {program} to be ended")

    def remaining_effect(self) -> str:
        """Report a missing successor."""
        now = self._look()
        return "" if now and not set(now) & set(self.before) else f"no new {self._program}"
