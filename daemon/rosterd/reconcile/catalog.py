"""The services stage: gives each revision its table of services, and owns the claims of the declared ones.

Declarations are no edits: nothing is tried or rolled back for them, and they go on while an edit is rejected. A
candidate sees the same claims under its own settings, but only the last good revision changes them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Literal

import structlog

from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import Rollout
from rosterd.members.table import EMPTY, Table
from rosterd.policy import ServersByBackend
from rosterd.reconcile.claims_file import ClaimsFile
from rosterd.reconcile.watches.canary_watch import CanaryWatch
from rosterd.services.claims import NOTHING, REMEMBER_S, Claims, Settlement, settle
from rosterd.services.declarers import Declarers, Demand
from rosterd.services.permits import Permits
from rosterd.services.table import ServiceError, ServiceTable, Source
from rosterd.system.event_loop import LongSteps
from rosterd.weights.canary import withholding

log = structlog.get_logger(__name__)

SAVE_AGAIN_S = 10.0


@dataclass(slots=True)
class _Settled:
    """The last settlement under one revision, and what it was made from."""

    revision: ConfigRevision
    permits: Permits
    settlement: Settlement = NOTHING
    claims: Claims | None = None
    demands: Mapping[str, Demand] | None = None
    expires_at: float | None = None


def permits_of(revision: ConfigRevision) -> Permits:
    settings = revision.settings
    return Permits(settings.declared, settings.services, settings.proxy.unrouted, revision.section_names)


def declared_once(revision: ConfigRevision, members: Table, served: ServersByBackend, claims: Claims) -> ConfigRevision:
    """Return the revision with the services that these members declare at the time 0, for a command."""
    if not revision.settings.declared:
        return revision
    declarers, permits = Declarers(), permits_of(revision)
    declarers.follow(members, served, claims)
    source = settle(claims, declarers.demands, permits, 0.0).source(permits, declarers.members_with)
    return revision.with_services(ServiceTable.of(revision.settings.services, source))


class Catalog:
    def __init__(self, rollout: Rollout, file: ClaimsFile, canaries: CanaryWatch, steps: LongSteps, now: float) -> None:
        self._rollout, self._file, self._canaries, self._steps = rollout, file, canaries, steps
        self._declarers = Declarers()
        self._settled: list[_Settled] = []
        self._errors: frozenset[ServiceError] = frozenset()
        self._file_error, self._save_at = "", now
        self.claims: Claims = {}
        try:
            self.claims = self._file.read(now)
        except (OSError, ValueError) as error:
            self._note_file_error(error)
        self._saved = self.claims
        # The remembered services must exist before the servers that HAProxy runs in them are adopted.
        rollout.rebind(self._revisions(EMPTY, {}, now))

    async def update(self, members: Table, served: ServersByBackend, now: float) -> bool:
        """Bring the services of each revision up to date; return whether those of the last good one have changed."""
        before, rollout = self._rollout.last_good_or_candidate, self._rollout
        for each in (each for each in (rollout.last_good, rollout.candidate) if each and not each.settings.declared):
            if (table := self._table(each)) != each.table:
                rollout.rebind([each.with_services(table)])
        if not (before.settings.declared or self._rollout.newest.settings.declared):
            return False
        self._rollout.rebind(await self._steps.run(partial(self._revisions, members, served, now)))
        after = self._rollout.last_good_or_candidate
        if settled := next((each for each in self._settled if each.revision == after), None):
            self._commit(settled, after.table.errors)
            await self._save(now)
        return after.table is not before.table

    def forget(self, name: str) -> Literal["forgotten", "in use", "unknown"]:
        """Give up the routes of a service without members."""
        if (claim := self.claims.get(name)) is None:
            return "unknown"
        if claim.vacant_since is None:
            return "in use"
        self.claims = {role: each for role, each in self.claims.items() if role != name}
        log.info("service.forgotten", service=name, routes=list(map(str, claim.routes)))
        return "forgotten"

    def _revisions(self, members: Table, served: ServersByBackend, now: float) -> list[ConfigRevision]:
        self._declarers.follow(members, served, self.claims)
        known, rollout = self._settled, self._rollout
        revisions = (each for each in (rollout.last_good, rollout.candidate) if each and each.settings.declared)
        self._settled = [
            next((one for one in known if one.revision == each), None) or _Settled(each, permits_of(each))
            for each in revisions
        ]
        return [self._bound(each, now) for each in self._settled]

    def _bound(self, known: _Settled, now: float) -> ConfigRevision:
        claims, demands = self.claims, self._declarers.demands
        is_due = known.expires_at is not None and now >= known.expires_at
        if is_due or known.claims is not claims or known.demands is not demands:
            known.settlement = settle(claims, demands, known.permits, now, known.settlement)
            known.claims, known.demands, known.expires_at = claims, demands, known.settlement.expires_at
        source = known.settlement.source(known.permits, self._declarers.members_with)
        table = self._table(known.revision, source)
        if table != known.revision.table:
            known.revision = known.revision.with_services(table)
        return known.revision

    def _table(self, revision: ConfigRevision, *others: Source) -> ServiceTable:
        configured = revision.settings.services
        return withholding(ServiceTable.of(configured, *others), self._canaries.withheld(configured))

    def _commit(self, settled: _Settled, errors: Iterable[ServiceError]) -> None:
        if settled.claims is self.claims and settled.settlement.claims is not self.claims:  # not if one was forgotten
            _log_changes(self.claims, settled.settlement.claims)
            self.claims = settled.claims = settled.settlement.claims
        known, self._errors = self._errors, frozenset(errors)
        for each in self._errors - known:
            members = list(each.members[:10])
            log.warning("declaration.refused", service=each.service, members=members, reason=each.text)

    async def _save(self, now: float) -> None:
        """Write the claims before HAProxy gets their routes. If that fails, they are served all the same."""
        if self.claims is self._saved or now < self._save_at:
            return
        claims = self.claims
        try:
            if claims != self._saved:
                await asyncio.to_thread(self._file.write, claims, now)
        except (OSError, ValueError) as error:
            self._note_file_error(error)
            self._save_at = now + SAVE_AGAIN_S
        else:
            self._saved, self._file_error = claims, ""

    def _note_file_error(self, error: Exception) -> None:
        if str(error) != self._file_error:
            effect = "after a restart, a route that two roles declare goes to the first by name"
            log.warning("claims.backup_failed", error=f"{self._file.path}: {error}", effect=effect)
        self._file_error = str(error)


def _log_changes(old: Claims, new: Claims) -> None:
    for role in sorted(old.keys() | new.keys()):
        before, after = old.get(role), new.get(role)
        if after is None:
            log.info("service.forgotten", service=role, routes=list(map(str, old[role].routes)))
        elif before is None or (before.routes, before.options) != (after.routes, after.options):
            log.info("service.declared", service=role, routes=list(map(str, after.routes)), keys=dict(after.options))
        elif before.vacant_since is None and after.vacant_since is not None:
            log.info("service.vacated", service=role, kept_for_s=REMEMBER_S)
