"""From Compose's resolved file to a project, in which each service has its kind. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from rosterd_ctl.project.model import COMPLETED, Document, Image, Kind, Mount, Project, Service, Storage
from rosterd_node.registrar.labels import labels_of


def project_of(config: Document, images: Mapping[str, Image], mounts: Mapping[str, list[Mount]]) -> Project:
    """Read Compose's resolved file, given the image and the mounts of each service."""
    services = {name: _service(name, each, images[name], mounts[name]) for name, each in config["services"].items()}
    kinds = _kinds(config, services)
    return Project(
        name=config["name"],
        services={name: replace(each, kind=kinds[name]) for name, each in services.items()},
        volumes={each["name"]: each | {"x-key": key} for key, each in config.get("volumes", {}).items()},
        networks=config.get("networks", {}),
    )


def _service(name: str, config: Document, image: Image, mounts: list[Mount]) -> Service:
    replaced = {"image", "build", "platform", "pull_policy", "secrets", "configs", "x-rosterd"}
    only_for_reading = {"profiles", "develop", "env_file", "label_file"}
    definition = {key: value for key, value in config.items() if key not in replaced | only_for_reading}
    definition = {key: value for key, value in definition.items() if value is not None}
    targets = {mount.target for mount in mounts}
    definition["volumes"] = [each for each in config.get("volumes", ()) if each["type"] not in ("bind", "volume")]
    targets.update(each["target"] for each in definition["volumes"])
    targets.update(each.partition(":")[0] for each in config.get("tmpfs", ()))
    of_image = [Mount(Storage.VOLUME, "", target) for target in image.volumes if target not in targets]
    return Service(name, definition, image, (*mounts, *of_image), tuple(config.get("x-rosterd", {}).get("hosts", ())))


def _kinds(config: Document, services: Mapping[str, Service]) -> dict[str, Kind]:
    def origins(service: Service) -> set[object]:
        build = config["services"][service.name].get("build")
        if build is None:
            return {service.image.fingerprint}
        return {service.image.fingerprint, (build["context"], build.get("dockerfile"), build.get("dockerfile_inline"))}

    awaited = {name for each in services.values() for name, condition in each.needs.items() if condition == COMPLETED}
    sites = {name for name, each in services.items() if labels_of(each.as_container(config["name"]))} - awaited
    of_sites = {origin for name in sites for origin in origins(services[name])}
    # Such as Django behind an nginx: it writes uploads, but has to follow the migrations of its own image.
    migrated = {
        name
        for migration in (services[each] for each in awaited & services.keys())
        for name, each in services.items()
        if each.image.is_built and origins(each) & origins(migration) and not migration.connects_to(name)
    }
    kinds = {}
    for name, service in services.items():
        has_volume = any(mount.holds_data and mount.storage is not Storage.SEEDED for mount in service.mounts)
        if name in awaited:
            kinds[name] = Kind.MIGRATION
        elif name in sites:
            kinds[name] = Kind.SITE
        elif has_volume and of_sites.isdisjoint(origins(service)) and name not in migrated:
            kinds[name] = Kind.DATA
        else:
            kinds[name] = Kind.WORKER
    return kinds
