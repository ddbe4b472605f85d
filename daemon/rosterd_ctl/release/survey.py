"""Reads what the hosts have of a project."""

from __future__ import annotations

from rosterd_ctl.project.model import Storage
from rosterd_ctl.project.sources import SEEDED_AT
from rosterd_ctl.release.history import History
from rosterd_ctl.release.stored import history_in
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.images import fingerprint_of
from rosterd_ctl.remote.running import (
    PROJECT,
    ROOT,
    HostState,
    environment_in,
    folder_of,
    neighbour_in,
)
from rosterd_node.registrar.guard import HISTORY


def survey(host: Host, project: str) -> tuple[HostState, History]:
    engine, path = host.engine, f"{folder_of(project)}/{HISTORY}"
    containers = host.containers(project)
    with engine.mounted(host.image, ROOT) as window:
        stored = engine.read(window, path)
        own = History() if stored is None else history_in(stored, f"{path} on {host.name}")
        paths = {mount.source for each in containers for mount in each.mounts.values()}
        paths.update(own.layout.paths.get(host.name, {}).values())
        seeded = [each for each in paths if each.startswith(f"{folder_of(project)}/{Storage.SEEDED}/")]
        untouched = frozenset(each for each in seeded if host.changed_at(window, each) in (SEEDED_AT, None))
    images = {each: found for each in {one.image_id for one in containers} if (found := engine.image(each))}
    everything = map(neighbour_in, engine.api.containers(all=True))
    state = HostState(
        name=host.name,
        url=host.url,
        address=host.address,
        has_balancer=bool(host.settings),
        containers=tuple(containers),
        neighbours=tuple(each for each in everything if each.labels.get(PROJECT) != project),
        fingerprints={key: fingerprint_of(each) for key, each in images.items()},
        image_environments={key: environment_in(each) for key, each in images.items()},
        volumes={each["Name"]: each for each in engine.api.volumes()["Volumes"] or ()},
        networks={each["Name"]: each for each in engine.api.networks()},
        untouched=untouched,
    )
    return state, own
