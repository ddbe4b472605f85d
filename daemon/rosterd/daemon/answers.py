"""Answers the Serf queries that ask what this balancer runs, or that make it forget something."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from rosterd.api.balancers import own_rules, own_state
from rosterd.config.editing.applied import read_applied
from rosterd.config.rollout import EditRollout
from rosterd.model.member import Applied
from rosterd.reconcile.commands import Commands
from rosterd.reconcile.wakeup import Wakeup
from rosterd.report import Report
from rosterd.serf.missing_search import MissingSearch
from rosterd.serf.queries import balancer_query, forget_query, host_query, name_query, rules_query, server_use_query
from rosterd.system.file_reader import FileReader, FilesHang

READ_WITHIN_S = 1.0
"""The sender of a query waits for two seconds."""


@dataclass(frozen=True, kw_only=True)
class StateAnswers:
    report: Callable[[], Report]
    rollout: EditRollout
    settings_file: Path | None
    reader: FileReader = field(default_factory=partial(FileReader, READ_WITHIN_S))

    async def state(self, _payload: bytes) -> bytes:
        """Answer `rosterd balancers`."""
        applied = await self._applied()
        report = self.report()  # not in the thread, since the loop changes what it reads
        # With thousands of servers the digests take a while, so a thread makes them.
        return await asyncio.to_thread(lambda: balancer_query.payload_of(own_state(report, applied)))

    async def _applied(self) -> Applied | None:
        if self.settings_file is not None:
            with suppress(FilesHang):
                return await self.reader.run(partial(read_applied, self.settings_file.parent))
        return None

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
    end_entries: Callable[[str], Awaitable[bool]]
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
        was_balancer = self.commands.forget_balancer(name)
        was_missing = await self.missing.give_up(name)
        had_entries = await self.end_entries(name)
        return had_servers or had_exact_name or was_balancer or was_missing or had_entries
