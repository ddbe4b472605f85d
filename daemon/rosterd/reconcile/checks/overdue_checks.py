"""Applies the rule of `weights.overdue`: sets the health of servers, and makes the daemon's second checks."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from rosterd.config.revision import ConfigRevision
from rosterd.config.service_facts import as_checked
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
    """Follows HAProxy's running checks from poll to poll. `changed` asks for a poll."""

    socket: HAProxySocket
    membership: Membership
    own_check: OwnCheck
    changed: Callable[[], object]
    next_poll_s: float | None = field(default=None, init=False)
    """In how many seconds HAProxy has to be polled; None while no check is running."""
    _found: dict[str, Overdue] = field(default_factory=dict, init=False)
    _lost: set[ServerKey] = field(default_factory=set, init=False)
    _restarts_after: dict[ServerKey, float] = field(default_factory=dict, init=False)
    _second_checks: set[asyncio.Task[None]] = field(default_factory=set, init=False)

    @property
    def out(self) -> frozenset[ServerKey]:
        """The servers that are down because their check is overdue."""
        return frozenset((service, name) for service, each in self._found.items() for name in each.out)

    def pop_lost(self) -> frozenset[ServerKey]:
        """Return, once, the servers whose lost check keeps them down. Only adding a server again restarts its check."""
        lost, self._lost = frozenset(self._lost), set()
        return lost

    async def update_from(
        self, running: Running, revision: ConfigRevision, factors: Mapping[str, int], now: float
    ) -> bool:
        """Take a poll, and return whether the health of a server was changed. `factors` stretch check intervals."""
        self._restarts_after = {
            key: at for key, at in self._restarts_after.items() if now < at and not _is_up(running, key)
        }
        if running.checking is None or not (running.checking or self._found):
            return False
        found, lines, gaps = dict[str, Overdue](), list[str](), list[float]()
        for service in revision.services:
            name, facts = service.name, revision.facts[service.name]
            last, checking = self._found.get(name, _NOTHING), running.checking.get(name, ())
            if not (last or checking) or not (overdue_s := revision.overdue_s(service)):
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
            found[name] = overdue = overdue_after(last, poll)
            lines += _health_lines(name, overdue, servers)
            gaps += [poll.max_gap_s] if overdue.open else []
            for each in overdue.second_checks[: MAX_SECOND_CHECKS - len(self._second_checks)]:
                checked = as_checked(service, facts)
                task = asyncio.create_task(self._check(checked, servers[each], overdue.open[each].since, now))
                self._second_checks.add(task)
                task.add_done_callback(self._second_checks.discard)
        self._found = {name: each for name, each in found.items() if each}
        self.next_poll_s = POLL_SHARE * min(gaps) if gaps else None
        if lines:
            with suppress(ProxyError):  # the next poll reports it, and shows what is left to do
                await self.socket.ask_batch(lines)
        return bool(lines)

    def close(self) -> None:
        for task in self._second_checks:
            task.cancel()

    async def _check(self, service: ServiceSettings, seen: RunningServer, since: float, now: float) -> None:
        """Check a server until the next second check is due."""
        if seen.address is None:
            return
        server = Server(seen.name, seen.id, seen.address, seen.port, seen.weight, seen.state)
        with suppress(TimeoutError):
            async with asyncio.timeout(now - since):
                if await self.own_check(server, service):
                    self._note_lost(service, seen.name, since, now)

    def _note_lost(self, service: ServiceSettings, name: str, since: float, now: float) -> None:
        key, last = (service.name, name), self._found.get(service.name, _NOTHING)
        if (overdue := last.with_lost(name, since)) is last:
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
    server = running.backends.get(key[0], {}).get(key[1])
    return server is not None and server.up


def _health_lines(service: str, overdue: Overdue, servers: Mapping[str, RunningServer]) -> Iterator[str]:
    yield from (health_line(service, name, "down") for name in sorted(overdue.out) if servers[name].up)
    yield from (health_line(service, name, "up") for name in sorted(overdue.back))
