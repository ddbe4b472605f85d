"""rosterd's own two images. None is published, so they are built on this machine, from the package.

`survey` only reads, `build` changes only this machine, and `send` gives the hosts their images.
"""

import os
import sys
import tempfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Final

from rosterd_ctl.cluster import image_choice, image_sources
from rosterd_ctl.cluster.image_choice import Build
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import run_process
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote import images
from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.hosts import platform_of

BALANCER_IMAGE: Final = "rosterd-balancer"
REGISTRAR_IMAGE: Final = "rosterd-registrar"
_VARIABLES: Final = {REGISTRAR_IMAGE: "ROSTERD_REGISTRAR_IMAGE", BALANCER_IMAGE: "ROSTERD_BALANCER_IMAGE"}
_TAG: Final = "setup"
"""Not `latest`, which a host would run at its next `up`: this machine may be one, and the setup may yet be refused."""


@dataclass(frozen=True, slots=True)
class Need:
    """One image of one host."""

    host: str
    name: str
    running: Build | None
    offered: Build
    is_met: bool
    """The host keeps the image that it runs."""


@dataclass(frozen=True, slots=True)
class Supply:
    platform: str
    needs: Sequence[Need]
    rebuild: bool

    @property
    def changes(self) -> list[Need]:
        return [need for need in self.needs if not need.is_met]

    @property
    def to_build(self) -> list[str]:
        return sorted({need.name for need in self.changes if not need.offered.id})

    def questions(self) -> Iterator[str]:
        for need in self.changes:
            if need.running and (words := image_choice.downgrade(need.running, need.offered)):
                yield f"{need.name} on {need.host} {words}"


def survey(local: Engine, hosts: Mapping[str, Engine], balancers: Collection[str], *, rebuild: bool = False) -> Supply:
    """Find what each host is to run. `hosts` are keyed by their names in messages, and `balancers` are among those."""
    platform = platform_of(list(hosts.values()))
    needs = []
    for name, receivers in ((REGISTRAR_IMAGE, hosts), (BALANCER_IMAGE, balancers)):
        offered = _offer(local, name, platform, rebuild=rebuild)
        for host in receivers:
            running = _running(hosts[host], name)
            is_met = running is not None and image_choice.stays(running, offered)
            needs.append(Need(host, name, running, offered, is_met))
    return Supply(platform, needs, rebuild)


def build(local: Engine, supply: Supply) -> Supply:
    """Build what some host needs and this machine lacks. Return the supply with those images."""
    if not supply.to_build:
        return supply
    print_message("building rosterd's images, which takes a few minutes")
    command = [sys.executable, "-E", "-m", "compose.containers.images", "--tag", _TAG]
    command.append("--renew" if supply.rebuild else "--no-update")
    command += [name.removeprefix("rosterd-") for name in supply.to_build]
    environ = os.environ | {"DOCKER_DEFAULT_PLATFORM": supply.platform, "ROSTERD_VERSION": "dev"}
    environ |= local.build_variables
    with tempfile.TemporaryDirectory(prefix="rosterd-images-") as tree:
        image_sources.unpack(_sources(), Path(tree))
        if run_process(command, environ, cwd=tree, stdout=sys.stderr).returncode:
            raise Refused("rosterd's images were not built, and nothing was changed")
    built = {name: _offer(local, name, supply.platform, rebuild=False) for name in supply.to_build}
    if not all(image.id for image in built.values()):
        raise Refused(f"Docker's builder has left no image for {supply.platform} here: use its default builder")
    needs = [replace(need, offered=built.get(need.name, need.offered)) for need in supply.needs]
    return replace(supply, needs=needs)


def send(local: Engine, supply: Supply, hosts: Mapping[str, Engine], tags: Mapping[str, str]) -> None:
    """Leave each image that a host is to run under its name in `tags`, also one that it keeps. Call `build` first."""
    for name, tag in tags.items():
        for need in supply.needs:
            if need.name == name and need.running and need.is_met:
                hosts[need.host].tag(need.running.id, tag)
        if changes := [need for need in supply.changes if need.name == name]:
            images.send(local, changes[0].offered.id, {need.host: hosts[need.host] for need in changes}, tag, name)


def equip(local: Engine, host: Engine) -> None:
    """Give a new host the images that it lacks, under their usual names."""
    hosts = {"the host": host}
    lacking = {name: name for name in _VARIABLES if not host.image(name)}
    supply = survey(local, hosts, hosts)
    supply = replace(supply, needs=[need for need in supply.needs if need.name in lacking])
    send(local, build(local, supply), hosts, lacking)


def _offer(local: Engine, name: str, platform: str, *, rebuild: bool) -> Build:
    variable = _VARIABLES[name]
    if chosen := os.environ.get(variable):
        if rebuild:
            raise Refused(f"--rebuild cannot build {chosen}, which {variable} names: build it yourself, or unset that")
        image = local.image(chosen)
        if image is None or not images.is_for(image, platform):
            raise Refused(f"{local.title} has no image {chosen} for {platform}: see {variable}")
        return replace(_build_of(image), is_named=True)
    found = (local.image(name), local.image(f"{name}:{_TAG}"))
    present = [_build_of(image) for image in found if image and images.is_for(image, platform)]
    return image_choice.offer(image_sources.labels_of(_sources()), present, rebuild=rebuild)


def _running(host: Engine, name: str) -> Build | None:
    container = host.container(name)  # a container has the name of its image
    image = host.image(container["Image"]) if container else None
    return _build_of(image) if image else None


def _build_of(image: Document) -> Build:
    built_at = datetime.fromisoformat(image["Created"]).timestamp()
    return Build(image["Config"].get("Labels") or {}, image["Id"], images.fingerprint_of(image), built_at)


def _sources() -> dict[str, bytes]:
    try:
        return image_sources.of_package()
    except OSError as error:
        raise Refused(f"the sources of rosterd's images cannot be read ({error}): install rosterd again") from None
