"""The registrar's loop.

Docker's events only wake it; each pass compares the running containers with the agents, and the agents with Serf's
members. Rules for a container with a HEALTHCHECK:

- It gets its agent when it is first healthy, so no balancer of any release sends it a request before.
- From then on the tag `registrar.health` follows Docker. The tag `state` stays the operator's.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import queue
import secrets
import subprocess
import sys
import threading
import time
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from docker.errors import APIError, DockerException, NotFound

from rosterd_node import declaration, verdicts
from rosterd_node.agent_settings import GOSSIP_PORT
from rosterd_node.endpoints import join_endpoint
from rosterd_node.membership import parse_members
from rosterd_node.registrar import findings
from rosterd_node.registrar.agents import HEALTH_QUERIES, MARK_LABEL
from rosterd_node.registrar.containers import containers_in, exposed_ports, is_stop_signal
from rosterd_node.registrar.findings import Finding
from rosterd_node.registrar.labels import LabelError, labels_of, tags_of, takes_exposed_port
from rosterd_node.registrar.members import by_mark, departed, has_outdated_health, states_of
from rosterd_node.serf_agent import others, resolve_host
from rosterd_node.tags import BALANCER, HEALTH, REGISTRAR, UNHEALTHY

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

    import docker

    from rosterd_node.membership import Member
    from rosterd_node.registrar.agents import Agents
    from rosterd_node.registrar.containers import Container

EVENTS = ["start", "kill", "die", "connect", "disconnect", "health_status"]
PASS_INTERVAL_S = 2.0
RETRY_S = 3.0
SERF_TIMEOUT_S = 15.0
ASK_AFTER_S = 10.0
"""By then a balancer has made the service of a new member."""
DEFAULT_STOP_TIMEOUT_S = 10
WORKERS = 8


def log(event: str, level: str = "info", **fields: object) -> None:
    """Write one line of JSON, in the form of the daemon's log."""
    line = {"time": datetime.now(UTC).isoformat(), "level": level, "event": event, **fields}
    sys.stdout.write(f"{json.dumps(line)}\n")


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
    ask_at: float | None = None


class Registrar:
    """The loop, for the container that this process runs in."""

    def __init__(self, api: docker.APIClient, agents: Agents, place: Place) -> None:
        self._api, self._agents, self._place = api, agents, place
        self._rpc_auth = secrets.token_hex(16)
        self._wake: queue.SimpleQueue[None] = queue.SimpleQueue()  # unlike an Event, safe in a signal handler
        self._pool = ThreadPoolExecutor(WORKERS)
        self._asker = ThreadPoolExecutor(1)  # questions for the log alone hold up no agent
        self._not_before: dict[str, float] = {}
        self._stopping_until: dict[str, float] = {}
        self._runs: dict[str, _Run] = {}
        self._reported: Collection[Finding] = ()
        self._exit_code: int | None = None

    def run(self) -> int:
        """Reconcile until `stop`, or until the engine ends its events. The applications' agents go on running."""
        events = self._api.events(decode=True, filters={"event": EVENTS})
        threading.Thread(target=self._follow, args=(events,), daemon=True).start()
        log("registrar.started", network=self._place.network)
        while self._exit_code is None:
            try:
                self._reconcile()
            except (DockerException, OSError) as error:
                log("registrar.pass_failed", "warning", reason=str(error))
            with contextlib.suppress(queue.Empty):
                self._wake.get(timeout=PASS_INTERVAL_S)
                while True:
                    self._wake.get_nowait()
        self._asker.shutdown(wait=False, cancel_futures=True)
        self._pool.shutdown(cancel_futures=True)
        self._serf("leave")
        return self._exit_code

    def stop(self, exit_code: int = 0) -> None:
        """End the loop."""
        self._exit_code = exit_code
        self._wake.put(None)

    def _follow(self, events: Iterable[Mapping[str, Any]]) -> None:
        try:
            for event in events:
                container = event["Actor"]["ID"]
                if event["Action"] == "kill":
                    self._note_signal(container, event["Actor"]["Attributes"].get("signal", ""))
                elif event["Action"] == "start":
                    self._stopping_until.pop(container, None)
                self._wake.put(None)
        finally:
            # A restarted engine has a new socket, which only a new start of this container mounts.
            log("registrar.engine_lost", "error")
            self.stop(1)

    def _note_signal(self, container: str, number: str) -> None:
        """Take a container out as soon as `docker stop` begins. If it outlives its stop timeout, it returns."""
        with contextlib.suppress(DockerException, OSError):
            config = self._api.inspect_container(container)["Config"]
            if container != self._place.id and is_stop_signal(number, config.get("StopSignal")):
                timeout_s = max(config.get("StopTimeout") or 0, DEFAULT_STOP_TIMEOUT_S)
                now = time.monotonic()
                pending = {one: until for one, until in self._stopping_until.items() if until > now}
                self._stopping_until = pending | {container: now + timeout_s + RETRY_S}

    # --- a pass -------------------------------------------------------------------------------------------------

    def _reconcile(self) -> None:
        listed = containers_in(self._api.containers(all=True), self._place.network, self._place.owner)
        running = {one.mark: one for one in listed if one.mark}
        self._runs = {mark: self._runs.get(mark) or self._new_run(one) for mark, one in running.items()}
        expected = self._reconcile_agents(listed, running)
        reply = self._serf("members", "-format=json")
        members = parse_members(reply) if reply else []
        if members:
            self._reconcile_members(members, running, expected)
        self._report(self._findings(listed, running, members))

    def _new_run(self, container: Container) -> _Run:
        if container.id == self._place.id:
            return _Run({"role": "registrar", "node": container.name, REGISTRAR: container.mark}, (), ask_at=math.inf)
        exposed = self._exposed_ports(container) if takes_exposed_port(container) else ()
        found = list(findings.of_labels(container, exposed))
        try:
            return _Run(tags_of(container, exposed), found)
        except LabelError as error:
            return _Run({}, [*found, Finding("container.rejected", "error", container.name, str(error))])

    def _exposed_ports(self, container: Container) -> tuple[int, ...]:
        """Return the ports of its image. If that has none or is gone, those of the container, as from `expose`."""
        try:
            described = self._api.inspect_container(container.id)
        except NotFound:
            return ()
        try:
            image = self._api.inspect_image(described["Image"])  # type: ignore[no-untyped-call]
        except APIError:
            image = described
        return exposed_ports(image) or exposed_ports(described)

    def _reconcile_agents(self, listed: Iterable[Container], running: Mapping[str, Container]) -> list[str]:
        """Start and end agents, and return the gossip addresses of those that run."""
        marked = ((one.labels.get(MARK_LABEL, ""), one) for one in listed)
        agents = {mark: one for mark, one in marked if mark.startswith(f"{self._place.owner}/")}
        for mark in agents.keys() - running.keys():
            self._act(f"remove {mark}", self._agents.remove, agents[mark].id)
        expected = []
        for mark, container in running.items():
            run, has_agent = self._runs[mark], mark in agents and agents[mark].state == "running"
            is_stopping = self._stopping_until.get(container.id, 0.0) > time.monotonic()
            run.had_agent |= has_agent
            # An earlier release may have started an agent for a container that is ignored now.
            if has_agent and (is_stopping or not (run.tags or labels_of(container))):
                self._act(f"leave {mark}", self._leave, container, run, agents[mark].id)
            elif has_agent:
                expected.append(join_endpoint(container.address, GOSSIP_PORT))
            elif run.tags and not is_stopping and (run.had_agent or container.is_fit):
                self._act(f"start {mark}", self._start, container, run)
        return expected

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
            run.states, health = states_of(member), running[mark].health
            if has_outdated_health(member, running[mark]):
                self._act(f"{health} {mark}", self._query, 1, f"-node={member.name}", HEALTH_QUERIES[health])
            if run.ask_at is None:
                run.ask_at = now + ASK_AFTER_S
            elif run.ask_at <= now:
                self._act(f"ask {mark}", self._ask_balancers, member, run, pool=self._asker)
        self._act("join", self._join, expected, {member.endpoint for member in members if member.is_alive})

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

    def _report(self, found: Iterable[Finding]) -> None:
        present = dict.fromkeys(found)
        for finding in present:
            if finding not in self._reported:
                log(**asdict(finding))
        self._reported = present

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
        self._agents.start(container, tags, join, rpc_auth)
        run.had_agent, run.has_left = True, False
        log("agent.started", container=container.name, address=container.address, tags=tags)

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
        command, environ = ["serf", *arguments], {**os.environ, "SERF_RPC_AUTH": self._rpc_auth}
        try:
            return subprocess.run(  # noqa: S603  no shell
                command, env=environ, capture_output=True, text=True, timeout=SERF_TIMEOUT_S, check=True
            ).stdout
        except subprocess.SubprocessError:
            return ""
