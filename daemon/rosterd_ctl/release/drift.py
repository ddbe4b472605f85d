"""How the hosts differ from the last kept release, as after a `docker compose up` or a crash. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rosterd_ctl.project.model import Kind
from rosterd_ctl.release.history import History
from rosterd_ctl.remote.running import HostState


def drift(hosts: Sequence[HostState], history: History) -> Iterator[str]:
    if release := history.unfinished:
        yield f"release {release.number} by {release.person} is unfinished: if its run has died, deploy again"
    elif history.current:
        for name, service in history.current.services.items():
            if service.kind is not Kind.MIGRATION:
                yield from _missing(name, hosts, history)
                yield from _of_running(name, hosts, history)


def _missing(service: str, hosts: Sequence[HostState], history: History) -> Iterator[str]:
    serving = {host.name for host in hosts if history.in_service(host, service)}
    started_on = next((each.hosts[service] for each in reversed(history.kept) if service in each.hosts), ())
    if not serving:
        yield f"{service} is not running"
    elif lacking := sorted(set(started_on) - serving):
        yield f"{service} is not running on {', '.join(lacking)}"


def _of_running(service: str, hosts: Sequence[HostState], history: History) -> Iterator[str]:
    last_replaced = max((each.number for each in history.kept if service in each.replaced), default=None)
    for host in hosts:
        for container in host.running(service):
            where = f"{container.name} on {host.name}"
            if container.status != "running":
                yield f"{where} is {container.status}: see `rosterctl logs {service}`"
            elif container.health == "unhealthy":
                yield f"{where} is unhealthy: see `rosterctl logs {service}`"
            if last_replaced and container.release != last_replaced:
                yield f"{where} is not of release {history.kept[-1].number}: a deploy replaces it"
