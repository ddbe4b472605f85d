"""Gets and renews the automatic certificates, beside the control loop.

The loop says which names are wanted, `schedule` picks the next step, and `client` takes it in a thread. Each result is
stored before the next step, so a restart resumes an order. Certificates and the account's thumbprint reach HAProxy
through the keeper.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Final

import structlog

from rosterd.certificates.acme import dns_hook, outcomes
from rosterd.certificates.acme.ledger import DAY_S, HOUR_S, WEEK_S, Failure, Order, OrderLedger, Record, Scope, without
from rosterd.certificates.acme.names import names_of
from rosterd.certificates.acme.schedule import Issued, Job, OrderStep, Peers, Schedule, stagger_s
from rosterd.certificates.acme.survey import CHECK_INTERVALS_S, PEER_INTERVALS_S, Ask, Survey, ask_peers
from rosterd.certificates.automatic import Automatic
from rosterd.certificates.changes import Certificate, utc_time, wildcard_of
from rosterd.certificates.keeper import CertificateKeeper
from rosterd.errors import AcmeError
from rosterd.model import Balancers
from rosterd.serf.queries.certificates_query import Holding, names_in, response_of
from rosterd.settings import WILDCARD, ServiceSettings, Settings
from rosterd.settings.acme import AcmeSettings
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.files import Stamp, stamp_of
from rosterd.system.process import forbid_core_dumps

if TYPE_CHECKING:
    from rosterd.certificates.acme.account import AccountKey
    from rosterd.certificates.acme.client import Client
    from rosterd.certificates.acme.store import Store

log = structlog.get_logger(__name__)

LOOK_EVERY_S: Final = 5.0
"""The interval at which the account key is polled, and a store that has failed is tried again."""

REDIRECT_WITHIN_S: Final = 300.0
"""The longest time for which the redirect of a name to HTTPS waits until the other balancers have a certificate."""

MAX_CLOCK_OFFSET_S: Final = 300.0
STORE_WITHIN_S: Final = 30.0
STEP_WITHIN_S: Final = 180.0


class AcmeManager:
    """`balancers` returns this balancer and the others."""

    def __init__(self, keeper: CertificateKeeper, balancers: Callable[[], Balancers]) -> None:
        self._keeper = keeper
        self._balancers = balancers
        self._now = keeper.time_of_day
        self._woken = asyncio.Event()
        keeper.on_change = self._woken.set
        self._checks = Survey[str](CHECK_INTERVALS_S, self._woken.set)
        self._peers = Survey[Peers](PEER_INTERVALS_S, self._woken.set)
        self._disk = FileReader(STORE_WITHIN_S)
        self._network = FileReader(STEP_WITHIN_S)
        self._one_at_a_time = asyncio.Lock()
        self._settings = AcmeSettings()
        """The proven settings, by which all is ordered."""
        self._prepared = AcmeSettings()
        self._state_dir = Path()
        self._wanted: tuple[Settings, Sequence[ServiceSettings]] | None = None
        self._removed: frozenset[str] = frozenset()
        self._services_of: Mapping[str, Sequence[str]] = {}
        self._names: Mapping[str, float] = {}
        self._known_balancers: Balancers | None = None
        self._store: Store | None = None
        """None until its certificates have been read."""
        self._issued: Mapping[str, Issued] = {}
        self._unsaved: set[str] = set()
        self._offered = Automatic()
        self._ledger = OrderLedger()
        self._saved: OrderLedger | None = None
        """The ledger as it is stored; None until it has been read."""
        self._key: AccountKey | None = None
        self._key_stamp: Stamp = ()
        self._thumbprint = ""
        self._client: Client | None = None
        self._ca_boot_time: float | None = None
        """When this machine was started, by the CA's clock; unlike an offset, it stays true when ours is corrected."""
        self._error = ""
        self._must_retry = False
        self._logged: frozenset[tuple[str, str]] = frozenset()

    # --- for the control loop, which none of these makes wait for the CA -------------------------------------------

    async def prepare(self, settings: Settings) -> None:
        """Give the keeper the stored certificates for settings that turn ACME on, and may yet be rejected."""
        if self._settings.enabled or settings.acme == self._prepared:
            return
        self._prepared = settings.acme
        self._state_dir = settings.proxy.state_dir
        if settings.acme.enabled:
            forbid_core_dumps()
            with contextlib.suppress(AcmeError):  # `run` tries again, and reports it
                await self._load(settings.acme)

    def want(self, settings: Settings, services: Sequence[ServiceSettings], removed: Iterable[str] = ()) -> None:
        """Follow these proven settings, and take the names of their services, except those of the `removed` ones."""
        removed = frozenset(removed)
        is_known = self._wanted is not None and settings is self._wanted[0] and services is self._wanted[1]
        if is_known and removed == self._removed:
            return
        if self._settings.enabled and settings.acme != self._settings:
            self.retry()
        self._settings = settings.acme
        self._state_dir = settings.proxy.state_dir
        self._wanted = (settings, services)
        self._removed = removed
        self._take_names()

    def _take_names(self) -> None:
        self._services_of = {}
        if self._wanted and self._settings.enabled:
            settings, services = self._wanted
            present = (each for each in services if each.name not in self._removed)
            self._services_of = names_of(settings, present, self._issued)
        now = self._now()
        self._names = {name: self._names.get(name, now) for name in self._services_of}
        self._woken.set()

    def retry(self) -> None:
        """End our own delays: the operator may have removed the cause."""
        self._must_retry = True
        self._checks.hurry(self._names)
        self._woken.set()

    def schedule(self) -> Schedule | None:
        """Return the present state; None while ACME is off."""
        return self._schedule(self._settings) if self._settings.enabled else None

    def _schedule(self, settings: AcmeSettings) -> Schedule:
        balancers = self._known_balancers
        return Schedule(
            settings=settings,
            now=self._now(),
            names=self._names,
            issued=self._issued,
            ledger=self._ledger,
            files=self._keeper.files,
            served=self._keeper.automatic,
            not_redirected=self._keeper.not_redirected,
            services=self._services_of,
            checks=self._checks.results,
            peers=self._peers.results,
            balancers=1 + len(balancers.others) if balancers else 1,
            stagger_s=stagger_s(balancers) if balancers else 0.0,
            thumbprint=self._thumbprint,
            error=self._error,
            answers_challenges=bool(self._thumbprint) and self._keeper.thumbprint == self._thumbprint,
            clock_offset_s=self._clock_offset_s(),
        )

    # --- the surveys -----------------------------------------------------------------------------------------------

    async def run_checks(self) -> None:
        await self._checks.run(self._check)

    async def follow_peers(self, ask: Ask) -> None:
        await self._peers.run(lambda names: ask_peers(ask, self._balancers(), names))

    async def answer_peer(self, payload: bytes) -> bytes:
        schedule = self._schedule(self._settings)
        return response_of(self._holding(name, schedule) for name in names_in(payload))

    def _holding(self, name: str, schedule: Schedule) -> Holding:
        if schedule.has_certificate(name):
            return Holding.HAS
        is_starting = self._wanted is None
        return Holding.LACKS if is_starting or schedule.name_for(name) else Holding.NOT_WANTED

    async def _check(self, names: list[str]) -> Mapping[str, str]:
        from rosterd.certificates.acme.own_check import check  # noqa: PLC0415  its libraries cost memory

        problems = await asyncio.gather(*(check(name, self._thumbprint, self._settings.resolvers) for name in names))
        found = dict(zip(names, problems, strict=True))
        for name, problem in found.items():
            # A name may have got its certificate during the check.
            if problem and self._checks.follows(name) and not self._checks.results.get(name):
                log.info("acme.check_failed", name=name, error=problem)
        return found

    async def _survey(self, schedule: Schedule) -> None:
        needed = await asyncio.to_thread(schedule.needed_names)
        over_http = [name for name in needed if not schedule.by_dns(name)]
        self._checks.follow(over_http if schedule.answers_challenges else ())
        new = [name for name in needed if not schedule.is_renewal(name)]
        self._peers.follow([*self._recent_names(), *new])

    # --- the task --------------------------------------------------------------------------------------------------

    async def run(self) -> None:
        while True:
            self._woken.clear()
            idle_s = None
            if self._settings.enabled:
                idle_s = await self._work(self._settings)
            else:
                self._checks.follow(())
                self._peers.follow(())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(idle_s):
                    await self._woken.wait()

    async def _work(self, settings: AcmeSettings) -> float:
        """Take the next step if it is due, and return the seconds until there may be another."""
        try:
            self._known_balancers = self._balancers()
            store, key = await self._load(settings)
            self._offer()
            await self._open_ledger(store, settings)
            await self._tidy(store)
            await self._survey(self._schedule(settings))
            schedule = replace(self._schedule(settings), error="")
            # With thousands of names these take a while, and the control loop must not wait.
            self._log_held(await asyncio.to_thread(schedule.held_names))
            job = await asyncio.to_thread(schedule.next_job)
            if job is not None and job.due_at <= schedule.now:
                await self._take(job, schedule, store, key)
            elif record := schedule.leftover():
                await self._remove(record, settings, store)
                self._woken.set()
        except AcmeError as error:
            if str(error) != self._error:
                log.error("acme.suspended", error=str(error), effect="nothing is ordered or renewed")
            self._error = str(error)
            await asyncio.sleep(LOOK_EVERY_S)
            return 0.0
        self._error = ""
        return LOOK_EVERY_S if job is None else min(LOOK_EVERY_S, job.due_at - schedule.now)

    async def _take(self, job: Job, schedule: Schedule, store: Store, key: AccountKey) -> None:
        name = job.name
        try:
            if self._client is None:
                self._client = await self._ask(partial(_connect, schedule.settings, key))
            client = self._client
            if job.step is OrderStep.GET_ADVICE:
                issued = self._issued[name]
                advice = await self._ask(partial(client.advice, issued.certificate))
                self._issued = {**self._issued, name: replace(issued, advice=advice.after(issued.advice))}
                self._ledger = self._ledger.ca_responded()
            elif job.step is OrderStep.CONTINUE:
                result = await self._ask(
                    partial(client.advance, name, self._ledger.orders[name], by_dns=schedule.by_dns(name))
                )
                if isinstance(result, Order) and (record := outcomes.record_for(schedule, name, result)):
                    result = await self._publish(record, result, schedule, store)
                self._note_result(name, result, self._updated(schedule))
            else:
                await self._save(store, outcomes.charged(schedule, name))
                replaced = self._issued[name].certificate if job.step is OrderStep.RENEW else None
                order = await self._ask(partial(client.place, name, replaced))
                self._ledger = outcomes.placed(self._updated(schedule), name, order)
            self._note_ca_time(client)
        except Failure as failure:
            self._note_failure(name, failure, self._updated(schedule))
        await self._save(store, self._ledger)

    def _updated(self, schedule: Schedule) -> Schedule:
        """Return the schedule by which a step was chosen, at the end of that step."""
        return replace(schedule, now=self._now(), ledger=self._ledger)

    def _note_result(self, name: str, result: Order | Certificate | None, schedule: Schedule) -> None:
        if result is None:
            log.info("acme.order_collided", name=name, effect="another balancer got the order; it is placed again")
            self._ledger = outcomes.collided(schedule, name)
            return
        if isinstance(result, Order):
            self._ledger = self._ledger.with_order(name, result)
            return
        self._ledger = outcomes.issued(schedule, name)
        self._unsaved.add(name)
        self._issued = {**self._issued, name: Issued(result, schedule.settings.directory, schedule.now)}
        if name.startswith(WILDCARD):
            self._take_names()
        self._peers.hurry((name,))
        self._offer()
        expires_at = utc_time(result.expires_at)
        log.info("acme.certificate_issued", name=name, renewed=schedule.is_renewal(name), expires_at=expires_at)

    def _note_failure(self, name: str, failure: Failure, schedule: Schedule) -> None:
        self._ledger = outcomes.failed(schedule, name, failure)
        if failure.scope is not Scope.NAME:
            self._client = None
        if failure.scope is Scope.CA:
            directory = schedule.settings.directory
            next_at = utc_time(self._ledger.ca.until)
            log.warning("acme.ca_failed", directory=directory, error=str(failure), next_attempt=next_at)
        else:
            next_at = utc_time(self._updated(schedule).status_of(name).next_at or schedule.now)
            log.warning("acme.order_failed", name=name, error=str(failure), next_attempt=next_at)

    def _log_held(self, held: frozenset[tuple[str, str]]) -> None:
        for name, reason in sorted(held - self._logged):
            log.info("acme.name_not_ordered", name=name, reason=reason)
        self._logged = held

    def _note_ca_time(self, client: Client) -> None:
        was_wrong = bool(self._clock_offset_s())
        self._ca_boot_time = client.boot_time
        if self._clock_offset_s() and not was_wrong:
            log.warning("acme.clock_differs", offset_s=round(self._clock_offset_s()))

    def _clock_offset_s(self) -> float:
        if self._ca_boot_time is None:
            return 0.0
        offset_s = self._now() - time.clock_gettime(time.CLOCK_BOOTTIME) - self._ca_boot_time
        return offset_s if abs(offset_s) > MAX_CLOCK_OFFSET_S else 0.0

    # --- the records of DNS challenges -----------------------------------------------------------------------------

    async def _publish(self, record: Record, order: Order, schedule: Schedule, store: Store) -> Order:
        """Add the record, unless that is done, and look for it. Raises `Failure`."""
        from rosterd.certificates.acme.dns_wait import servers_with  # noqa: PLC0415  its libraries cost memory

        if order.added_at is None:
            await self._save(store, self._ledger.with_record(record))
            await self._ask(partial(dns_hook.change_record, schedule.settings, "add", record))
            order = replace(order, added_at=self._now())
        servers = await servers_with(record, schedule.settings.resolvers)
        order = outcomes.after_lookup(self._updated(schedule), order, record, servers)
        if outcomes.seems_lost(self._updated(schedule), order, servers):
            await self._add_again(record, schedule.settings)
            order = replace(order, repeats=order.repeats + 1)
        return order

    async def _add_again(self, record: Record, settings: AcmeSettings) -> None:
        """A failure does not end the order: the provider has accepted the record before, and may only be slow."""
        effect = "it was added again"
        try:
            await self._ask(partial(dns_hook.change_record, settings, "add", record))
        except Failure as failure:
            effect = f"the wait goes on, although the hook has failed: {failure}"
        log.info("acme.record_missed", name=record.name, value=record.value, effect=effect)

    async def _remove(self, record: Record, settings: AcmeSettings, store: Store) -> None:
        """Remove a record. A failure is retried for a week, unless the zone is no longer ours to change."""
        ledger = self._ledger.without_record(record)
        error = ""
        if record.zone not in settings.dns_zones:
            error = f"{record.zone} is no longer in acme.dns_zones"
        else:
            try:
                await self._ask(partial(dns_hook.change_record, settings, "remove", record))
            except Failure as failure:
                error = str(failure)
                if self._now() < record.created_at + WEEK_S:
                    ledger = ledger.with_record(replace(record, remove_at=self._now() + HOUR_S))
        if error:
            effect = "it is retried in an hour" if record.value in ledger.records else "remove it yourself"
            log.warning("acme.record_left", name=record.name, value=record.value, error=error, effect=effect)
        await self._save(store, ledger)

    # --- the keeper ------------------------------------------------------------------------------------------------

    def _offer(self) -> None:
        certificates = {name: each.certificate for name, each in self._issued.items() if not self._is_replaced(name)}
        offered = Automatic(
            certificates, self._thumbprint, frozenset(filter(self._peer_may_lack, self._recent_names()))
        )
        if offered != self._offered:
            self._offered = offered
            self._keeper.offer(offered)

    def _is_replaced(self, name: str) -> bool:
        """HAProxy prefers an exact name to a wildcard, and would serve it after it has expired."""
        if name in self._names or wildcard_of(name) == name or wildcard_of(name) not in self._issued:
            return False
        return self._now() < self._issued[wildcard_of(name)].certificate.expires_at

    def _recent_names(self) -> list[str]:
        """Return the names whose redirect may have to wait. The keeper never withdraws one that has begun."""
        now = self._now()
        recent = (name for name, each in self._issued.items() if now - REDIRECT_WITHIN_S < each.obtained_at <= now)
        return [name for name in recent if name in self._keeper.not_redirected or name not in self._keeper.automatic]

    def _peer_may_lack(self, name: str) -> bool:
        if name in self._peers.results:
            return self._peers.results[name].lacking > 0
        return self._known_balancers is None or bool(self._known_balancers.others)

    # --- the store -------------------------------------------------------------------------------------------------

    async def _load(self, settings: AcmeSettings) -> tuple[Store, AccountKey]:
        """Read the certificates once, and the account key whenever it changes."""
        async with self._one_at_a_time:
            if self._store is None:
                store = await self._on_disk(partial(_open_store, self._state_dir))
                self._issued = await self._on_disk(store.certificates)
                self._take_names()
                self._offer()
                self._store = store
            stamp = await self._on_disk(partial(stamp_of, settings.account_key_file or self._store.key_file))
            if self._key is None or not stamp or stamp != self._key_stamp:
                self._key = await self._on_disk(partial(self._store.account_key, settings.account_key_file))
                self._key_stamp = stamp
            if (thumbprint := self._key.thumbprint) != self._thumbprint:
                self._thumbprint = thumbprint
                self._offer()
                log.info("acme.account_loaded", directory=settings.directory, thumbprint=thumbprint)
            return self._store, self._key

    async def _open_ledger(self, store: Store, settings: AcmeSettings) -> None:
        """Go on with the CA and the account of these settings."""
        if self._saved is None:
            self._ledger = self._saved = await self._on_disk(store.ledger)
        if self._ledger.directory != settings.directory:
            await self._save(store, self._ledger)
            ledger = await self._on_disk(partial(store.switch_to, settings.directory, self._now()))
            self._issued = await self._on_disk(store.certificates)
            self._ledger = self._saved = ledger
            self._client = self._ca_boot_time = None
            self._take_names()
            self._offer()
        ledger = self._ledger.of_account(_digest(settings, self._thumbprint))
        if ledger is not self._ledger:
            self._ledger = ledger
            self._client = None

    async def _tidy(self, store: Store) -> None:
        now = self._now()
        if self._must_retry:
            self._must_retry = False
            self._ledger = self._ledger.without_delays()
        await self._save(store, self._ledger.pruned(self._names, now))
        # A name that returns finds its certificate. Declared names are not known yet at a start, hence the day.
        expired = [name for name, each in self._issued.items() if each.certificate.expires_at < now - DAY_S]
        for name in set(expired) - self._names.keys():
            await self._on_disk(partial(store.remove_certificate, name))
            self._issued = without(self._issued, name)
            self._offer()

    async def _save(self, store: Store, ledger: OrderLedger) -> None:
        """Certificates come first: until they are stored, the stored ledger has their orders."""
        for name in sorted(self._unsaved):
            await self._on_disk(partial(store.save_certificate, name, self._issued[name]))
            self._unsaved.remove(name)
        if ledger != self._saved:
            await self._on_disk(partial(store.save_ledger, ledger))
        self._ledger = self._saved = ledger

    async def _on_disk[T](self, act: Callable[[], T]) -> T:
        try:
            return await self._disk.run(act)
        except FilesHang as error:
            raise AcmeError(f"the ACME files in {self._state_dir}: {error}") from None

    async def _ask[T](self, request: Callable[[], T]) -> T:
        """The reader's thread, unlike asyncio's, does not keep the daemon from exiting while the CA hangs."""
        try:
            return await self._network.run(request)
        except FilesHang:
            self._network = FileReader(STEP_WITHIN_S)
            raise Failure(f"the CA has not finished a response within {STEP_WITHIN_S:g} s", Scope.CA) from None


def _open_store(state_dir: Path) -> Store:
    from rosterd.certificates.acme.store import Store  # noqa: PLC0415  its libraries cost memory

    return Store(state_dir)


def _connect(settings: AcmeSettings, key: AccountKey) -> Client:
    from rosterd.certificates.acme.client import Client  # noqa: PLC0415  its libraries cost memory

    return Client(settings, key)


def _digest(settings: AcmeSettings, thumbprint: str) -> str:
    secret = settings.eab_hmac_key.get_secret_value() if settings.eab_hmac_key else ""
    parts = thumbprint, settings.email, settings.ca_file, settings.eab_key_id, secret
    return sha256("\n".join(map(str, parts)).encode()).hexdigest()
