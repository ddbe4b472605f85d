"""The registrar's loop.

Docker's events only wake it; each pass compares the running containers with the agents, and the agents with Serf's
members. Rules for a container with a HEALTHCHECK:

- It gets its agent when it is first healthy, so no balancer of any release sends it a request before.
- From then on the tag `registrar.health` follows Docker. The tag `state` stays the operator's.

Agents outlive the volume with the gossip key. One that is cut off because it lacks the present key is replaced.
"""

from __future__ import annotations

import json
import math
import os
import secrets
import subprocess
import time
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rosterd_node.agent_settings import GOSSIP_PORT
from rosterd_node.json_log import log
from rosterd_node.member.membership import Member, parse_members
from rosterd_node.registrar import findings
from rosterd_node.registrar.containers import containers_in
from rosterd_node.registrar.engine import EVENT_FILTERS, Engine
from rosterd_node.registrar.findings import Finding
from rosterd_node.registrar.labels import LabelError, labels_of, tags_of, takes_exposed_port
from rosterd_node.registrar.sidecars.agents import HEALTH_QUERIES, MARK_LABEL
from rosterd_node.registrar.sidecars.members import by_mark, departed, has_outdated_health, states_of
from rosterd_node.serf_agent import others, resolve_host
from rosterd_node.shared import declaration, verdicts
from rosterd_node.shared.endpoints import join_endpoint
from rosterd_node.shared.tags import BALANCER, HEALTH, REGISTRAR, UNHEALTHY

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

    import docker

    from rosterd_node.registrar.containers import Container
    from rosterd_node.registrar.sidecars.agents import Agents

RETRY_S = 3.0
SERF_TIMEOUT_S = 15.0
ASK_AFTER_S = 10.0
"""By then a balancer has made the service of a new member."""
WORKERS = 8


@dataclass(frozen=True, slots=True)
class Place:
    """The registrar's container. `owner` stays when that is recreated, and differs on each host of a shared network."""

    id: str
    network: str
    address: str
    owner: str
    seeds: Sequence[str]


@dataclass(slots=True)
class _Run:
    """What is known of one container from its start to its end. Without `tags` it is not meant to be a member."""

    tags: Mapping[str, str]
    findings: Collection[Finding]
    states: Mapping[str, str] = field(default_factory=dict)  # a drain outlives a crash of its agent
    had_agent: bool = False
    has_left: bool = False
    agent_key: str = field(default="", repr=False)  # a gossip key that its agent is known to have had
    ask_at: float | None = None


class Registrar:
    """The loop, for the container that this process runs in."""

    def __init__(self, api: docker.APIClient, agents: Agents, place: Place) -> None:
        self._api = api
        self._agents = agents
        self._place = place
        self._rpc_auth = secrets.token_hex(16)
        self._engine = Engine(api, place.id)
        self._pool = ThreadPoolExecutor(WORKERS)
        self._asker = ThreadPoolExecutor(1)  # questions for the log alone hold up no agent
        self._not_before: dict[str, float] = {}
        self._runs: dict[str, _Run] = {}

    def run(self) -> int:
        """Reconcile until `stop`, or until the engine ends its events. The applications' agents go on running."""
        log("registrar.started", network=self._place.network)
        exit_code = self._engine.follow(self._api.events(decode=True, filters=EVENT_FILTERS), self._reconcile)
        self._asker.shutdown(wait=False, cancel_futures=True)
        self._pool.shutdown(cancel_futures=True)
        self._serf("leave")
        return exit_code

    def stop(self) -> None:
        self._engine.stop()

    # --- a pass -------------------------------------------------------------------------------------------------

    def _reconcile(self) -> None:
        listed = containers_in(self._api.containers(all=True), self._place.network, self._place.owner)
        running = {one.mark: one for one in listed if one.mark}
        self._runs = {mark: self._runs.get(mark) or self._new_run(one) for mark, one in running.items()}
        agents = self._reconcile_agents(listed, running)
        expected = [join_endpoint(running[mark].address, GOSSIP_PORT) for mark in agents]
        reply = self._serf("members", "-format=json")
        members = parse_members(reply) if reply else []
        if members:
            self._reconcile_members(members, running, expected)
            self._reconcile_keys(members, running, agents)
        self._engine.report(self._findings(listed, running, members))

    def _new_run(self, container: Container) -> _Run:
        if container.id == self._place.id:
            return _Run({"role": "registrar", "node": container.name, REGISTRAR: container.mark}, (), ask_at=math.inf)
        exposed = self._engine.exposed_ports(container.id) if takes_exposed_port(container) else ()
        found = list(findings.of_labels(container, exposed))
        try:
            return _Run(tags_of(container, exposed), found)
        except LabelError as error:
            return _Run({}, [*found, Finding("container.rejected", "error", container.name, str(error))])

    def _reconcile_agents(self, listed: Iterable[Container], running: Mapping[str, Container]) -> dict[str, str]:
        """Start and end agents, and return the ids of those that stay, by mark."""
        marked = ((one.labels.get(MARK_LABEL, ""), one) for one in listed)
        agents = {mark: one for mark, one in marked if mark.startswith(f"{self._place.owner}/")}
        for mark in agents.keys() - running.keys():
            self._act(f"remove {mark}", self._agents.remove, agents[mark].id)
        staying = {}
        for mark, container in running.items():
            run = self._runs[mark]
            has_agent = mark in agents and agents[mark].state == "running"
            is_stopping = self._engine.is_stopping(container.id)
            run.had_agent |= has_agent
            # An earlier release may have started an agent for a container that is ignored now.
            if has_agent and (is_stopping or not (run.tags or labels_of(container))):
                self._act(f"leave {mark}", self._leave, container, run, agents[mark].id)
            elif has_agent:
                staying[mark] = agents[mark].id
            elif run.tags and not is_stopping and (run.had_agent or container.is_fit):
                self._act(f"start {mark}", self._start, container, run)
        return staying

    def _reconcile_members(
        self, members: Collection[Member], running: Mapping[str, Container], expected: Sequence[str]
    ) -> None:
        """Announce the members that have ended, keep the others' health current, and join what the cluster lacks."""
        for name in departed(members, self._place.owner, running):
            self._act(f"force-leave {name}", self._serf, "force-leave", "--", name)
        now = time.monotonic()
        for mark, member in by_mark(members).items():
            if (run := self._runs.get(mark)) is None:
                continue
            run.states = states_of(member)
            health = running[mark].health
            if has_outdated_health(member, running[mark]):
                self._act(f"{health} {mark}", self._query, 1, f"-node={member.name}", HEALTH_QUERIES[health])
            if run.ask_at is None:
                run.ask_at = now + ASK_AFTER_S
            elif run.ask_at <= now:
                self._act(f"ask {mark}", self._ask_balancers, member, run, pool=self._asker)
        self._act("join", self._join, expected, {member.endpoint for member in members if member.is_alive})

    def _reconcile_keys(
        self, members: Collection[Member], running: Mapping[str, Container], agents: Mapping[str, str]
    ) -> None:
        """Check the keys of the agents that are cut off from the balancers."""
        own = next((mark for mark in agents if running[mark].id == self._place.id), None)
        if own is None:
            return
        if any(member.is_alive and member.is_balancer for member in members):
            cut_off = agents.keys() - by_mark(members).keys()
        else:  # the applications' agents may be in the cluster, with a newer key than the registrar's
            cut_off = {own}
        for mark in cut_off:
            self._act(f"check key {mark}", self._check_key, running[mark], self._runs[mark], agents[mark], agents[own])

    def _findings(
        self, listed: Collection[Container], running: Mapping[str, Container], members: Iterable[Member]
    ) -> Iterator[Finding]:
        registered = [one for mark, one in running.items() if self._runs[mark].tags]
        for run in self._runs.values():
            yield from run.findings
        for one in registered:
            yield from findings.of_health(one, is_member=self._runs[one.mark].had_agent)
        yield from findings.of_projects(registered)
        yield from findings.of_networks(listed, self._place.network)
        yield from findings.of_addresses(running.values(), members, self._place.network)

    # --- actions, which run beside the loop ---------------------------------------------------------------------

    def _act(self, key: str, action: Callable[..., object], *arguments: object, pool: Executor | None = None) -> None:
        """Run an action beside the loop, unless the same one runs or has just run."""
        now = time.monotonic()
        for old, at in list(self._not_before.items()):
            if at <= now:
                del self._not_before[old]
        if key in self._not_before:
            return

        def attempt() -> None:
            try:
                action(*arguments)
            except Exception as error:  # noqa: BLE001  the pool would hide it
                log("registrar.action_failed", "warning", action=key, reason=str(error))
            finally:
                self._not_before[key] = time.monotonic() + RETRY_S

        self._not_before[key] = math.inf
        (pool or self._pool).submit(attempt)

    def _start(self, container: Container, run: _Run) -> None:
        if run.had_agent and not run.has_left:
            remedy = f"if this repeats, check that the application leaves the ports {GOSSIP_PORT} and 7373 free"
            log("agent.lost", "warning", container=container.name, remedy=remedy)
        tags = {**run.tags, **run.states, **({HEALTH: UNHEALTHY} if container.health == UNHEALTHY else {})}
        seeds = [*self._place.seeds, self._place.address]
        join = others(seeds, frozenset({container.address}), GOSSIP_PORT, resolve_host)
        # The application shares the loopback interface with its agent, and must not be able to command it.
        rpc_auth = self._rpc_auth if container.id == self._place.id else secrets.token_hex(16)
        run.agent_key = self._agents.stored_key()
        self._agents.start(container, tags, join, rpc_auth)
        run.had_agent = True
        run.has_left = False
        log("agent.started", container=container.name, address=container.address, tags=tags)

    def _check_key(self, container: Container, run: _Run, agent: str, own_agent: str) -> None:
        """Remove an agent that lacks the cluster's key, so that the next pass starts one that has it."""
        key = self._agents.stored_key()
        if key == run.agent_key:
            return
        if key in self._agents.keys(agent):
            run.agent_key = key
            return
        if agent != own_agent and key not in self._agents.keys(own_agent):
            return  # the file is outdated, as it is during a rotation
        reason = "its agent has another gossip key than the cluster, as after `docker compose down -v`, and is replaced"
        log("container.key_outdated", "warning", container=container.name, reason=reason)
        cut_off = Member(container.name, container.address, "failed", self._agents.tags(agent))
        run.states = states_of(cut_off)
        run.has_left = True
        self._agents.remove(agent)
        self._engine.wake()

    def _leave(self, container: Container, run: _Run, agent: str) -> None:
        run.has_left = True
        self._agents.leave(agent)
        log("agent.stopped", container=container.name)

    def _join(self, expected: Sequence[str], alive: Collection[str]) -> None:
        seeds = others(self._place.seeds, frozenset({self._place.address}), GOSSIP_PORT, resolve_host)
        if missing := [endpoint for endpoint in (*expected, *seeds) if endpoint not in alive]:
            self._serf("join", "--", *missing)

    def _ask_balancers(self, member: Member, run: _Run) -> None:
        """Ask whether a balancer acts on a member's labels: once, or again later if none can tell."""
        declared = f"/{member.tags.get('role')}" if declaration.declares(member.tags) else ""
        responses = self._query(2, f"-tag=role={BALANCER}", verdicts.QUERY, member.name + declared)
        given = [verdicts.verdict_in(response) for response in responses]
        known = [verdict for verdict in given if not verdict.unknown]
        run.ask_at = math.inf if known else time.monotonic() + ASK_AFTER_S
        if known:
            run.findings = [*run.findings, *findings.of_verdicts(member, known)]

    def _query(self, timeout_s: int, *arguments: str) -> list[str]:
        """Send a query, and return the responses. `serf query` always takes its whole timeout."""
        reply = self._serf("query", "-format=json", "-no-ack", f"-timeout={timeout_s}s", *arguments)
        return list(json.loads(reply)["Responses"].values()) if reply else []

    def _serf(self, *arguments: str) -> str:
        """Run a command on the registrar's own agent; empty if it fails, as it does while that agent starts."""
        command = ["serf", *arguments]
        environ = {**os.environ, "SERF_RPC_AUTH": self._rpc_auth}
        try:
            return subprocess.run(  # noqa: S603  no shell
                command, env=environ, capture_output=True, text=True, timeout=SERF_TIMEOUT_S, check=True
            ).stdout
        except subprocess.SubprocessError:
            return ""
