"""Answers the queries of `drain`, `ready` and `tag --verify`: how HAProxy uses a member, and closing its sessions."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

import structlog

from rosterd.api.further_lines import FurtherLines, open_lines, with_further, without_further
from rosterd.api.node_services import services_of
from rosterd.api.node_use import ServersOf, server_names, use_of, wanted_servers, with_outgoing
from rosterd.config.rollout import EditRollout
from rosterd.errors import ProxyError
from rosterd.paths import UNIT_DROP_IN
from rosterd.proxy.outgoing_use import OutgoingUse, master_of, read_outgoing
from rosterd.proxy.reload import Master
from rosterd.proxy.server_use import WorkerUse, close_sessions, read_workers
from rosterd.reconcile.state.decisions import Decisions
from rosterd.report import Report
from rosterd.serf.queries import node_services_query, server_use_query
from rosterd.steering.pending_check import why_pending_check_fails
from rosterd_node.member.membership import SETTINGS as AGENT_SETTINGS

log = structlog.get_logger(__name__)


@dataclass(frozen=True, kw_only=True)
class ServerUseAnswers:
    report: Callable[[], Report]
    rollout: EditRollout
    decisions: Decisions
    master: Master

    async def use(self, payload: bytes) -> bytes:
        return await self._answer(payload, closes=False)

    async def close(self, payload: bytes) -> bytes:
        """Close the sessions of the member's servers that are out of the traffic, and answer like `use`."""
        return await self._answer(payload, closes=True)

    async def services(self, payload: bytes) -> bytes:
        """Return how the member fares in each of its services."""
        name, after = server_use_query.asked_in(payload)
        if refusal := _refusal(self.report()):
            return refusal
        try:
            workers, _ = await self._workers(name, ())
        except ProxyError as error:
            return server_use_query.refusal_of(str(error))
        contents = self.decisions.contents
        found = services_of(self.report(), contents.options if contents else {}, without_further(workers), name)
        return node_services_query.page_of(found, max(after, default=""))

    async def _answer(self, payload: bytes, *, closes: bool) -> bytes:
        name, services = server_use_query.asked_in(payload)
        if refusal := _refusal(self.report()):
            return refusal
        try:
            if closes:
                await self._close_sessions(name, services)
            own_workers, outgoing = await self._workers(name, services)
        except ProxyError as error:
            return server_use_query.refusal_of(str(error))
        outgoing_workers = [worker for each in outgoing for worker in each.workers or ()]
        workers = [*own_workers, *outgoing_workers]
        report = self.report()
        settings = self.rollout.last_good_or_candidate.settings
        contents = self.decisions.contents
        options = contents.options if contents else {}
        use = use_of(report, options, without_further(workers), name, services)
        use = with_further(use, workers)
        use = with_outgoing(use, outgoing)
        if not use.unhealthy and (failure := await why_pending_check_fails(report, settings, name)):
            use = replace(use, unhealthy=failure, not_back=failure)
        return server_use_query.response_of(use)

    async def _workers(self, name: str, services: Sequence[str]) -> tuple[Sequence[WorkerUse], Sequence[OutgoingUse]]:
        """Return how this HAProxy's workers, and those of outgoing containers, use a member's servers and lines."""
        report = self.report()
        revision = self.rollout.last_good_or_candidate
        names = server_names(report, name)
        further = FurtherLines(report, names, revision.own_servers)
        static_names = frozenset(server for _, server in report.template_servers)
        servers = ServersOf(names, static_names)
        outgoing = await read_outgoing(revision.settings.proxy.config_file.parent, servers, services, further)
        return await read_workers(self.master, servers, services, further), outgoing

    async def _close_sessions(self, name: str, services: Sequence[str]) -> None:
        names = server_names(self.report(), name)
        workers, outgoing = await self._workers(name, services)
        with_masters = [(self.master, worker) for worker in workers]
        with_masters += [(master_of(each.outgoing), worker) for each in outgoing for worker in each.workers or ()]
        for master, worker in with_masters:
            in_traffic = wanted_servers(self.report(), names, services).union(open_lines(workers))
            busy = {(each.service, each.name): each.sessions for each in worker.servers if each.sessions}
            if servers := busy.keys() - in_traffic:
                await close_sessions(master, worker, servers)
                for service, server in sorted(servers):
                    sessions = busy[service, server]
                    log.warning("server.sessions_closed", service=service, server=server, sessions=sessions)


def _refusal(report: Report) -> bytes:
    """Return the response of a balancer that is not ready; empty if it is."""
    if not report.not_ready:
        return b""
    if not report.complete and _awaits_swap():
        return server_use_query.refusal_before_swap()
    return server_use_query.refusal_of("; ".join(report.not_ready))


def _awaits_swap() -> bool:
    """Return whether `rosterd init` has set up the agent, but has not given HAProxy's unit the daemon's file."""
    return os.access(AGENT_SETTINGS, os.F_OK) and not os.access(f"/{UNIT_DROP_IN}", os.F_OK)
