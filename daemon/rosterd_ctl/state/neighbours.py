"""Reads what else is on a project's networks. A project that shares no network costs no call to a host."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.model import Project
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.project_folders import list_entries
from rosterd_ctl.remote.running import PROJECT, ROOT, HostState, parse_container, parse_neighbour
from rosterd_ctl.state.endpoints import Neighbours
from rosterd_ctl.state.history import History
from rosterd_ctl.state.ledger import Ledger, merged
from rosterd_ctl.state.survey import Survey, read_records
from rosterd_node.lock.protocol import HISTORY


def read_neighbours(
    hosts: Sequence[Host], seen: Survey, project: Project, *, with_absent: bool = False
) -> dict[str, Neighbours]:
    """Return the neighbours by host. `with_absent` adds the projects that are down, or have only begun a release."""
    networks = {network["name"] for network in project.networks.values()}
    networks.update(network for container in seen.containers for network in container.networks)
    by_name = {host.name: host for host in hosts}

    def read(state: HostState) -> tuple[str, Neighbours]:
        return state.name, _read(by_name[state.name], state, project.name, networks, with_absent=with_absent)

    return dict(in_parallel(read, seen.states))


def _read(host: Host, state: HostState, project: str, networks: Collection[str], *, with_absent: bool) -> Neighbours:
    if with_absent:  # a container may have been created since the survey
        listed = map(parse_neighbour, host.engine.api.containers(all=True))
        state = replace(state, neighbours=tuple(each for each in listed if each.labels.get(PROJECT) != project))
    attached = [container for container in state.neighbours if container.networks.keys() & networks]
    projects = {container.labels[PROJECT] for container in attached if PROJECT in container.labels}
    containers = [each for each in state.neighbours if each.labels.get(PROJECT) in projects and each not in attached]
    if attached:
        inspected = in_parallel(lambda container: host.engine.container(container.id), attached)
        containers += [parse_container(each) for each in inspected if each]
    if with_absent:
        projects.update(path.parent.name for path in list_entries(host) if path.name == HISTORY)
    histories = {}
    data_owners = {}
    for other, (history, ledger) in _read_records(host, projects - {project}).items():
        histories[other] = history
        for data in merged([ledger], history).data.get(host.name, {}).values():
            data_owners.update(dict.fromkeys(data.sources.values(), other))
    return Neighbours(containers, histories, data_owners)


def _read_records(host: Host, projects: Collection[str]) -> dict[str, tuple[History, Ledger]]:
    records: dict[str, tuple[History, Ledger]] = {}
    if not projects:
        return records
    with host.engine.mounted(host.image, ROOT) as window:
        for project in sorted(projects):
            with ignore_failure("another project's damaged records must not block this one", Refused):
                records[project] = read_records(host, window, project)
    return records
