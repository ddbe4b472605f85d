"""Sends the news of a balancer's problems to each receiver, and the heartbeat. It owns the incidents and the outboxes.

Reading the URLs, storing, the heartbeat and each delivery are tasks of their own, so no receiver holds up another.
"""

import asyncio
import socket
import time
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import structlog

from rosterd.api.problems.survey import Survey
from rosterd.model.counters import Sample
from rosterd.notify import sender
from rosterd.notify.evidence import Evidence
from rosterd.notify.findings import observation_of
from rosterd.notify.incidents import Incidents, Pending, advance, inherit
from rosterd.notify.outbox import Outbox
from rosterd.notify.receivers import Receiver, Receivers, checked_by_apprise, read_receivers
from rosterd.notify.situation import situation_of
from rosterd.notify.store import Store, Stored
from rosterd.notify.wording import message_of
from rosterd.settings.notify import NotifySettings
from rosterd.system.event_loop import next_time
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.state_writer import StateWriters

log = structlog.get_logger(__name__)

TICK_S: Final = 1.0
READ_URLS_EVERY_S: Final = 3.0
HEARTBEAT_EVERY_S: Final = 60.0
CHECK_AGAIN_S: Final = 60.0
"""Refused URLs are checked again, since the machine may only have lacked the memory for that."""
STORE_PENDING_EVERY_S: Final = 10.0
"""A daemon that has just started stores them at each tick, since it may die again soon."""
START_S: Final = 15.0
"""For this long, a new daemon may be without its agent and HAProxy, however short `after_s` is."""


@dataclass(frozen=True, slots=True)
class BalancerAccess:
    """What the messenger reads of the daemon. `name` is empty, and `survey` None, until they are known."""

    settings: Callable[[], NotifySettings]
    name: Callable[[], str]
    survey: Callable[[], Survey | None]
    responses: Callable[[], Mapping[str, Sample]]
    watched_files: Callable[[], Container[str]]
    has_fresh_failure: Callable[[], bool]
    is_working: Callable[[], bool]


class Messenger:
    def __init__(
        self, balancer: BalancerAccess, store: Store, writers: StateWriters, clock: Callable[[], float]
    ) -> None:
        self._balancer = balancer
        self._store = store
        self._clock = clock
        self._started_at = clock()
        self._known_name = ""
        self._receivers = Receivers()
        self._incidents = Incidents()
        self._evidence: Evidence | None = None
        self._pending: tuple[Pending, ...] = ()
        self._pending_due_at = 0.0
        self._outboxes: dict[str, Outbox] = {}
        self._sending: set[str] = set()
        # With a deadline, so that a file system that hangs holds up no message.
        self._writer = writers.add(store.path, store.write, _log_store_error, FileReader().run)

    @property
    def error(self) -> str:
        """Why messages do not get out; empty if they do."""
        errors = {each.place: self._outboxes[each.id].error for each in self._receivers.of_messages}
        failures = (f"the receiver in {place}: {error}" for place, error in errors.items() if error)
        return "; ".join((*self._receivers.mistakes, *self._receivers.misread, *failures))

    async def run(self) -> None:
        await self._restore()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow_receivers())
            tasks.create_task(self._send_heartbeats())
            while True:
                before = self._clock()
                await self._tick()
                self._observe(self._clock() - before)
                self._start_deliveries(tasks)
                self._writer.save_soon(self._to_store())

    async def _tick(self, every_s: float = TICK_S) -> None:
        now = self._clock()
        await asyncio.sleep(next_time(now, every_s) - now)

    @property
    def _is_starting(self) -> bool:
        return self._clock() < self._started_at + START_S

    @property
    def _name(self) -> str:
        return self._known_name or socket.gethostname()

    # --- messages ---------------------------------------------------------------------------------------------------

    def _observe(self, elapsed_s: float) -> None:
        self._known_name = self._balancer.name() or self._known_name
        survey = self._balancer.survey()
        if survey is None:
            return
        if self._evidence is None or self._evidence.status is not survey.status:
            self._evidence = Evidence.of(survey, self._balancer.responses(), self._balancer.watched_files())
        seen = observation_of(self._evidence, self._incidents, elapsed_s, time.time())
        if self._is_starting and not seen.is_complete:
            return
        before = self._incidents
        after_s = self._balancer.settings().after_s
        self._incidents, news = advance(before, seen, after_s)
        # This question goes through all members, and its answer can only hold news back.
        if news and self._balancer.has_fresh_failure():
            self._incidents, news = advance(before, replace(seen, has_fresh_failure=True), after_s)
        if news or self._is_starting or self._clock() >= self._pending_due_at:
            self._pending = self._incidents.pending(seen.time_of_day)
            self._pending_due_at = self._clock() + STORE_PENDING_EVERY_S
        if news:
            self._outboxes = {receiver: outbox.with_news(news) for receiver, outbox in self._outboxes.items()}

    def _start_deliveries(self, tasks: asyncio.TaskGroup) -> None:
        for receiver in self._receivers.of_messages:
            outbox = self._outboxes[receiver.id]
            if receiver.id not in self._sending and outbox.is_due(self._clock()):
                self._sending.add(receiver.id)
                tasks.create_task(self._deliver(receiver, outbox))

    async def _deliver(self, receiver: Receiver, due: Outbox) -> None:
        error = ""
        for batch in due.batches():
            message = message_of(self._name, batch, situation_of(self._evidence) if self._evidence else None)
            result = await sender.send(receiver.url, message, skipped=batch[0].accepted_by)
            outbox = self._outboxes.get(receiver.id)
            if outbox is None:  # an edit has removed the receiver meanwhile
                break
            if result.error:
                error = error or result.error
                self._outboxes[receiver.id] = outbox.after_partial_success(batch, result.accepted_by)
            else:
                self._outboxes[receiver.id] = outbox.after_success(batch)
            await self._writer.save(self._to_store())  # no restart repeats what the log calls sent
            if not result.error:
                log.info("message.sent", receiver=receiver.place, title=message.title)
        self._sending.remove(receiver.id)
        if error and receiver.id in self._outboxes:
            self._outboxes[receiver.id] = self._outboxes[receiver.id].after_failure(error, self._clock())
            if error != due.error:
                log.warning("message.failed", receiver=receiver.place, error=error, effect="it is tried again")

    # --- the heartbeat ----------------------------------------------------------------------------------------------

    async def _send_heartbeats(self) -> None:
        due_at = 0.0
        last_error = ""
        while True:
            await self._tick()
            receiver = self._receivers.of_heartbeat
            if receiver is None or self._clock() < due_at or not self._is_all_working():
                continue
            due_at = self._clock() + HEARTBEAT_EVERY_S - TICK_S / 2
            error = (await sender.fetch(receiver.url_for(self._name))).error
            if error and error != last_error:
                log.warning("heartbeat.failed", receiver=receiver.place, error=error)
            last_error = error

    def _is_all_working(self) -> bool:
        awaits_name = self._is_starting and not self._known_name
        return self._balancer.is_working() and not self.error and not awaits_name

    # --- the URLs ---------------------------------------------------------------------------------------------------

    async def _follow_receivers(self) -> None:
        reader = FileReader()
        last_read = None
        check_again_at = 0.0
        while True:
            try:
                read = await reader.run(partial(read_receivers, self._balancer.settings()))
            except FilesHang as error:
                read = Receivers(mistakes=(f"the files that [notify] names: {error}",))
            if read != last_read or (self._receivers.mistakes and self._clock() >= check_again_at):
                self._take(await checked_by_apprise(read))
                last_read = read
                check_again_at = self._clock() + CHECK_AGAIN_S
            await self._tick(READ_URLS_EVERY_S)

    def _take(self, found: Receivers) -> None:
        """Use new receivers. After an edit with a mistake, the earlier ones stay, so that somebody hears of it."""
        if (found.mistakes or found.misread) and self._receivers.of_messages:
            self._receivers = replace(self._receivers, mistakes=found.mistakes, misread=found.misread)
            return
        audible = (each.announced for each in self._incidents.by_key.values() if each.announced and not each.was_muted)
        lasting = (each.notice for each in audible if not each.notice.finding.is_about_messages)
        of_newcomer = Outbox().with_news(lasting)  # an added receiver gets the problems that still last
        outboxes = {each.id: self._outboxes.get(each.id, of_newcomer) for each in found.of_messages}
        self._outboxes = self._outboxes | outboxes if found.mistakes else outboxes
        self._receivers = found

    # --- the next start ---------------------------------------------------------------------------------------------

    async def _restore(self) -> None:
        try:
            stored = await FileReader().run(self._store.read)
        except (OSError, ValueError, FilesHang) as error:
            _log_store_error(error)
            return
        self._known_name = stored.balancer
        self._incidents = inherit(stored.announced, stored.pending, time.time())
        self._pending = stored.pending
        self._outboxes = dict(stored.outboxes)

    def _to_store(self) -> Stored:
        # Monotonic time means nothing after a reboot, so the next daemon tries at once.
        outboxes = {key: replace(each, retry_at=0.0, backoff_s=0.0) for key, each in self._outboxes.items()}
        return Stored(self._known_name, self._incidents.announced, outboxes, self._pending)


def _log_store_error(error: Exception) -> None:
    log.warning("messages.backup_failed", error=str(error), effect="messages are sent, but a restart may repeat one")
