"""Applies the rule of `weights.overdue`: sets the health of servers, and makes the daemon's second checks."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from rosterd.config.revision import ConfigRevision
from rosterd.config.templates.service_facts import as_checked
from rosterd.errors import ProxyError
from rosterd.model import Running, RunningServer, Server, ServerKey, Status
from rosterd.proxy.own_check import OwnCheck
from rosterd.proxy.runtime_api.actions import health_line
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.state.membership import Membership
from rosterd.services.servers import static_name
from rosterd.settings import ServiceSettings
from rosterd.weights.overdue import Overdue, Poll, overdue_after

MAX_SECOND_CHECKS: Final = 100
"""Second checks that run at the same time."""

POLL_SHARE: Final = 0.7
"""The next poll comes within this part of the gap up to which two polls see the same check."""

_NOTHING: Final = Overdue()


@dataclass(slots=True, kw_only=True, eq=False)
class OverdueChecks:
    """Tracks HAProxy's running checks from poll to poll. `changed` asks for a poll."""

    socket: HAProxySocket
    membership: Membership
    own_check: OwnCheck
    changed: Callable[[], object]
    next_poll_s: float | None = field(default=None, init=False)
    """In how many seconds HAProxy has to be polled; None while no check is running."""
    _found: dict[str, Overdue] = field(default_factory=dict, init=False)
    """The rule's last result for each service that has an open or overdue check."""
    _lost: set[ServerKey] = field(default_factory=set, init=False)
    _restarts_after: dict[ServerKey, float] = field(default_factory=dict, init=False)
    """For each server whose check was restarted, the time before which that is not done again."""
    _second_checks: set[asyncio.Task[None]] = field(default_factory=set, init=False)

    @property
    def out(self) -> frozenset[ServerKey]:
        """The servers that are down because their check is overdue."""
        return frozenset((service, name) for service, each in self._found.items() for name in each.out)

    def pop_lost(self) -> frozenset[ServerKey]:
        """Return, once, the servers whose lost check keeps them down. Only adding a server again restarts its check."""
        lost = frozenset(self._lost)
        self._lost = set()
        return lost

    async def update_from(
        self, running: Running, revision: ConfigRevision, factors: Mapping[str, int], now: float
    ) -> bool:
        """Apply the rule to a poll, and return whether a server's health was set. `factors` stretch check intervals."""
        self._restarts_after = {
            key: at for key, at in self._restarts_after.items() if now < at and not _is_up(running, key)
        }
        if running.checking is None or not (running.checking or self._found):
            return False
        found: dict[str, Overdue] = {}
        commands: list[str] = []
        gaps: list[float] = []
        for service in revision.services:
            name = service.name
            facts = revision.facts[name]
            last = self._found.get(name, _NOTHING)
            checking = running.checking.get(name, ())
            if not (last or checking):
                continue
            if not (overdue_s := revision.overdue_s(service)):
                continue
            servers = running.backends.get(name, {})
            poll = Poll(
                servers,
                checking,
                failed={each for each in (*checking, *last.out) if self._has_failed(each)},
                no_peers=revision.template_servers[name].keys() - map(static_name, service.static_servers),
                overdue_s=overdue_s,
                interval_s=facts.check.interval_s * factors.get(name, 1),
                now=now,
            )
            overdue = overdue_after(last, poll)
            found[name] = overdue
            commands += _health_commands(name, overdue, servers)
            if overdue.open:
                gaps.append(poll.max_gap_s)
            free_slots = MAX_SECOND_CHECKS - len(self._second_checks)
            for each in overdue.second_checks[:free_slots]:
                self._start_second_check(as_checked(service, facts), servers[each], overdue.open[each].since, now)
        self._found = {name: each for name, each in found.items() if each}
        self.next_poll_s = POLL_SHARE * min(gaps) if gaps else None
        if commands:
            with suppress(ProxyError):  # the next poll reports it, and shows what is left to do
                await self.socket.ask_batch(commands)
        return bool(commands)

    def close(self) -> None:
        for task in self._second_checks:
            task.cancel()

    def _start_second_check(self, service: ServiceSettings, seen: RunningServer, since: float, now: float) -> None:
        task = asyncio.create_task(self._check(service, seen, since, now))
        self._second_checks.add(task)
        task.add_done_callback(self._second_checks.discard)

    async def _check(self, service: ServiceSettings, seen: RunningServer, since: float, now: float) -> None:
        """Check a server whose check in HAProxy began at `since`. Give up when the next second check is due."""
        if seen.address is None:
            return
        server = Server(
            name=seen.name, id=seen.id, address=seen.address, port=seen.port, weight=seen.weight, state=seen.state
        )
        with suppress(TimeoutError):
            async with asyncio.timeout(now - since):
                if await self.own_check(server, service):
                    self._record_lost(service, seen.name, since, now)

    def _record_lost(self, service: ServiceSettings, name: str, since: float, now: float) -> None:
        """Record that a server has passed the daemon's check, while that of HAProxy still has no response."""
        key = service.name, name
        last = self._found.get(service.name, _NOTHING)
        overdue = last.with_lost(name, since)
        if overdue is last:
            return
        self._found[service.name] = overdue
        # A template's own check may just be slower than the daemon's, so the restarted one gets all of its time.
        if name not in last.out and key not in self._restarts_after:
            self._restarts_after[key] = now + (service.check.timeout_s or 0)
            self._lost.add(key)
        self.changed()

    def _has_failed(self, name: str) -> bool:
        entry = self.membership.table.entry_of(name)
        return entry is not None and entry.status is Status.FAILED


def _is_up(running: Running, key: ServerKey) -> bool:
    service, name = key
    server = running.backends.get(service, {}).get(name)
    return server is not None and server.up


def _health_commands(service: str, overdue: Overdue, servers: Mapping[str, RunningServer]) -> Iterator[str]:
    yield from (health_line(service, name, "down") for name in sorted(overdue.out) if servers[name].up)
    yield from (health_line(service, name, "up") for name in sorted(overdue.back))
