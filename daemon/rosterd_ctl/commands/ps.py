"""`rosterctl ps`: a project's containers on all hosts."""

import json
from collections.abc import Collection
from dataclasses import asdict, dataclass
from typing import Final

import click

from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_table
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.one_off import require_known
from rosterd_ctl.project import units
from rosterd_ctl.project.model import APP
from rosterd_ctl.remote.running import ONE_OFF, Container
from rosterd_ctl.state.history import History

_HEADER: Final = ("NAME", "SERVICE", "HOST", "KIND", "RELEASE", "STATE", "RESTARTS")


@dataclass(frozen=True, slots=True)
class Entry:
    """The fields are those of `--json`."""

    id: str
    name: str
    service: str
    host: str
    kind: str | None
    release: int | None
    state: str
    health: str | None
    exit_code: int | None
    restarts: int

    @classmethod
    def of(cls, container: Container, host: str, history: History) -> Entry:
        has_ended = container.status in ("exited", "restarting")
        health = container.health if container.status == "running" else ""
        return cls(
            id=container.short_id,
            name=container.name,
            service=container.service,
            host=host,
            kind=_kind_of(container, history),
            release=container.release,
            state=container.status,
            health=health or None,
            exit_code=container.exit_code if has_ended else None,
            restarts=container.restarts,
        )

    @property
    def row(self) -> tuple[str, ...]:
        detail = self.health or self.exit_code
        state = self.state if detail is None else f"{self.state} ({detail})"
        return self.name, self.service, self.host, self.kind or "-", str(self.release or "-"), state, str(self.restarts)


def show_containers(session: Session, services: Collection[str], *, as_json: bool) -> bool:
    """Print the containers of these services, or of all. Return whether the list is whole, which needs every host."""
    seen = session.survey()
    entries: list[Entry] = []
    listings = in_parallel(lambda host: host.all_containers(session.project), session.hosts)
    for host, containers in zip(session.hosts, listings, strict=True):
        entries += (Entry.of(container, host.name, seen.history) for container in containers)
    for service in services:
        require_known(service, {*seen.history.services, *(entry.service for entry in entries)})
    entries = [entry for entry in entries if not services or entry.service in services]
    entries.sort(key=lambda entry: (entry.service, entry.host, entry.name))
    unreachable = sorted(session.found.unreached)
    if as_json:
        fields = {"containers": [asdict(entry) for entry in entries], "unreachable": unreachable}
        click.echo(json.dumps(fields, indent=2))
    else:
        session.warn_if_unknown()
        print_table([_HEADER, *(entry.row for entry in entries)])
    return not unreachable


def _kind_of(container: Container, history: History) -> str | None:
    if container.labels.get(ONE_OFF) == "True":
        return "one-off"
    project = history.project_with(container.service, container.release)
    if project is None:
        return None
    service = project.services[container.service]
    return APP if units.sites_of(project, service) else service.kind
