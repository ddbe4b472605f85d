"""Owns the deploys that this balancer knows: grants their locks, keeps them on disk, and responds to their query."""

import contextlib
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import structlog

from rosterd.errors import ProxyError
from rosterd.model.counters import Reading
from rosterd.proxy.outgoing_use import master_of
from rosterd.proxy.reload import Master
from rosterd.proxy.running_requests import RunningRequest, running_requests, still_running
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.observe.watches.counter_feed import CounterFeed, Interest
from rosterd.releases import deploy_query
from rosterd.releases.evidence import History
from rosterd.releases.routes import HISTORY, TRIAL
from rosterd.releases.standing import HOLD_S, LEASE_S, Conflict, Progress, Standing, gravest, is_superseded
from rosterd.releases.switch import ON_TRIAL, Phase, Side, Switch
from rosterd.serf.queries.server_use_query import refusal_of
from rosterd.services.steering import NO_STEERING, Steering
from rosterd.steering.deploy_watch import DeployWatch, Scene, containers_in, services_of
from rosterd.steering.error_watch import ErrorWatch
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson
from rosterd_node.outgoing import find_outgoing
from rosterd_node.shared import advice

log = structlog.get_logger(__name__)

FILE: Final = "deploys.json"

TRIAL_EVERY_S: Final = 0.1
"""Writes cannot fall back, so each reading that comes sooner saves some."""
COUNT_EVERY_S: Final = 1.0
HISTORY_EVERY_S: Final = 30.0
"""A reload loses what HAProxy has counted since the last reading."""

LINGER_S: Final = 600.0
"""How long a deploy that is over keeps its entries in the map, for old workers and until a reload."""
FORGET_AFTER_S: Final = 86_400.0
"""An abandoned deploy with nothing left to steer is kept this long, since a host that has failed may return."""

MASTER_WITHIN_S: Final = 1.0
"""A query waits for this answer."""

MAX_DEPLOYS: Final = 200
"""Every member can send queries, so what they make the daemon keep is limited."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """`hosts` returns the entries of HAProxy's map, and `changed` wakes the loop."""

    scene: Callable[[], Scene]
    hosts: Callable[[], Mapping[str, str]]
    changed: Callable[[], object]
    clock: Callable[[], float]


class Deploys:
    def __init__(
        self, state_dir: Path, feed: CounterFeed, errors: ErrorWatch, around: Surroundings, writers: StateWriters
    ) -> None:
        self._feed = feed
        self._errors = errors
        self._around = around
        self._clock = around.clock
        self._file = StoredJson(state_dir / FILE, self._watches_in)
        self._watches: dict[str, DeployWatch] = {}
        self._told_abandoned: set[str] = set()
        self._history = History()
        self._history_due_at = 0.0
        self._writer = writers.add(self._file.path, self._file.write, self._log_file_error)
        self._writer.load(self._restore, self._fields())

    def get(self, switch_id: str) -> DeployWatch | None:
        return self._watches.get(switch_id)

    @property
    def _running(self) -> list[DeployWatch]:
        return [each for each in self._watches.values() if each.switch.phase is not Phase.OVER]

    @property
    def is_moving(self) -> bool:
        """True while the health of servers decides about traffic from one moment to the next."""
        return any(not each.is_abandoned(self._clock()) for each in self._running)

    @property
    def services_with_fallback(self) -> Collection[str]:
        """The services whose counters have requests twice, and errors that no client has seen."""
        active = (each for each in self._running if each.switch.phase > Phase.STARTING and not each.is_fallback_over)
        return {service for each in active for service in each.services}

    def steer(self, scene: Scene) -> Steering:
        if not self._watches:
            return NO_STEERING
        # Of two deploys of one service, the later one has the last word.
        return Steering.joined(each.steer(scene) for each in self._watches.values())

    def progress(self) -> tuple[Progress, ...]:
        now = self._clock()
        shown = (each for each in self._running if not each.is_abandoned(now) or _has_both_versions(each))
        return tuple(
            Progress(each.switch, tuple(sorted(each.services)), each.is_abandoned(now), each.verdict, each.is_unvisited)
            for each in shown
        )

    # --- the query -------------------------------------------------------------------------------------------------

    async def answer(self, payload: bytes) -> bytes:
        """Raises InvalidPayload."""
        switch = deploy_query.switch_in(payload)
        scene = self._around.scene()
        if scene.config is None or scene.running is None:
            return refusal_of("it is starting, or its HAProxy does not respond")
        if switch.id not in self._watches and len(self._running) >= MAX_DEPLOYS:
            return refusal_of(f"it has {MAX_DEPLOYS} other deploys")
        answer = self._conflict(switch, scene) or self._accept(switch, scene)
        if isinstance(answer, Standing) and switch.awaits_requests and (watch := self._watches.get(switch.id)):
            answer = replace(answer, awaited=await _count_awaited(watch, scene))
        await self._writer.save(self._fields())
        return deploy_query.answer_of(answer)

    def _conflict(self, switch: Switch, scene: Scene) -> Conflict | None:
        if switch.is_in_place:  # it moves no request, and so needs no lock
            return None
        now = self._clock()
        known = self._watches.get(switch.id)
        if known is not None and known.switch.phase is not Phase.OVER:
            is_its_own = switch.holder in ("", known.switch.holder) or known.is_abandoned(now)
            return None if is_its_own else Conflict(known.switch, now - known.heard_at)
        if switch.phase is Phase.OVER:
            return None
        rivals = list(self._rivals(switch, scene))
        if conflict := gravest(each for each in rivals if not is_superseded(each, switch)):
            return conflict
        for each in rivals:
            del self._watches[each.switch.id]
        return None

    def _rivals(self, switch: Switch, scene: Scene) -> Iterator[Conflict]:
        now = self._clock()
        services = services_of(scene, switch.old | switch.new)
        for other in self._running:
            if other.switch.is_in_place:
                continue
            if services and other.services and services.isdisjoint(other.services):
                continue  # such as staging and production, from one Compose file on two hosts
            # Only a run for the same Compose service can clear up after a deploy, so another waits only if it must.
            matters = not other.is_abandoned(now) or _has_both_versions(other)
            if other.switch.name == switch.name or (matters and not services.isdisjoint(other.services)):
                yield Conflict(other.switch, now - other.heard_at)

    def _accept(self, switch: Switch, scene: Scene) -> Standing:
        now = self._clock()
        if (watch := self._watches.get(switch.id)) is None:
            if switch.phase is Phase.OVER:
                return Standing(Phase.OVER)
            self._make_room()
            removed = frozenset(key for earlier in self._watches.values() for key in earlier.removed)
            watch = DeployWatch(switch, now, removed_before=removed, may_have_visits=switch.holds_requests)
            self._watches[switch.id] = watch
            log.info("deploy.started", deploy=switch.name, owner=switch.owner)
            self._wake()
        before = watch.switch
        watch.hear(switch, scene, now)
        self._told_abandoned.discard(switch.id)
        if watch.switch != before:
            _log_phase(before, watch)
            self._wake()
        if switch.is_in_place:
            self._follow_change_in_place(watch, before)
        return watch.standing(scene.running, self._around.hosts())

    def _follow_change_in_place(self, watch: DeployWatch, before: Switch) -> None:
        """Keep a change behind a site from being blamed on the site's own deploy, or on a later one."""
        if Phase.READY <= watch.switch.phase <= Phase.SWITCHED:
            for other in self._running:
                is_own_deploy = not other.switch.is_in_place and not other.services.isdisjoint(watch.services)
                if is_own_deploy and other.switch.has_passed and not other.is_relieved:
                    other.is_relieved = other.is_fallback_over = True
                    watch.take_measure_from(other)
                    self._wake()
        if watch.switch.phase is Phase.KEPT and before.phase is not Phase.KEPT:
            watch.update_history(self._history)

    def _make_room(self) -> None:
        over = [key for key, each in self._watches.items() if each.switch.phase is Phase.OVER]
        for key in over[: max(0, len(over) - MAX_DEPLOYS)]:
            del self._watches[key]

    def _wake(self) -> None:
        self._around.changed()
        self._feed.hurry(self)

    # --- the counters ----------------------------------------------------------------------------------------------

    def interest(self, took_s: float, /) -> Interest:
        services = {service for each in self._running for service in each.counted_services}
        now = self._clock()
        tables = [TRIAL] if services else []
        if self._is_history_due(now) or any(each.lacks_history for each in self._running):
            tables.append(HISTORY)
        if not self._running:
            return Interest(tables=tables)
        is_trial = any(each.switch.phase in ON_TRIAL and not each.is_abandoned(now) for each in self._running)
        has_pause = any(watch.cost and not watch.is_abandoned(now) for watch in self._running)
        # A crawler fills the table, and reading that must leave time for the rest.
        every_s = min(COUNT_EVERY_S, max(TRIAL_EVERY_S, 4 * took_s)) if is_trial or has_pause else COUNT_EVERY_S
        return Interest(services, every_s, tables, with_backends=has_pause)

    def _is_history_due(self, now: float) -> bool:
        if now < self._history_due_at or not self._errors.usual:
            return False
        return self._around.scene().settings.proxy.deploy_fallback

    async def on_reading(self, reading: Reading | None) -> None:
        now = self._clock()
        if reading is not None and HISTORY in reading.tables:
            self._history.note(reading.pid, reading.tables[HISTORY])
            self._history.note_containers(containers_in(self._around.scene()))
            self._history_due_at = now + HISTORY_EVERY_S
            reading = replace(reading, tables={**reading.tables, HISTORY: self._history.counts})
        for watch in self._running:
            if reading is not None and (reading.counters or reading.of_services):
                watch.count(reading, self._errors.usual, self._history, now)
            if reason := watch.why_worse(now):
                watch.switch = replace(watch.switch, phase=Phase.UNDONE)
                log.warning("deploy.undone", deploy=watch.switch.name, reason=reason)
                self._around.changed()
            self._note_silence(watch, now)
        if outdated := [key for key, each in self._watches.items() if _is_outdated(each, now)]:
            self._watches = {key: each for key, each in self._watches.items() if key not in outdated}
            self._told_abandoned.difference_update(outdated)
            self._around.changed()
        await self._writer.save(self._fields())

    def _note_silence(self, watch: DeployWatch, now: float) -> None:
        if (watch.switch.holds_requests or watch.is_unvisited) and now >= watch.heard_at + HOLD_S:
            watch.switch = replace(watch.switch, holds_requests=False)
            watch.may_have_visits = True
            self._around.changed()
        if not watch.is_fallback_over and watch.is_past_its_limit(now):
            watch.is_fallback_over = True
            self._around.changed()
        needs_clearing_up = watch.is_abandoned(now) and not watch.switch.is_in_place
        if needs_clearing_up and watch.switch.id not in self._told_abandoned:
            self._told_abandoned.add(watch.switch.id)
            effect = "the version that has the requests keeps them, until the next deploy finishes or undoes this one"
            log.warning("deploy.abandoned", deploy=watch.switch.name, owner=watch.switch.owner, effect=effect)
            self._around.changed()

    # --- the file --------------------------------------------------------------------------------------------------

    def _fields(self) -> dict[str, object]:
        rows = [
            {
                "switch": deploy_query.fields_of(each.switch),
                "services": sorted(each.services),
                "present_before": sorted(each.present_before),
                "is_fallback_over": each.is_fallback_over,
            }
            for each in self._running
            if not each.switch.is_in_place  # it has no traffic to steer after a restart
        ]
        return {"deploys": rows}

    def _watches_in(self, fields: Any) -> dict[str, DeployWatch]:  # noqa: ANN401  any JSON value
        """Restore the stored watches, which begin again since their evidence is not stored.

        A lease begins anew too, since its holder could not reach this daemon.
        """
        watches = {}
        for row in fields["deploys"]:
            switch = deploy_query.switch_of(row["switch"])
            services = frozenset(map(str, row["services"]))
            present = frozenset(map(str, row["present_before"]))
            watches[switch.id] = DeployWatch(switch, self._clock(), services, present)
            watches[switch.id].is_fallback_over = row.get("is_fallback_over") is True
        return watches

    def _restore(self) -> dict[str, object]:
        """Take the deploys of the file, and return their fields."""
        self._watches = self._file.read() or {}
        return self._fields()

    def _log_file_error(self, error: Exception) -> None:
        effect = f"after a restart, both versions of a deploy get requests until {advice.DEPLOY} speaks again"
        log.warning("deploy.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


async def _requests_in(master: Master, watch: DeployWatch, container: str = "") -> list[RunningRequest]:
    """Return the requests of one HAProxy: all at the first call, and later those that are left. Raises ProxyError."""
    if watch.awaited is None:
        requests = await running_requests(master, watch.servers)
    else:
        requests = await still_running(master, [each for each in watch.awaited if each.container == container])
    return [replace(each, container=container) for each in requests]


async def _count_awaited(watch: DeployWatch, scene: Scene) -> int:
    """Return how many are left of the requests that ran at the first call. Later ones would never let a wait end."""
    master = Master(HAProxySocket(scene.settings.proxy.master_socket, MASTER_WITHIN_S), MASTER_WITHIN_S)
    with contextlib.suppress(ProxyError):  # the last count stands
        requests = await _requests_in(master, watch)
        for outgoing in find_outgoing(scene.settings.proxy.config_file.parent):
            with contextlib.suppress(ProxyError):  # no deploy waits for what cannot be counted
                requests += await _requests_in(master_of(outgoing), watch, outgoing.container)
        watch.awaited = [request for request in requests if watch.awaits(request)]
    return len(watch.awaited or ())


def _has_both_versions(watch: DeployWatch) -> bool:
    return {Side.OLD, Side.NEW} <= {seat.side for seats in watch.seats.values() for seat in seats}


def _is_outdated(watch: DeployWatch, now: float) -> bool:
    if watch.switch.is_in_place:
        return now >= watch.heard_at + LEASE_S
    if watch.switch.phase is Phase.OVER:
        return now >= watch.heard_at + LINGER_S
    return now >= watch.heard_at + FORGET_AFTER_S and not _has_both_versions(watch)


def _log_phase(before: Switch, watch: DeployWatch) -> None:
    phase = watch.switch.phase
    name = watch.switch.name
    if phase in ON_TRIAL and before.phase < Phase.WARMING:
        log.info("deploy.switched", deploy=name, services=sorted(watch.services))
    elif phase is Phase.KEPT and before.phase < Phase.KEPT:
        log.info("deploy.kept", deploy=name, detail=str(watch.verdict))
    elif phase in (Phase.UNDONE, Phase.DROPPED) and before.phase < Phase.UNDONE:
        log.warning("deploy.undone", deploy=name, reason=f"{advice.DEPLOY} says why; here, {watch.verdict}")
