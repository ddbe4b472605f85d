"""What `haproxy -c` has said of the last configuration, so that its reload need not ask again.

A configuration with a rejected file takes several checks, each with other copies in place of files.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final

from rosterd.errors import ProxyError
from rosterd.proxy.referenced_files.references import copies_in, without_copies
from rosterd.system.files import Stamp

VALIDATION_HOLDS_S: Final = 1.0
"""A check also depends on what has no stamp, such as users and DNS, so it holds only for a moment."""

Stamps = Mapping[str, Stamp | None]
"""The stamps of the files that a configuration refers to; None for a file that hangs."""


@dataclass(frozen=True, slots=True)
class Passed:
    warnings: tuple[str, ...]
    took_s: float


class Validation:
    """`stamps_of` reads the present stamps of a configuration's files."""

    def __init__(self, stamps_of: Callable[[str], Awaitable[Stamps]], clock: Callable[[], float]) -> None:
        self.last_took_s = 0.0
        self._stamps_of = stamps_of
        self._clock = clock
        self._text = ""
        self._stamps: Stamps = {}
        self._results: dict[frozenset[str], Passed | ProxyError] = {}
        """By the copies that the checked text had."""
        self._has_passed = False
        self._ended_at = 0.0

    async def record(self, text: str, check: Callable[[], Awaitable[tuple[str, ...]]]) -> Passed:
        """Run the `check` of `text`, which may name copies, and remember its result. Raises what `check` raises."""
        plain = without_copies(text)
        stamps = await self._stamps_of(plain)
        if (plain, stamps) != (self._text, self._stamps) or not self._is_recent:
            self.forget()
        self._text, self._stamps = plain, stamps
        began_at = self._clock()
        try:
            warnings = await check()
        except ProxyError as error:
            self._end(text, error, began_at)
            raise
        passed = Passed(warnings, self._clock() - began_at)
        self._end(text, passed, began_at)
        return passed

    def extend(self, text: str, *, to: str) -> None:
        """Let the pass of `text` count for one with other servers. A refusal does not: it names lines by number."""
        if self._has_passed and text == self._text:
            self._text = to

    async def holds_for(self, text: str) -> bool:
        """Return whether `text` has just been checked, and none of its files has changed since."""
        if not self._results or text != self._text or not self._is_recent:
            return False
        return await self._stamps_of(text) == self._stamps

    def replay(self, text: str) -> Passed | None:
        """Return the pass with the copies that `text` names, or raise the error; None if they were not tried."""
        result = self._results.get(_copies_of(text))
        if isinstance(result, ProxyError):
            raise result
        return result

    def forget(self) -> None:
        self._results = {}
        self._has_passed = False

    @property
    def _is_recent(self) -> bool:
        return self._clock() < self._ended_at + VALIDATION_HOLDS_S

    def _end(self, text: str, result: Passed | ProxyError, began_at: float) -> None:
        self._results[_copies_of(text)] = result
        self._has_passed = isinstance(result, Passed)
        self._ended_at = self._clock()
        self.last_took_s = self._ended_at - began_at


def _copies_of(text: str) -> frozenset[str]:
    return frozenset(copies_in(text).values())
