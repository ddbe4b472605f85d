"""Owns the list of services that `rosterd maint --service` has closed: keeps it on disk, and in step with peers."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable
from typing import Any, Final

import structlog

from rosterd.config.rollout import EditRollout
from rosterd.errors import ProxyError, SerfError
from rosterd.escaping import shown_name
from rosterd.members.table import BALANCER_ROLE
from rosterd.model import Snapshot
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.wakeup import Wakeup
from rosterd.serf.queries import maintenance_query as query
from rosterd.serf.queries.balancer_query import InvalidPayload
from rosterd.serf.queries.maintenance_query import QUERY, Message, Switches, message_in, payload_of
from rosterd.serf.rpc import ask_balancers
from rosterd.services.route_map import MAINTENANCE
from rosterd.settings import Settings
from rosterd.system.event_loop import next_time
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

FILE: Final = "maintenance.json"

LOOK_EVERY_S: Final = 1.0
ANSWER_WITHIN_S: Final = 2.0
HAPROXY_WITHIN_S: Final = 0.5

ATTEMPTS: Final = 3
"""Gossip can lose a query."""


class Maintenance:
    """Calls `close_services` with the whole list, at the start and after each change."""

    def __init__(
        self,
        *,
        settings: Settings,
        agent: AgentState,
        rollout: EditRollout,
        close_services: Callable[[frozenset[str]], object],
        wakeup: Wakeup,
        writers: StateWriters,
    ) -> None:
        self._serf = settings.serf
        self._agent = agent
        self._rollout = rollout
        self._close_services = close_services
        self._wakeup = wakeup
        self._haproxy = HAProxySocket(settings.proxy.runtime_socket, HAPROXY_WITHIN_S)
        self._file = StoredJson(settings.proxy.state_dir / FILE, _switches_in)
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)
        self._switches = self._writer.load(self._file.read, Switches())
        close_services(self._switches.services)

    async def answer(self, payload: bytes) -> bytes:
        """Respond to the query. Raises InvalidPayload."""
        asked = message_in(payload)
        await self._merge(asked.switches)
        state = await self._state_of(asked.service) if asked.service else ""
        return payload_of(Message(self._switches, state=state))

    async def run(self) -> None:
        """Exchange the list with the other balancers at the start, and whenever one appears."""
        clock = asyncio.get_running_loop().time
        seen_records = None
        known = frozenset[str]()
        while True:
            snapshot = self._agent.snapshot
            if snapshot is not None and snapshot.records is not seen_records:
                seen_records = snapshot.records
                balancers = _other_balancers(snapshot)
                await self._exchange(balancers - known)
                known = balancers
            await asyncio.sleep(next_time(clock(), LOOK_EVERY_S) - clock())

    async def _exchange(self, names: frozenset[str]) -> None:
        """Send the list to these balancers, and merge theirs. Those that do not respond are asked again."""
        address = self._serf.host_port
        key = self._serf.plain_auth_key
        for _ in range(ATTEMPTS):
            if not names:
                return
            with contextlib.suppress(SerfError):  # the subscription reports it
                payload = payload_of(Message(self._switches))
                responses = await ask_balancers(address, key, QUERY, payload, names, ANSWER_WITHIN_S)
                names = names.difference(responses)
                for response in responses.values():
                    with contextlib.suppress(InvalidPayload):
                        await self._merge(message_in(response).switches)

    async def _merge(self, other: Switches) -> None:
        """Merge the list of a peer or a command into this one, and apply and store the result if it differs."""
        before = self._switches
        after = before.merged(other)
        if after == before or not after.fits:
            return
        self._switches = after
        for name in sorted(before.services ^ after.services):
            log.info("service.maintenance_switched", service=name, on=name in after.services)
        self._close_services(after.services)
        self._wakeup.wake("operator")
        await self._writer.save(after)

    async def _state_of(self, name: str) -> str:
        """Return a service's state by HAProxy's own map, so that a command succeeds only when clients see it."""
        revision = self._rollout.last_good_or_candidate
        if (service := revision.table.by_name.get(name)) is None:
            return query.UNKNOWN
        if revision.facts[name].mode != "http" or service.canary_of:
            return query.UNFIT
        try:
            found = await self._haproxy.ask(f"get map {revision.settings.proxy.hosts_file} {name}{MAINTENANCE}")
        except ProxyError:
            return query.UNREACHABLE
        if f'key="{name}{MAINTENANCE}"' not in found:  # a lookup by prefix also finds a host that begins the name
            return query.SERVING
        return query.BY_KEY if service.maintenance else query.CLOSED

    def _write(self, switches: Switches) -> None:
        self._file.write({"at": switches.version, "services": sorted(switches.services)})

    def _log_file_error(self, error: Exception) -> None:
        effect = "after a restart, services are in maintenance only if another balancer says so"
        log.warning("maintenance.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


def _switches_in(stored: Any) -> Switches:  # noqa: ANN401  any JSON value
    """Validate the stored list as that of a query."""
    payload = json.dumps({**stored, "service": "", "state": ""}).encode()
    try:
        return message_in(payload).switches
    except InvalidPayload as error:
        raise ValueError(str(error)) from None


def _other_balancers(snapshot: Snapshot) -> frozenset[str]:
    role = BALANCER_ROLE.encode()
    found = (each for each in snapshot.records if each.tags.get(b"role") == role and each.status == b"alive")
    return frozenset(shown_name(each.name) for each in found if each.name != snapshot.agent)
