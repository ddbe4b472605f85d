"""Answers the Serf queries that ask what this balancer runs, or that make it forget something."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from rosterd.api.balancers import own_rules, own_state
from rosterd.config.rollout import EditRollout
from rosterd.reconcile.commands import Commands
from rosterd.reconcile.wakeup import Wakeup
from rosterd.report import Report
from rosterd.serf.missing_search import MissingSearch
from rosterd.serf.queries import balancer_query, forget_query, host_query, name_query, rules_query, server_use_query


@dataclass(frozen=True, kw_only=True)
class StateAnswers:
    report: Callable[[], Report]
    rollout: EditRollout

    async def state(self, _payload: bytes) -> bytes:
        """Answer `rosterd balancers`."""
        report = self.report()  # not in the thread, since the loop changes what it reads
        # With thousands of servers the digests take a while, so a thread makes them.
        return await asyncio.to_thread(lambda: balancer_query.payload_of(own_state(report)))

    async def rules(self, payload: bytes) -> bytes:
        return rules_query.page_of(own_rules(self.report()), payload)

    async def services_of_host(self, payload: bytes) -> bytes:
        services = self.rollout.last_good_or_candidate.table.services
        hosts = {each.name: (*each.hosts, *each.redirect_from) for each in services}
        return host_query.response_of(hosts, payload)


@dataclass(frozen=True, kw_only=True)
class ForgetAnswers:
    commands: Commands
    missing: MissingSearch
    names: name_query.NameHolders
    wakeup: Wakeup

    async def forget(self, payload: bytes) -> bytes:
        """Answer `rosterd forget`, whose argument is a declared service, or else a machine."""
        name = payload.decode("ascii", "replace")
        response = self.commands.forget_service(name)
        if response == forget_query.UNKNOWN and await self._forget_machine(name):
            response = forget_query.FORGOTTEN
        self.wakeup.wake("operator")
        return response.encode()

    async def end_stored_states(self, payload: bytes) -> bytes:
        """Answer `rosterd ready --local`."""
        had_states = self.commands.end_stored_states(*server_use_query.asked_in(payload))
        return (forget_query.FORGOTTEN if had_states else forget_query.UNKNOWN).encode()

    async def _forget_machine(self, name: str) -> bool:
        had_servers = self.commands.forget_machine(name)
        had_exact_name = self.names.free(name)
        was_missing = await self.missing.give_up(name)
        return had_servers or had_exact_name or was_missing
