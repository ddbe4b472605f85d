"""Completes a checkout's project with what only the images and the hosts can tell."""

import functools
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from rosterd_ctl.planning.carry_over import has_been_open, keep_private_modes
from rosterd_ctl.planning.local_paths import fixed_places
from rosterd_ctl.planning.placement import device_path
from rosterd_ctl.project.kinds import build_project
from rosterd_ctl.project.model import Image, Project
from rosterd_ctl.project.ownership import with_owners
from rosterd_ctl.project.seccomp import with_profiles
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.state.survey import Survey
from rosterd_ctl.transfer.artifacts import Artifacts


def resolve_project(
    artifacts: Artifacts, seen: Survey, images: Mapping[str, Image], sources: Sources, checkout: Path
) -> Project:
    """Return the project to release, and give `artifacts` its files. Raises Refused."""

    def is_on_hosts(path: str) -> bool:
        if not path.startswith("/"):  # Compose resolves a device only if the file names the driver
            return False
        return any(not host.url or not host.missing_among([path]) for host in artifacts.hosts)

    if sources.local_paths:
        sources = sources.with_places(fixed_places(sources.local_paths, seen.states, seen.history, is_on_hosts))
    artifacts.archives.update(sources.archives)
    project = keep_private_modes(build_project(sources.config, images, sources.mounts), seen.history)
    volumes = dict(project.volumes)
    for name, folder in sources.devices.items():
        device = device_path(project.name, name, folder, seen.states, seen.history.layout)
        volumes[name] = volumes[name] | {"driver_opts": volumes[name]["driver_opts"] | {"device": device}}
    user_of = functools.cache(lambda name: artifacts.user_of(project.services[name]))
    was_open = functools.partial(has_been_open, seen.states, seen.history)
    return with_profiles(with_owners(replace(project, volumes=volumes), user_of, was_open), checkout)
