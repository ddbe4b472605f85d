"""Runs the turns of a schedule one after the other until the time is over.

A turn ends when the cluster is healthy again. If that takes more than two minutes, the soak has failed, and the
problems are reported with the end of the daemon's log. If the cluster does not recover at all, the soak ends.
"""

import asyncio
import json
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from compose.commands import ClusterError
from demo.waiting import WaitedInVainError
from rosterd.errors import ProxyError
from testbed.serf_agent import AgentFailed
from tools.soak import census
from tools.soak.ledger import Ledger

if TYPE_CHECKING:
    from pathlib import Path

    from tools.soak.faults.fault import Fault
    from tools.soak.place import Place
    from tools.soak.schedule import Turn

_LONGEST_FAULT_S = 240.0
_SAMPLE_EVERY_S = 5.0
_TAIL = 25
_EXPECTED = (ClusterError, WaitedInVainError, ProxyError, AgentFailed, OSError, TimeoutError)
"""Errors of a fault that could not be injected or healed. They are problems of that turn, and the soak continues."""


@dataclass(frozen=True, slots=True)
class Patience:
    """Time limits for the recovery of the cluster, and for the wait after a failed recovery.

    The limits are much longer than any recovery takes, because the machine may be busy and damped members have to wait.
    """

    healed_within_s: float = 120.0
    given_up_after_s: float = 180.0


@dataclass(frozen=True, slots=True)
class Played:
    """A finished turn. The last fault ended at `healed_at`. The cluster was healthy at `healthy_at`, or not in time."""

    turn: Turn
    began_at: float
    healed_at: float
    healthy_at: float | None
    problems: tuple[str, ...]

    @property
    def heal_s(self) -> float | None:
        """The time from the end of the last fault until the cluster was healthy."""
        return None if self.healthy_at is None else max(0.0, self.healthy_at - self.healed_at)


@dataclass
class RunRecord:
    """Results of a running soak. They grow during the run, so that an interrupted soak has a report too."""

    ledger: Ledger = field(default_factory=lambda: Ledger(0.0))
    left_over: list[str] = field(default_factory=list)
    played: list[Played] = field(default_factory=list)
    samples: list[census.Sample] = field(default_factory=list)
    guarded_s: float = 0.0
    problems: list[str] = field(default_factory=list)


class Runner:
    """Runs turns on a place, prints each event with `log`, and records the results."""

    def __init__(
        self,
        place: Place,
        kinds: Sequence[type[Fault]],
        log: Callable[[str], None],
        record: RunRecord,
        patience: Patience = Patience(),
    ) -> None:
        self._patience = patience
        self._place = place
        self._kinds = {kind.name: kind for kind in kinds}
        self._log = log
        self._record = record

    async def run(self, schedule: Iterator[Turn], seconds: float) -> None:
        """Run turns until the time is over, the schedule ends or the cluster does not recover."""
        end = self._place.now() + seconds
        watching = asyncio.create_task(self._watch())
        try:
            for turn in schedule:
                if self._place.now() + turn.pause_s >= end:
                    await asyncio.sleep(max(0.0, end - self._place.now()))
                    break
                if not await self._play(turn):
                    self._record.problems.append(f"the soak ended at turn {turn.number}: the cluster did not recover")
                    break
            if self._place.load is None or not self._place.load.is_running:
                self._record.problems.append("the load ended by itself")
        finally:
            watching.cancel()
            with suppress(asyncio.CancelledError):
                await watching

    # --- one turn -----------------------------------------------------------------------------------------------

    async def _play(self, turn: Turn) -> bool:
        """Run one turn. Return True if the cluster is healthy afterwards."""
        await asyncio.sleep(turn.pause_s)
        began_at = self._place.now()
        self._log(f"{turn.number}: {' + '.join(turn.faults)}")
        faults = [
            self._kinds[name](self._place, random.Random(f"{turn.seed} {name}"))  # noqa: S311  choices, no secret
            for name in turn.faults
        ]
        happening = [self._happen(fault, number * turn.apart_s) for number, fault in enumerate(faults)]
        problems = [problem for found in await asyncio.gather(*happening) for problem in found]
        healed_at = self._place.now()
        healthy_at, is_healthy = await self._recover(faults, healed_at, problems)
        self._place.release()
        played = Played(turn, began_at, healed_at, healthy_at, tuple(problems))
        self._record.played.append(played)
        self._log_result(played)
        return is_healthy

    async def _happen(self, fault: Fault, wait_s: float) -> list[str]:
        """Inject and heal one fault. Return the problems."""
        await asyncio.sleep(wait_s)
        problems = []
        try:
            async with asyncio.timeout(_LONGEST_FAULT_S):
                await fault.inject()
                await asyncio.sleep(fault.seconds)
        except _EXPECTED as error:
            problems.append(f"{fault.name} could not be injected: {str(error) or type(error).__name__}")
        try:
            async with asyncio.timeout(_LONGEST_FAULT_S):
                await fault.heal()
        except _EXPECTED as error:
            problems.append(f"{fault.name} could not be undone: {str(error) or type(error).__name__}")
        return problems

    async def _recover(
        self, faults: Sequence[Fault], healed_at: float, problems: list[str]
    ) -> tuple[float | None, bool]:
        """Wait until the cluster is healthy.

        Return when it became healthy, or None if that was too late, and whether it is healthy now.
        """
        until_healthy = partial(
            self._place.until_healthy, healed_at, conditions=[fault.remaining_effect for fault in faults]
        )
        try:
            return await until_healthy(within=self._patience.healed_within_s), True
        except WaitedInVainError as error:
            problems += [str(error), f"status: {json.dumps(await self._place.status())}", self.tail()]
        try:
            await until_healthy(within=self._patience.given_up_after_s)
        except WaitedInVainError:
            return None, False
        return None, True

    def _log_result(self, played: Played) -> None:
        if played.heal_s is not None:
            self._log(f"    healthy {played.heal_s:.1f} s after the end of the fault")
        for problem in played.problems:
            self._log(f"    PROBLEM: {problem}")

    def tail(self) -> str:
        """Return the end of the daemon's log."""
        return "\n".join(lines_of(self._place.balancer.logs / "rosterd.log")[-_TAIL:])

    # --- monitoring -------------------------------------------------------------------------------------------------

    async def _watch(self) -> None:
        """Sample the processes and the isolation guard at regular intervals."""
        while True:
            processes = await asyncio.to_thread(self._place.processes)
            self._record.samples.append(census.sample(self._place.now(), processes, self._place.balancer.directory))
            status = await self._place.status()
            if status.get("guard"):
                self._record.guarded_s += _SAMPLE_EVERY_S
            await asyncio.sleep(_SAMPLE_EVERY_S)


def bugs_in(log: Path) -> list[str]:
    """Return the lines that show a bug of the daemon: a failed turn of its loop, or text that is no log line."""
    return [line for line in lines_of(log) if _is_bug(line)]


def _is_bug(line: str) -> bool:
    if not line.startswith("{"):
        return not line.startswith("rosterd: ")
    try:
        return bool(json.loads(line)["event"] == "reconcile.failed")
    except ValueError, KeyError:
        return False  # truncated by a kill


def lines_of(path: Path) -> list[str]:
    """Return the lines of a log, or none if it does not exist."""
    return path.read_text(encoding="utf-8", errors="replace").splitlines() if path.exists() else []
