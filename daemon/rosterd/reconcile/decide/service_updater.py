"""Keeps the table of services up to date, and hands a route to its successor once that passes a check."""

from collections.abc import Callable, Collection
from functools import partial

from rosterd.config.rollout import EditRollout
from rosterd.model import Server
from rosterd.policy.rules import AddressRules
from rosterd.proxy.own_check import OwnCheck
from rosterd.reconcile.checks.successor_checks import SuccessorChecks
from rosterd.reconcile.checks.unauthorized_checks import UnauthorizedChecks
from rosterd.reconcile.decide.catalog import Catalog
from rosterd.reconcile.state.decisions import Decisions
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.services.declared.removals import removed_services


class ServiceUpdater:
    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        catalog: Catalog,
        haproxy: HAProxyState,
        membership: Membership,
        decisions: Decisions,
        rollout: EditRollout,
        unauthorized: UnauthorizedChecks,
        own_check: OwnCheck,
        wake: Callable[[], object],
    ) -> None:
        self._catalog = catalog
        self._haproxy = haproxy
        self._membership = membership
        self._decisions = decisions
        self._rollout = rollout
        self._unauthorized = unauthorized
        self._successors = SuccessorChecks(own_check, self._may_reach, wake)

    async def update(self, in_maintenance: frozenset[str], now: float) -> bool:
        """Update the services from the members, and return whether they have changed."""
        catalog = self._catalog
        members = self._membership.table
        served = self._decisions.served
        update = partial(
            catalog.update,
            members,
            served,
            now,
            unauthorized=self._unauthorized.services,
            in_maintenance=in_maintenance,
        )
        catalog.record_health(served, self._haproxy.answering)
        has_changed = await update()
        while handover := self._successors.first_passed(catalog.successors(members)):
            catalog.hand_over(handover)
            has_changed |= await update()
        return has_changed

    def removed(self) -> Collection[str]:
        """Return the declared services that were removed on purpose."""
        return removed_services(self._membership.table, self._catalog.claims)

    def close(self) -> None:
        self._successors.close()

    def _may_reach(self, server: Server) -> bool:
        """Return whether the rules for addresses allow a server, so that a member cannot aim our check elsewhere."""
        if (outcome := self._decisions.outcome) is None:
            return False
        limits = self._rollout.last_good_or_candidate.settings.policy
        return AddressRules.of("", outcome.view, limits, self._membership.table).check(server) is None
