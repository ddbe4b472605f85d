"""Lists and deletes what a host keeps for a project."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from docker.errors import NotFound

from rosterd_ctl.commands.down.resources import Inventory, Resource, ResourceType
from rosterd_ctl.project.builds import BUILDS
from rosterd_ctl.project.checkout import OWN_ENGINE
from rosterd_ctl.project.model import RELEASE_IMAGES, Document
from rosterd_ctl.remote.engine import Engine, connect, ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.project_folders import list_entries, run_as_root
from rosterd_ctl.remote.running import ROOT, HostState, parse_neighbour, project_folder
from rosterd_ctl.state.history import History
from rosterd_ctl.state.survey import read_records
from rosterd_ctl.transfer.artifacts import SENT_IMAGES, tagged_on
from rosterd_node.lock.protocol import HISTORY, LEDGER

_RECORDS: Final = (LEDGER, HISTORY)


def read_inventory(host: Host, project: str, state: HostState, history: History) -> Inventory:
    paths = list_entries(host)
    projects = {path.parent.name for path in paths if path.name in _RECORDS}
    with host.engine.mounted(host.image, ROOT) as window:
        others = {other: read_records(host, window, other) for other in sorted(projects - {project})}
    listed = host.engine.api.containers(all=True)
    own = host.all_containers(project)
    own_ids = {container.id for container in own}
    strangers = [container for container in listed if container["Id"] not in own_ids]
    return Inventory(
        state=replace(state, neighbours=tuple(map(parse_neighbour, strangers))),
        containers=own,
        paths=[str(path) for path in paths if str(path.parent) == project_folder(project)],
        images=_images_of(host.engine, project, history),
        network_users=dict(_network_users(strangers)),
        others=others,
    )


def delete(host: Host, resources: Sequence[Resource]) -> None:
    """Delete these resources. The history and the ledger stay, so that a second run can finish this."""
    paths = []
    for resource in resources:
        with ignore_failure("the resource is gone already", NotFound):
            match resource.type:
                case ResourceType.NETWORK:
                    host.engine.api.remove_network(resource.name)
                case ResourceType.VOLUME:
                    host.engine.api.remove_volume(resource.name)
                case ResourceType.IMAGE:
                    host.engine.untag(resource.name)
                case ResourceType.PATH if PurePosixPath(resource.name).name not in _RECORDS:
                    paths.append(resource.name)
    if paths:
        run_as_root(host, ["rm", "-rf", "--one-file-system", *paths])


def delete_records(host: Host, project: str) -> None:
    script = f'rm -f "$0/{LEDGER}" "$0/{HISTORY}" && rmdir --ignore-fail-on-non-empty "$0"'
    run_as_root(host, ["sh", "-c", script, project_folder(project)])


def untag_local_images(project: str) -> None:
    with ignore_failure("this machine needs no engine"), connect(OWN_ENGINE) as local:
        for repository in (SENT_IMAGES, BUILDS):
            for tag in _tags_in(repository, local, project):
                local.untag(tag)


def _images_of(engine: Engine, project: str, history: History) -> list[str]:
    """Return the project's tags on an engine. A built image also has the name that plain Compose would look for."""
    tags = []
    for repository in (BUILDS, SENT_IMAGES, RELEASE_IMAGES):  # a host that has built has all three
        tags += _tags_in(repository, engine, project)
    names = {name for tag in tags for name in (engine.image(tag) or {}).get("RepoTags", ())}
    services = (service for release in history.releases for service in release.services.values())
    built = {service.image.name for service in services if service.image.is_built}
    return [*sorted(name for name in built if names & {name, f"{name}:latest"}), *tags]


def _tags_in(repository: str, engine: Engine, project: str) -> list[str]:
    return [f"{repository}:{project}.{version}" for version in sorted(tagged_on(engine, project, repository))]


def _network_users(containers: Sequence[Document]) -> Iterator[tuple[str, str]]:
    """Yield each network of these containers, with the container's name.

    Docker would remove the network of a stopped container, which then cannot start.
    """
    for listed in containers:
        yield from ((network, parse_neighbour(listed).name) for network in listed["NetworkSettings"]["Networks"] or ())
