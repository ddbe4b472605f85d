"""Gives each revision its table of services, and owns the claims of the declared ones.

Declarations and the rollback of a canary are no edits: nothing is tried for them, and they go on while an edit is
rejected. A candidate sees the same claims under its own settings, but only the last good revision changes them.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal

import structlog

from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.config.templates.template import Template
from rosterd.members.hosts import DELETED
from rosterd.members.table import EMPTY, Table
from rosterd.model import AdminState, Member, Server, ServerKey
from rosterd.policy import ServersByBackend
from rosterd.policy.candidates import Ports
from rosterd.reconcile.checks.successor_checks import Successor
from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.reconcile.features import TrafficSteering
from rosterd.services.declared.claims import NOTHING, REMEMBER_S, Claims, Settlement, StoredClaim, settle
from rosterd.services.declared.closed_projects import without_closed_projects
from rosterd.services.declared.declarers import Declarers, Demand
from rosterd.services.declared.handovers import Handover, handed_over, possible_handovers, with_history
from rosterd.services.declared.parts import divide, parts_of, with_shared_maintenance
from rosterd.services.declared.permits import Permits
from rosterd.services.declared.removals import removed_services, without_futile_waits
from rosterd.services.keys import tag_keys, word_of
from rosterd.services.liveness import only_connecting
from rosterd.services.spec import ServiceSettings
from rosterd.services.table import ServiceError, ServiceTable, Source, withholding
from rosterd.services.unused_tags import TagCheck, UnusedTags, warnings_by_tag
from rosterd.settings.schema import effective_service
from rosterd.system.event_loop import LongSteps
from rosterd.system.state_writer import StateWriter, StateWriters

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class _Inputs:
    """What the services depend on, besides a revision and the claims."""

    members: Table
    served: ServersByBackend
    now: float
    unauthorized: frozenset[str] = frozenset()
    """The services whose default health check gets 401."""
    in_maintenance: frozenset[str] = frozenset()
    """The services that `rosterd maint --service` has closed."""


@dataclass(slots=True)
class _Settled:
    """The last settlement under one revision, and what it was made from."""

    revision: ConfigRevision
    permits: Permits | None
    """None without a block of `[[declared]]`."""
    tags: TagCheck
    declarers: Declarers
    settlement: Settlement = NOTHING
    claims: Claims | None = None
    demands: Mapping[str, Demand] | None = None
    expires_at: float | None = None
    """When the settlement has to be made again although its input is the same."""
    in_maintenance: frozenset[str] = frozenset()

    @classmethod
    def of(cls, revision: ConfigRevision, shared: Declarers) -> _Settled:
        """Return the state of a new revision.

        One that admits every member gets the `shared` declarers, so that an edit parses no tags again.
        """
        tags = TagCheck(has_blocks=bool(revision.settings.declared), rule_sets=revision.rulebook.sets)
        permits = permits_of(revision)
        if permits is not None and any(block.match for block in permits.blocks):
            return cls(revision, permits, tags, Declarers(permits))
        return cls(revision, permits, tags, shared)


def permits_of(revision: ConfigRevision) -> Permits | None:
    if not (settings := revision.settings).declared:
        return None
    return Permits(
        settings.declared,
        settings.services,
        settings.proxy.unrouted,
        revision.section_names,
        rulebook=revision.rulebook,
        ignored_tags=_ignored_tags(revision.template),
    )


def _ignored_tags(template: Template) -> frozenset[str]:
    """Return the tags that set a key which the template never mentions."""
    source = "".join((template.source, *(part.source for part in template.parts)))
    words = {tag: word_of(ServiceSettings, tag) for tag in tag_keys(ServiceSettings)}
    return frozenset(tag for tag, word in words.items() if word not in source)


def declared_once(revision: ConfigRevision, members: Table, served: ServersByBackend, claims: Claims) -> ConfigRevision:
    """Return the revision with the services that these members declare at the time 0, for a command."""
    settled = _Settled.of(revision, Declarers())
    sources = []
    if settled.permits is not None:
        declarers = settled.declarers
        declarers.follow(members, served, claims, parts_of(claims))
        divided = divide(claims, declarers.demands, settled.permits)
        settlement = settle(*divided, settled.permits, 0.0)
        sources.append(settlement.source(settled.permits, declarers))
        claims = settlement.claims
    table = ServiceTable.of(revision.settings.services, *sources)
    table = _without_unprotected(table, settled.tags, members, served)
    table = without_closed_projects(table, revision.settings.policy.open_projects, members, served)
    table = without_futile_waits(table, members, claims, 0.0)
    return revision if table == revision.table else revision.with_services(table)


def _without_unprotected(table: ServiceTable, tags: TagCheck, members: Table, served: ServersByBackend) -> ServiceTable:
    """Return the table with the members barred that ask for a protection which their service lacks."""
    tags.follow(members, table.services)
    errors = tags.errors(served, table.barred)
    return ServiceTable((*table.sources, Source(errors=errors))) if errors else table


class Catalog:
    def __init__(
        self,
        rollout: EditRollout,
        file: ClaimsFile,
        writers: StateWriters,
        steering: TrafficSteering,
        steps: LongSteps,
        clock: Callable[[], float],
    ) -> None:
        self._rollout = rollout
        self._file = file
        self._steering = steering
        self._steps = steps
        self._declarers = Declarers()
        self._settled: list[_Settled] = []
        """That of the last good revision, if there is one, and then that of the candidate."""
        self._logged_errors: frozenset[ServiceError] = frozenset()
        self.unused_tags: UnusedTags = {}
        now = clock()
        self._writer: StateWriter[Claims] = writers.add(
            file.path, lambda claims: file.write(claims, clock()), self._log_file_error
        )
        self.claims = self._writer.load(partial(file.read, now), {})
        # The remembered services must exist before the servers that HAProxy runs in them are adopted.
        rollout.rebind(self._revisions(_Inputs(EMPTY, {}, now)))

    async def update(
        self,
        members: Table,
        served: ServersByBackend,
        now: float,
        *,
        unauthorized: frozenset[str],
        in_maintenance: frozenset[str],
    ) -> bool:
        """Bring the services of each revision up to date; return whether those of the last good one have changed."""
        inputs = _Inputs(members, served, now, unauthorized, in_maintenance)
        before = self._rollout.last_good_or_candidate.table
        revisions = await self._steps.run(partial(self._revisions, inputs))
        self._rollout.rebind(revisions)
        applied = self._settled[0]
        self._commit(applied)
        self._log_new_errors(applied.revision.table)
        self._update_unused_tags(applied.tags.found, members)
        await self._writer.save(self.claims)  # before HAProxy gets their routes, which it also does after a failure
        return applied.revision.table is not before

    def forget(self, name: str) -> Literal["forgotten", "in use", "unknown"]:
        """Give up the routes of a service without members."""
        if (claim := self.claims.get(name)) is None:
            return "unknown"
        if claim.vacant_since is None:
            return "in use"
        self.claims = {role: each for role, each in self.claims.items() if role != name}
        log.info("service.forgotten", service=name, routes=list(map(str, claim.routes)))
        return "forgotten"

    def record_health(self, served: ServersByBackend, answering: Mapping[ServerKey, bool]) -> None:
        """Record in the claims which services have ever passed a health check, or have only failed it."""
        self.claims = with_history(self.claims, served, answering)

    def successors(self, members: Table) -> dict[Handover, Successor]:
        """Return the handovers that the last update allows, each with what has to pass a health check first."""
        settled = self._settled[0]
        if settled.permits is None or not settled.settlement.bids or settled.settlement.claims is not self.claims:
            return {}
        successors = {}
        deleted = removed_services(members, self.claims, DELETED)
        for handover in possible_handovers(settled.settlement, deleted, settled.in_maintenance):
            bid = handover.bid
            service = settled.permits.service(bid.offer.role, bid.request)
            if isinstance(service, ServiceSettings):
                subjects = (members.entries[name].subject for name in settled.declarers.members_with(bid.offer))
                servers = [_server_of(each, service) for each in subjects if isinstance(each, Member)]
                successors[handover] = Successor(effective_service(service, settled.revision.settings.proxy), servers)
        return successors

    def hand_over(self, handover: Handover) -> None:
        self.claims = handed_over(self.claims, handover.bid)
        log.info("service.succeeded", service=handover.bid.owner, by=handover.bid.service, reason=handover.reason)

    def _revisions(self, inputs: _Inputs) -> list[ConfigRevision]:
        """Return the last good revision and the candidate, each with its present services."""
        revisions = filter(None, (self._rollout.last_good, self._rollout.candidate))
        self._settled = [self._settled_for(each) for each in revisions]
        for declarers in {each.declarers for each in self._settled if each.permits}:
            declarers.follow(inputs.members, inputs.served, self.claims, parts_of(self.claims))
        for settled in self._settled:
            table = self._service_table(settled, inputs)
            if table != settled.revision.table:
                settled.revision = settled.revision.with_services(table)
        return [each.revision for each in self._settled]

    def _settled_for(self, revision: ConfigRevision) -> _Settled:
        """Return what is kept for a revision, or an empty settlement for a new one."""
        for settled in self._settled:
            if settled.revision == revision:
                return settled
        return _Settled.of(revision, self._declarers)

    def _service_table(self, settled: _Settled, inputs: _Inputs) -> ServiceTable:
        """Return the configured and the declared services of a revision, after each rule that changes them."""
        settings = settled.revision.settings
        members = inputs.members
        table = ServiceTable.of(settings.services, *self._declared(settled, inputs))
        table = _without_unprotected(table, settled.tags, members, inputs.served)
        table = without_closed_projects(table, settings.policy.open_projects, members, inputs.served)
        table = without_futile_waits(table, members, settled.settlement.claims, inputs.now)
        table = with_shared_maintenance(table, settled.settlement.claims, inputs.in_maintenance)
        if settings.proxy.check_after_401 == "connect":
            table = only_connecting(table, inputs.unauthorized)
        return withholding(table, self._steering.withheld_canaries(settings.services))

    def _declared(self, settled: _Settled, inputs: _Inputs) -> Iterator[Source]:
        """Yield the declared services as one source, if the revision permits any. Only a change settles them again."""
        permits = settled.permits
        if permits is None:
            return
        claims = self.claims
        demands = settled.declarers.demands
        has_expired = settled.expires_at is not None and inputs.now >= settled.expires_at
        has_same_input = settled.claims is claims and settled.demands is demands
        if has_expired or not has_same_input or settled.in_maintenance != inputs.in_maintenance:
            settled.in_maintenance = inputs.in_maintenance
            divided = divide(claims, demands, permits, inputs.in_maintenance)
            settled.settlement = settle(*divided, permits, inputs.now, settled.settlement)
            settled.claims = claims
            settled.demands = demands
            settled.expires_at = settled.settlement.expires_at
        yield settled.settlement.source(permits, settled.declarers)

    def _commit(self, settled: _Settled) -> None:
        """Make the claims of a settlement the present ones, unless `forget` has changed these since it was made."""
        if settled.claims is self.claims and settled.settlement.claims is not self.claims:
            _log_changes(self.claims, settled.settlement.claims)
            self.claims = settled.claims = settled.settlement.claims

    def _log_new_errors(self, table: ServiceTable) -> None:
        logged = self._logged_errors
        self._logged_errors = frozenset(replace(each, spared=frozenset()) for each in table.errors)
        for each in self._logged_errors - logged:
            members = list(each.members[:10])
            log.warning("declaration.refused", service=each.service, members=members, reason=each.text)

    def _update_unused_tags(self, found: UnusedTags, members: Table) -> None:
        if found is self.unused_tags:
            return
        new = {name: tags for name, tags in found.items() if tags != self.unused_tags.get(name)}
        self.unused_tags = found
        for each, names in warnings_by_tag(new, members).items():
            log.warning("tag.unused", tag=each.tag, members=list(names[:10]), reason=each.text)

    def _log_file_error(self, error: Exception) -> None:
        effect = "after a restart, a route that two roles declare goes to the first by name"
        log.warning("claims.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


def _server_of(member: Member, service: ServiceSettings) -> Server:
    port = Ports([service]).port_of(member, service)
    return Server(name=member.name, id=0, address=member.address, port=port, weight=1, state=AdminState.READY)


def _keys(claim: StoredClaim) -> dict[str, object]:
    """Return the keys that a claim sets for its service, as the log shows them."""
    lists = {"redirect_from": claim.redirects.names, "rules": claim.protection.rules, "allow": claim.protection.allow}
    return dict(claim.options) | {key: list(values) for key, values in lists.items() if values}


def _log_changes(old: Claims, new: Claims) -> None:
    for role in sorted(old.keys() | new.keys()):
        before = old.get(role)
        after = new.get(role)
        if after is None:
            log.info("service.forgotten", service=role, routes=list(map(str, old[role].routes)))
        elif before is None or (before.routes, _keys(before)) != (after.routes, _keys(after)):
            log.info("service.declared", service=role, routes=list(map(str, after.routes)), keys=_keys(after))
        elif before.vacant_since is None and after.vacant_since is not None:
            log.info("service.vacated", service=role, kept_for_s=REMEMBER_S)
