"""Feeds `weights.canary` with HAProxy's counters, and owns the rollbacks. The service table puts them into effect.

Each balancer judges its own requests. One that has a rollback repeats it in the Serf query `rosterd-rollback`, and the
others take it over if they have the same release. So a standby balancer agrees, and so does one that starts later.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import structlog

from rosterd.config.rollout import Rollout
from rosterd.errors import ProxyError, SerfError
from rosterd.model import Running
from rosterd.policy import ServersByBackend
from rosterd.proxy.request_counts import read_counters
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.state import HAProxyState
from rosterd.reconcile.watches import rollback_file
from rosterd.reconcile.watches.outlier_watch import COUNTS_WITHIN_S
from rosterd.serf.balancer_query import InvalidPayload
from rosterd.services.spec import ServiceSettings
from rosterd.system.stored_json import OF_DAMAGE
from rosterd.weights.canary import Release, Rollback, Trial, withheld
from rosterd.weights.comparison import Comparison, Ledger, total

log = structlog.get_logger(__name__)

QUERY: Final = "rosterd-rollback"

COUNT_EVERY_S: Final = 0.5
IDLE_EVERY_S: Final = 2.0
TELL_EVERY_S: Final = 10.0


def _mains_up(running: Running | None, services: tuple[ServiceSettings, ...]) -> set[str]:
    """Return the main services that have a server; all of them while HAProxy is not known."""
    mains = {each.canary_of for each in services if each.canary_of}
    if running is None:
        return mains
    return {name for name in mains if any(each.serves for each in running.backends.get(name, {}).values())}


class CanaryWatch:
    """`served` returns the servers of each service, and `changed` wakes the loop."""

    def __init__(
        self,
        rollout: Rollout,
        haproxy: HAProxyState,
        served: Callable[[], ServersByBackend],
        changed: Callable[[], object],
    ) -> None:
        self.rollbacks: Mapping[str, Rollback] = {}
        self._rollout, self._haproxy = rollout, haproxy
        self._served, self._changed = served, changed
        proxy = rollout.last_good_or_candidate.settings.proxy
        self._socket = HAProxySocket(proxy.runtime_socket, COUNTS_WITHIN_S)
        self._file = rollback_file.stored_in(proxy.state_dir)
        self._trials: dict[str, Trial] = {}
        self._ledger = Ledger()
        self._must_tell = asyncio.Event()
        try:
            self.rollbacks = self._file.read() or {}
        except (OSError, ValueError) as error:
            self._log_file_error(error)
        self._saved: Mapping[str, Rollback] = self.rollbacks

    def withheld(self, services: tuple[ServiceSettings, ...]) -> set[str]:
        """Return those of the configured services that get no requests now."""
        if not self.rollbacks:
            return set()
        return withheld(services, self.rollbacks, _mains_up(self._haproxy.running, services))

    async def run(self) -> None:
        while True:
            canaries = self._canaries()
            self._end_outdated(canaries)
            await self._judge(canaries)
            await self._save()
            await asyncio.sleep(COUNT_EVERY_S if canaries else IDLE_EVERY_S)

    async def tell(self, send: Callable[[bytes], Awaitable[object]]) -> None:
        """Keep sending each rollback to the other balancers."""
        while True:
            self._must_tell.clear()
            for name, rollback in self.rollbacks.items():
                with contextlib.suppress(SerfError):  # the subscription reports an agent that does not respond
                    await send(json.dumps(rollback_file.fields_of({name: rollback})).encode())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(TELL_EVERY_S if self.rollbacks else None):
                    await self._must_tell.wait()

    async def answer(self, payload: bytes) -> bytes:
        """Take over another balancer's rollback."""
        try:
            told = rollback_file.rollbacks_in(json.loads(payload))
        except OF_DAMAGE as error:
            raise InvalidPayload(str(error)) from None
        for name, canary in self._canaries().items():
            if name in told and name not in self.rollbacks and told[name].release == self._release(canary):
                self._roll_back(canary, told[name], "another balancer")
        return b"{}"

    def _canaries(self) -> Mapping[str, ServiceSettings]:
        configured = self._rollout.last_good_or_candidate.settings.services  # the table has the percentage in effect
        return {each.name: each for each in configured if each.canary_rollback}

    def _release(self, canary: ServiceSettings) -> Release:
        return Release.of(canary, self._served().get(canary.name, ()))

    def _end_outdated(self, canaries: Mapping[str, ServiceSettings]) -> None:
        for name, rollback in self.rollbacks.items():
            if name not in canaries or canaries[name].canary_percent != rollback.release.percent:
                reason = "its settings have changed"
            elif self._served().get(name) and self._release(canaries[name]) != rollback.release:
                reason = "its servers have changed"  # none at all is no new release: they may be about to rejoin
            else:
                continue
            self.rollbacks = {key: each for key, each in self.rollbacks.items() if key != name}
            log.info("canary.resumed", service=name, reason=reason)
            self._changed()

    async def _judge(self, canaries: Mapping[str, ServiceSettings]) -> None:
        self._trials = {name: trial for name, trial in self._trials.items() if name in canaries}
        running = self._haproxy.running
        if not canaries or running is None:
            self._ledger = Ledger()
            return
        services = {name for each in canaries.values() for name in (each.name, each.canary_of)}
        try:
            reading = await read_counters(self._socket, running.backends.keys() & services)
        except ProxyError:
            return
        self._ledger = self._ledger.after(*reading)
        for name, canary in canaries.items():
            new, old = (
                total(sample for key, sample in self._ledger.ended.items() if key[0] == side)
                for side in (name, canary.canary_of)
            )
            release, last = self._release(canary), self._trials.get(name)
            trial = self._trials[name] = (last or Trial(release)).after(release, new, old)
            if name in self.rollbacks:
                self._trials[name] = trial.restarted()
            elif rollback := trial.rollback:
                self._roll_back(canary, rollback, "this balancer")
            elif trial.is_blind and not (last and last.is_blind):
                effect = f"canary_rollback cannot act at 100 %: no requests of {canary.canary_of} were counted before"
                log.info("canary.unwatched", service=name, effect=effect)

    def _roll_back(self, canary: ServiceSettings, rollback: Rollback, judged_by: str) -> None:
        self.rollbacks = {**self.rollbacks, canary.name: rollback}
        log.warning(
            "canary.rolled_back",
            service=canary.name,
            reason=str(Comparison(rollback.new, rollback.old)),
            judged_by=judged_by,
            effect=f"until its servers or its percentage change, it gets requests only if {canary.canary_of} is down",
        )
        self._must_tell.set()
        self._changed()

    async def _save(self) -> None:
        if self.rollbacks is not self._saved:
            self._saved = self.rollbacks
            try:
                await asyncio.to_thread(self._file.write, rollback_file.fields_of(self._saved))
            except (OSError, ValueError) as error:
                self._log_file_error(error)

    def _log_file_error(self, error: Exception) -> None:
        effect = "after a restart, a canary that was rolled back gets requests until it is judged again"
        log.warning("canary.backup_failed", error=f"{self._file.path}: {error}", effect=effect)
