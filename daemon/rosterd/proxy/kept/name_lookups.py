"""Looks up the host names of static servers for a reload, and keeps the answers that come too late for it."""

import asyncio
from collections.abc import Callable, Collection, Mapping

from rosterd.proxy.kept.server_rows import Answer
from rosterd.system.resolver import addresses_of

WAIT_S = 1.0


class NameLookups:
    """Each lookup runs in a task of its own, until it ends. One that fails or hangs gives no answer."""

    def __init__(self) -> None:
        self.on_answer: Callable[[], object] = lambda: None
        self._running: dict[str, asyncio.Task[None]] = {}
        self._answers: dict[str, Answer] = {}
        self._unused: set[str] = set()

    @property
    def unused(self) -> Mapping[str, Answer]:
        """The answers that have come since the last reload."""
        return {name: self._answers[name] for name in self._unused}

    @property
    def unanswered(self) -> Collection[str]:
        return sorted(self._running)

    def begin(self, names: Collection[str]) -> None:
        for name in set(names).difference(self._running):
            self._running[name] = asyncio.create_task(self._look_up(name), name="name lookup")

    async def resolve(self, names: Collection[str]) -> Mapping[str, Answer]:
        """Look the names up, and wait for `WAIT_S` at most. An unused answer stands in for one that is late again."""
        self._answers = dict(self.unused)
        self.begin(names)
        if names:
            await asyncio.wait([self._running[name] for name in names], timeout=WAIT_S)
        return self.take_answers()

    def take_answers(self) -> Mapping[str, Answer]:
        """Return the answers since the last `resolve` began. All then count as used."""
        self._unused.clear()
        return dict(self._answers)

    def discard(self, answers: Mapping[str, Answer]) -> None:
        """Count these answers as used, but not those that have come since."""
        self._unused.difference_update(name for name, each in answers.items() if self._answers.get(name) is each)

    async def _look_up(self, name: str) -> None:
        time = asyncio.get_running_loop().time
        late_at = time() + WAIT_S
        try:
            addresses = await addresses_of(name)
        finally:
            del self._running[name]
        if addresses:
            self._answers[name] = Answer(addresses, is_slow=time() >= late_at)
            self._unused.add(name)
            self.on_answer()
