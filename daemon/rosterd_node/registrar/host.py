"""`python -m rosterd_node.registrar.host`: reports the labelled containers of all networks to the host's agent."""

from __future__ import annotations

import hashlib
import os
import signal
import sys
import time
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from rosterd_node.hosts import agent_client, listing
from rosterd_node.hosts.inventory import Run
from rosterd_node.json_log import log
from rosterd_node.registrar import findings
from rosterd_node.registrar.admission import listable_tags, why_unreachable
from rosterd_node.registrar.bridges import veth_of
from rosterd_node.registrar.containers import containers_in
from rosterd_node.registrar.crash_watch import CrashWatch
from rosterd_node.registrar.docker_reader import DEFAULT_HOST, DockerReader, StatusError
from rosterd_node.registrar.engine import EVENT_FILTERS, Engine
from rosterd_node.registrar.findings import Finding
from rosterd_node.registrar.intent import Intent, stopped_roles
from rosterd_node.registrar.labels import LabelError, labels_of
from rosterd_node.shared import advice
from rosterd_node.shared.tags import UNHEALTHY

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from rosterd_node.registrar.containers import Container

EXIT_CANNOT = 2
AGENT_RETRY_S = 0.1
AGENT_STARTS_WITHIN_S = 10.0

NO_ROOM = (
    f"a host has room for {listing.MAX_CONTAINERS} containers, {len(listing.PORTS)} ports and "
    f"{listing.MAX_BYTES_OF_TAGS // 1024} KiB of labels: remove some"
)


@dataclass(frozen=True, slots=True)
class _Seen:
    """What is known of a container while it has the same network endpoints. Without a run it is not listed."""

    run: Run | None
    findings: Collection[Finding]
    is_final: bool = True


class HostRegistrar:
    """Runs in the host's network, where it sees the bridges."""

    def __init__(self, api: DockerReader) -> None:
        self._api = api
        self._engine = Engine(api)
        self._seen: dict[object, _Seen] = {}
        self._listed: Collection[str] = ()
        self._refused: Collection[str] = ()
        self._intent = Intent()
        self._crashes = CrashWatch(api, self._engine)
        self._agent_seen_at = time.monotonic()

    def run(self) -> int:
        """Report until `stop`, or until the engine ends its events. The agent keeps the last report."""
        log("registrar.started")
        self._crashes.recall_exits()
        return self._engine.follow(self._api.events(EVENT_FILTERS), self._reconcile)

    def stop(self) -> None:
        self._engine.stop()

    def _reconcile(self) -> None:
        containers = containers_in(self._api.all_containers(), "", "")
        running = {(one.id, one.endpoints): one for one in containers if one.has_network}
        self._seen = {key: seen for key, seen in self._seen.items() if key in running}
        runs: dict[str, tuple[Container, Run]] = {}
        found: list[Finding] = []
        for key, container in running.items():
            seen = self._seen.get(key) or self._look_at(container)
            found += seen.findings
            if seen.run:
                runs[container.id] = container, self._with_state(seen.run, container)
            if seen.is_final:
                self._seen[key] = seen
        crashing = self._crashes.problems(containers)
        found += (Finding("container.crashing", "warning", each.container, each.text) for each in crashing)
        found += self._report([run for _, run in runs.values()], containers, [*_refusals(found), *crashing])
        for container, run in runs.values():
            found += findings.of_health(container, is_member=run.name in self._listed)
        found += findings.of_projects(container for container, _ in runs.values())
        self._engine.report(found)

    def _with_state(self, run: Run, container: Container) -> Run:
        is_stopping = self._engine.is_stopping(container.id)
        is_unhealthy = container.health == UNHEALTHY
        tags = run.tags | {"node": container.name}  # it may have been renamed
        is_fit = container.is_fit or container.id in self._engine.listed_early
        return replace(run, tags=tags, is_fit=is_fit, is_unhealthy=is_unhealthy, is_stopping=is_stopping)

    def _report(
        self, runs: Sequence[Run], containers: Collection[Container], known: Sequence[listing.Problem]
    ) -> Iterator[Finding]:
        roles = self._intent.roles(containers, self._engine.stopped)
        running = {one.id: one.has_network for one in containers}
        problems = [*known, *(listing.Problem(NO_ROOM, run.tags["node"]) for run in runs if run.id in self._refused)]
        try:
            status = agent_client.report(runs, running, roles, problems, stopped_roles(containers, roles))
        except OSError as error:
            if time.monotonic() > self._agent_seen_at + AGENT_STARTS_WITHIN_S:
                reason = f"no change reaches the balancers ({error}): see `{advice.AGENT_LOG}`"
                yield Finding("registrar.agent_unreachable", "error", "rosterd-agent", reason)
            else:
                time.sleep(AGENT_RETRY_S)
                self._engine.wake()
            return
        for run in runs:
            if run.id in status.refused:
                yield Finding("container.rejected", "error", run.tags["node"], NO_ROOM)
            elif run.name in status.listed and run.name not in self._listed:
                log("container.listed", container=run.tags["node"], address=run.address, tags=run.tags)
        self._refused = set(status.refused)
        self._listed = set(status.listed)
        self._agent_seen_at = time.monotonic()

    # --- a container that is new --------------------------------------------------------------------------------

    def _look_at(self, container: Container) -> _Seen:
        if not labels_of(container):
            return _Seen(None, list(findings.of_labels(container, ())))
        exposed = self._engine.exposed_ports(container.id)
        found = [each for each in findings.of_labels(container, exposed) if each.event != "label.missing"]
        try:
            run = self._run_of(container, exposed)
        except LabelError as error:
            return _Seen(None, [*found, Finding("container.rejected", "error", container.name, str(error))])
        except StatusError as error:
            if error.status_code != HTTPStatus.NOT_FOUND:
                raise
            run = None
        except _UnreachableError:
            reason = why_unreachable(container.network_mode)
            run = None
            found = [*found, Finding("container.unreachable", "error", container.name, reason)]
        return _Seen(run, found, is_final=run is not None)

    def _run_of(self, container: Container, exposed: Sequence[int]) -> Run | None:
        """Return None if the container has ended meanwhile."""
        before = self._api.inspect_container(container.id)
        if before["HostConfig"].get("AutoRemove"):
            self._intent.note_self_removing(container)
        started_at = before["State"]["StartedAt"]
        suffix = hashlib.sha256(f"{container.id} {started_at}".encode()).hexdigest()[:6]
        tags = listable_tags(replace(container, mark=f"{suffix}/{container.id[:12]}"), exposed)
        address, veth = self._interface(before["NetworkSettings"]["Networks"] or {})
        # The interface is this container's only if no other one can have taken its address meanwhile.
        after = self._api.inspect_container(container.id)
        if not after["State"]["Running"] or after["NetworkSettings"] != before["NetworkSettings"]:
            return None
        if not veth:
            raise _UnreachableError
        return Run(container.id, f"{container.name}-{suffix}", address, veth, tags)

    def _interface(self, endpoints: Mapping[str, Any]) -> tuple[str, str]:
        """Return the address and the host's interface of the first endpoint that is on a bridge; else empty texts."""
        for _, endpoint in sorted(endpoints.items()):
            if not endpoint.get("IPAddress"):
                continue
            network = self._api.inspect_network(endpoint["NetworkID"])
            bridge = (network["Options"] or {}).get("com.docker.network.bridge.name", f"br-{network['Id'][:12]}")
            if veth := veth_of(bridge, endpoint["IPAddress"], endpoint["MacAddress"]):
                return endpoint["IPAddress"], veth
        return "", ""


def main() -> int:
    """Run the registrar. The exit code is 2 if it cannot use the engine."""
    try:
        registrar = HostRegistrar(DockerReader(os.environ.get("DOCKER_HOST") or DEFAULT_HOST))
    except OSError as error:
        log("registrar.failed", "error", reason=f"{error}: mount the socket of this engine at /var/run/docker.sock")
        return EXIT_CANNOT
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: registrar.stop())
    return registrar.run()


def _refusals(found: Sequence[Finding]) -> list[listing.Problem]:
    """Return why containers are not listed. The balancers judge the listed ones themselves."""
    events = ("container.rejected", "container.unreachable")
    return [listing.Problem(each.reason, each.container) for each in found if each.event in events]


class _UnreachableError(Exception):
    """The host cannot forward to a container."""


if __name__ == "__main__":
    sys.exit(main())
