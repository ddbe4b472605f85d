"""Gets and renews the automatic certificates, beside the control loop.

The loop says which names are wanted, `schedule` picks the next step, and `client` takes it in a thread. Each result is
stored before the next step, so a restart resumes an order. Certificates and the account's thumbprint reach HAProxy
through the keeper.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

import structlog

from rosterd.certificates.acme.ledger import DAY_S, Failure, Ledger, Order, Scope
from rosterd.certificates.acme.schedule import Issued, Job, Schedule, Step, names_of, stagger_s
from rosterd.certificates.automatic import Automatic
from rosterd.certificates.changes import Certificate, utc_time
from rosterd.certificates.keeper import CertificateKeeper
from rosterd.errors import AcmeError
from rosterd.model import Balancers
from rosterd.settings import ServiceSettings, Settings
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

STORE_WITHIN_S: Final = 30.0
STEP_WITHIN_S: Final = 180.0

T = TypeVar("T")


class AcmeManager:
    """`balancers` returns this balancer and the others."""

    def __init__(self, keeper: CertificateKeeper, balancers: Callable[[], Balancers]) -> None:
        self._keeper, self._balancers, self._now = keeper, balancers, keeper.time_of_day
        self._woken = asyncio.Event()
        keeper.on_change = self._woken.set
        self._disk, self._network = FileReader(STORE_WITHIN_S), FileReader(STEP_WITHIN_S)
        self._one_at_a_time = asyncio.Lock()
        self._settings = AcmeSettings()
        self._state_dir = Path()
        self._services: Sequence[ServiceSettings] = ()
        self._names: Mapping[str, float] = {}
        self._stagger_s = 0.0
        self._store: Store | None = None
        """None until its certificates have been read."""
        self._issued: Mapping[str, Issued] = {}
        self._unsaved: set[str] = set()
        self._ledger = Ledger()
        self._saved: Ledger | None = None
        """The ledger as it is stored; None until it has been read."""
        self._key: AccountKey | None = None
        self._key_stamp: Stamp = ()
        self._thumbprint = ""
        self._client: Client | None = None
        self._error = ""
        self._must_retry = False
        self._logged: frozenset[tuple[str, str]] = frozenset()

    # --- for the control loop, which none of these makes wait for the CA -------------------------------------------

    async def prepare(self, settings: Settings) -> None:
        """Follow these settings. When this returns, the keeper has the stored certificates."""
        if settings.acme == self._settings:
            return
        self._settings, self._state_dir = settings.acme, settings.proxy.state_dir
        if settings.acme.enabled and self._store is None:
            forbid_core_dumps()
            with contextlib.suppress(AcmeError):  # `run` tries again, and reports it
                await self._load(settings.acme)
        self._woken.set()

    def want(self, services: Sequence[ServiceSettings]) -> None:
        """Take the names of the applied services."""
        if self._settings.enabled and services is not self._services:
            self._services, now = services, self._now()
            self._names = {name: self._names.get(name, now) for name in names_of(services)}
            self._woken.set()

    def retry(self) -> None:
        """End our own delays: the operator may have removed the cause."""
        self._must_retry = True
        self._woken.set()

    def schedule(self) -> Schedule | None:
        """Return the present state; None while ACME is off."""
        return self._schedule(self._settings) if self._settings.enabled else None

    def _schedule(self, settings: AcmeSettings) -> Schedule:
        return Schedule(
            settings=settings,
            now=self._now(),
            names=self._names,
            issued=self._issued,
            ledger=self._ledger,
            files=self._keeper.files,
            served=self._keeper.automatic,
            stagger_s=self._stagger_s,
            thumbprint=self._thumbprint,
            error=self._error,
            answers_challenges=bool(self._thumbprint) and self._keeper.thumbprint == self._thumbprint,
        )

    # --- the task --------------------------------------------------------------------------------------------------

    async def run(self) -> None:
        while True:
            self._woken.clear()
            idle_s = await self._work(self._settings) if self._settings.enabled else None
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(idle_s):
                    await self._woken.wait()

    async def _work(self, settings: AcmeSettings) -> float:
        """Take the next step if it is due, and return the seconds until there may be another."""
        try:
            store, key = await self._load(settings)
            await self._tidy(store)
            self._stagger_s = stagger_s(self._balancers())
            schedule = replace(self._schedule(settings), error="")
            # With thousands of names these take a while, and the control loop must not wait.
            self._log_held(await asyncio.to_thread(schedule.held_names))
            job = await asyncio.to_thread(schedule.next_job)
            if job is not None and job.due_at <= schedule.now:
                await self._take(job, schedule, store, key)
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
            if job.step is Step.GET_ADVICE:
                issued = self._issued[name]
                advice = await self._ask(partial(client.advice, issued.certificate))
                self._issued = {**self._issued, name: replace(issued, advice=advice.after(issued.advice))}
                self._ledger = self._ledger.ca_responded()
            elif job.step is Step.CONTINUE:
                result = await self._ask(partial(client.advance, name, self._ledger.orders[name]))
                self._note_result(name, result, schedule)
            else:
                await self._save(store, self._ledger.charged(self._now()))
                self._ledger = self._ledger.with_order(name, await self._ask(partial(client.place, name)))
        except Failure as failure:
            self._note_failure(name, failure, schedule)
        await self._save(store, self._ledger)

    def _note_result(self, name: str, result: Order | Certificate | None, schedule: Schedule) -> None:
        if result is None:
            log.info("acme.order_collided", name=name, effect="another balancer got the order; it is placed again")
            self._ledger = self._ledger.collided(name, self._now(), schedule.max_delay_s(name))
            return
        if isinstance(result, Order):
            self._ledger = self._ledger.with_order(name, result)
            return
        issued, is_renewal = Issued(result, schedule.settings.directory, self._now()), schedule.is_renewal(name)
        self._unsaved.add(name)
        self._issued = {**self._issued, name: issued}
        self._ledger = self._ledger.issued(name, self._now(), is_first=not is_renewal)
        self._offer()
        log.info("acme.certificate_issued", name=name, renewed=is_renewal, expires_at=utc_time(result.expires_at))

    def _note_failure(self, name: str, failure: Failure, schedule: Schedule) -> None:
        self._ledger = self._ledger.failed(name, failure, self._now(), schedule.max_delay_s(name))
        if failure.scope is not Scope.NAME:
            self._client = None
        next_at = utc_time(self._ledger.allowed_at(name) + self._stagger_s)
        if failure.scope is Scope.CA:
            log.warning(
                "acme.ca_failed", directory=schedule.settings.directory, error=str(failure), next_attempt=next_at
            )
        else:
            log.warning("acme.order_failed", name=name, error=str(failure), next_attempt=next_at)

    def _log_held(self, held: frozenset[tuple[str, str]]) -> None:
        for name, reason in sorted(held - self._logged):
            log.info("acme.name_not_ordered", name=name, reason=reason)
        self._logged = held

    # --- the store -------------------------------------------------------------------------------------------------

    async def _load(self, settings: AcmeSettings) -> tuple[Store, AccountKey]:
        """Read the store once, and the account key whenever it changes."""
        async with self._one_at_a_time:
            if self._store is None:
                store = await self._on_disk(partial(_open_store, self._state_dir))
                self._issued = await self._on_disk(store.certificates)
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
            if self._saved is None:  # last, since certificates and challenges do not depend on it
                self._ledger = self._saved = await self._on_disk(self._store.ledger)
            ledger = self._ledger.of_account(settings.directory, _digest(settings, thumbprint))
            if ledger is not self._ledger:
                self._ledger, self._client = ledger, None
            return self._store, self._key

    async def _tidy(self, store: Store) -> None:
        now = self._now()
        if self._must_retry:
            self._must_retry, self._ledger = False, self._ledger.without_delays()
        await self._save(store, self._ledger.pruned(self._names, now))
        # A name that returns finds its certificate. Declared names are not known yet at a start, hence the day.
        expired = [name for name, each in self._issued.items() if each.certificate.expires_at < now - DAY_S]
        for name in set(expired) - self._names.keys():
            await self._on_disk(partial(store.remove_certificate, name))
            self._issued = {other: each for other, each in self._issued.items() if other != name}
            self._offer()

    async def _save(self, store: Store, ledger: Ledger) -> None:
        """Certificates come first: until they are stored, the stored ledger has their orders."""
        for name in sorted(self._unsaved):
            await self._on_disk(partial(store.save_certificate, name, self._issued[name]))
            self._unsaved.remove(name)
        if ledger != self._saved:
            await self._on_disk(partial(store.save_ledger, ledger))
        self._ledger = self._saved = ledger

    def _offer(self) -> None:
        self._keeper.offer(Automatic({name: each.certificate for name, each in self._issued.items()}, self._thumbprint))

    async def _on_disk(self, act: Callable[[], T]) -> T:
        try:
            return await self._disk.run(act)
        except FilesHang as error:
            raise AcmeError(f"the ACME files in {self._state_dir}: {error}") from None

    async def _ask(self, request: Callable[[], T]) -> T:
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
