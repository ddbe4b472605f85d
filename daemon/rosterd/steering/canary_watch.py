"""Feeds `releases.canary` with HAProxy's counters, and owns the rollbacks. The service table puts them into effect.

Each balancer judges its own requests. One that has a rollback repeats it in the Serf query `rosterd-rollback`, and the
others take it over if they have the same release. So a standby balancer agrees, and so does one that starts later.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import structlog

from rosterd.config.rollout import EditRollout
from rosterd.errors import SerfError
from rosterd.model import Member, Running, members_of
from rosterd.model.counters import NOTHING, Reading, Sample
from rosterd.policy import ServersByBackend
from rosterd.reconcile.observe.watches.counter_feed import Interest
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.releases import split
from rosterd.releases.canary import Release, Rollback, Trial, version_of, withheld
from rosterd.releases.comparison import Comparison
from rosterd.releases.split import Pairs, Responses
from rosterd.serf.queries.balancer_query import InvalidPayload
from rosterd.services.spec import ServiceSettings
from rosterd.services.steering import Steering
from rosterd.steering import rollback_file
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import OF_DAMAGE

log = structlog.get_logger(__name__)

QUERY: Final = "rosterd-rollback"

COUNT_EVERY_S: Final = 0.5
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
        rollout: EditRollout,
        haproxy: HAProxyState,
        membership: Membership,
        served: Callable[[], ServersByBackend],
        changed: Callable[[], object],
        writers: StateWriters,
    ) -> None:
        self._rollout = rollout
        self._haproxy = haproxy
        self._membership = membership
        self._served = served
        self._changed = changed
        proxy = rollout.last_good_or_candidate.settings.proxy
        self._file = rollback_file.stored_in(proxy.state_dir)
        self._trials: dict[str, Trial] = {}
        self._pairs: dict[str, Pairs] = {}
        self._responses = Responses()
        self._must_tell = asyncio.Event()
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)
        self.rollbacks = self._writer.load(self._file.read, {})

    def withheld(self, services: tuple[ServiceSettings, ...]) -> set[str]:
        """Return those of the configured services that get no requests now."""
        if not self.rollbacks:
            return set()
        return withheld(services, self.rollbacks, _mains_up(self._haproxy.running, services))

    def steer(self) -> Steering:
        """Return what has HAProxy count the responses of sticky services by path."""
        sticky = (each for each in self._canaries().values() if self._is_paired(each))
        return split.by_path({name for each in sticky for name in (each.name, str(each.canary_of))})

    def _is_paired(self, canary: ServiceSettings) -> bool:
        """True if clients stay on their side, while both sides have some."""
        main = self._rollout.last_good_or_candidate.table.by_name.get(str(canary.canary_of))
        return main is not None and bool(main.sticky) and 0 < (canary.canary_percent or 0) < 100

    def interest(self, _took_s: float, /) -> Interest:
        services = {name for each in self._canaries().values() for name in (each.name, str(each.canary_of))}
        return Interest(services, COUNT_EVERY_S, (split.TABLE,)) if services else Interest()

    async def on_reading(self, reading: Reading | None) -> None:
        canaries = self._canaries()
        self._end_outdated(canaries)
        self._judge(canaries, reading)
        await self._writer.save(self.rollbacks)

    async def tell(self, send: Callable[[bytes], Awaitable[object]]) -> None:
        """Keep sending each rollback to the other balancers."""
        while True:
            self._must_tell.clear()
            for name, rollback in self.rollbacks.items():
                with contextlib.suppress(SerfError):  # the subscription reports an agent that does not respond
                    await send(
                        json.dumps(rollback_file.fields_of({name: rollback._replace(members=frozenset())})).encode()
                    )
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

    def _members(self, canary: str) -> frozenset[str]:
        entries = self._membership.table.entries
        subjects = (entries[name].subject for name in members_of(self._served().get(canary, ())) if name in entries)
        return frozenset(version_of(each) for each in subjects if isinstance(each, Member))

    def _end_outdated(self, canaries: Mapping[str, ServiceSettings]) -> None:
        for name, rollback in self.rollbacks.items():
            members = self._members(name)
            if name not in canaries or canaries[name].canary_percent != rollback.release.percent:
                self._resume(name, "its settings have changed")
            elif not members:
                continue  # none at all is no new release: they may be about to rejoin
            elif members <= rollback.members or (
                not rollback.members and self._release(canaries[name]) == rollback.release
            ):
                # Servers get other names when they restart, and other balancers know the release by these.
                present = rollback._replace(release=self._release(canaries[name]), members=rollback.members or members)
                if present != rollback:
                    self.rollbacks = {**self.rollbacks, name: present}
            else:
                self._resume(name, "its servers have changed")

    def _resume(self, name: str, reason: str) -> None:
        self.rollbacks = {key: each for key, each in self.rollbacks.items() if key != name}
        log.info("canary.resumed", service=name, reason=reason)
        self._changed()

    def _sides(self, canary: ServiceSettings) -> tuple[Sample, Sample, Sample]:
        """Return the requests of both sides that can be compared, and the rest of the main service's."""
        servers = self._responses.tally.accounts
        new, old = ({key for key in servers if key[0] == side} for side in (canary.name, canary.canary_of))
        of_main = self._responses.of(old)
        if not self._is_paired(canary):
            return self._responses.of(new), of_main, NOTHING
        paired_new, paired_old = self._pairs.setdefault(canary.name, Pairs()).sides(self._responses, new, old)
        return paired_new, paired_old, of_main.without(paired_old)

    def _judge(self, canaries: Mapping[str, ServiceSettings], reading: Reading | None) -> None:
        self._trials = {name: trial for name, trial in self._trials.items() if name in canaries}
        if not canaries:
            self._pairs = {}
            self._responses = Responses()
        if reading is None:
            return
        self._responses.take(reading)
        for name, canary in canaries.items():
            new, old, unpaired = self._sides(canary)
            release = self._release(canary)
            last = self._trials.get(name)
            if last is None or last.release != release:
                self._pairs.pop(name, None)
            trial = self._trials[name] = (last or Trial(release)).after(release, new, old, unpaired)
            if name in self.rollbacks:
                self._trials[name] = trial.restarted()
            elif rollback := trial.rollback:
                self._roll_back(canary, rollback, "this balancer")
            elif trial.is_blind and not (last and last.is_blind):
                effect = f"canary_rollback cannot act at 100 %: no requests of {canary.canary_of} were counted before"
                log.info("canary.unwatched", service=name, effect=effect)

    def _roll_back(self, canary: ServiceSettings, rollback: Rollback, judged_by: str) -> None:
        self.rollbacks = {**self.rollbacks, canary.name: rollback._replace(members=self._members(canary.name))}
        log.warning(
            "canary.rolled_back",
            service=canary.name,
            reason=str(Comparison(rollback.new, rollback.old)),
            judged_by=judged_by,
            effect=f"until its servers or its percentage change, it gets requests only if {canary.canary_of} is down",
        )
        self._must_tell.set()
        self._changed()

    def _write(self, rollbacks: Mapping[str, Rollback]) -> None:
        self._file.write(rollback_file.fields_of(rollbacks))

    def _log_file_error(self, error: Exception) -> None:
        effect = "after a restart, a canary that was rolled back gets requests until it is judged again"
        log.warning("canary.backup_failed", error=f"{self._file.path}: {error}", effect=effect)
