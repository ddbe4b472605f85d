"""From Compose's resolved file to a project, in which each service has its kind. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from rosterd_ctl.errors import Refused
from rosterd_ctl.project import units
from rosterd_ctl.project.model import APP, COMPLETED, EXTENSION, Document, Image, Kind, Mount, Project, Service, Storage
from rosterd_node.registrar.labels import labels_of


def build_project(config: Document, images: Mapping[str, Image], mounts: Mapping[str, list[Mount]]) -> Project:
    """Read Compose's resolved file, given the image and the mounts of each service. Raises Refused."""
    services = {name: _service(name, each, images[name], mounts[name]) for name, each in config["services"].items()}
    services = {name: service.with_options(_options(service, config)) for name, service in services.items()}
    kinds = _kinds(config, services)
    project = Project(
        name=config["name"],
        services={name: replace(each, kind=kinds[name]) for name, each in services.items()},
        volumes={each["name"]: each | {"x-key": key} for key, each in config.get("volumes", {}).items()},
        networks=config.get("networks", {}),
    )
    errors = [f"{name}: {error}" for name in services for error in _contradictions(project, project.services[name])]
    if errors:
        raise Refused("\n".join(errors))
    return project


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
    service = Service(name, definition, image, (*mounts, *of_image), tuple(config.get(EXTENSION, {}).get("hosts", ())))
    if of_image and config.get("volumes_from"):
        return service.with_options({"image_volumes": [mount.target for mount in of_image]})
    return service


def _options(service: Service, config: Document) -> Document:
    written = config["services"][service.name].get(EXTENSION, {})
    hosts = service.image.upstreams.union(*(mount.upstreams for mount in service.mounts))
    upstreams = []
    for name, other in config["services"].items():
        networks = [network for network in other.get("networks", {}).values() if network]
        aliases = (alias for network in networks for alias in network.get("aliases", ()))
        if name != service.name and hosts & {name, other.get("container_name"), *aliases}:
            upstreams.append(name)
    options = {
        "kind": written.get("kind"),
        "snapshot": written.get("snapshot") in ("true", True),
        "upstreams": upstreams,
        "required": sorted(
            mount.target for mount in service.mounts if mount.is_required and mount.storage is Storage.PATH
        ),
        "access": {mount.target: mount.access for mount in service.mounts if mount.access},
        "home": {mount.target: mount.in_home for mount in service.mounts if mount.in_home},
    }
    return {key: value for key, value in options.items() if value}


def _contradictions(project: Project, service: Service) -> Iterator[str]:
    declared = service.declared_kind
    key = f"{EXTENSION}.kind is {declared}"
    if declared not in ("", Kind.SITE) and service.kind is Kind.SITE:
        yield f"{key}, but its labels make it a site: remove the key, or give it `labels: []`"
    elif declared not in ("", Kind.MIGRATION) and service.kind is Kind.MIGRATION:
        yield f"{key}, but another service waits for its end: remove the key, or the condition {COMPLETED}"
    elif declared == Kind.SITE and service.kind is not Kind.SITE:
        yield f"{key}, but it has no route: give it the label rosterd.hosts"
    elif declared == APP and not units.sites_of(project, service):
        yield f"{key}, but no site uses it: name it in the depends_on of the site in front of it"
    if not service.takes_snapshot:
        return
    unit = [service, *units.apps_of(units.with_apps(project, ()), service)]
    if service.kind is not Kind.SITE:
        yield f"only a site can have {EXTENSION}.snapshot: remove the key"
    elif not any(mount.holds_data for part in unit for mount in part.mounts):
        yield f"{EXTENSION}.snapshot finds no writable mount to copy: put the data into a volume, or remove the key"
    elif service.order == "start-first":
        yield f"{EXTENSION}.snapshot has to stop the site first: remove the key, or `order: start-first`"


def _kinds(config: Document, services: Mapping[str, Service]) -> dict[str, Kind]:
    def origins(service: Service) -> set[object]:
        build = config["services"][service.name].get("build")
        if build is None:
            return {service.image.fingerprint}
        return {service.image.fingerprint, (build["context"], build.get("dockerfile"), build.get("dockerfile_inline"))}

    awaited = {name for each in services.values() for name, condition in each.needs.items() if condition == COMPLETED}
    awaited.update(name for name, service in services.items() if service.declared_kind == Kind.MIGRATION)
    sites = {name for name, each in services.items() if labels_of(each.to_container(config["name"]))} - awaited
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
        elif service.declared_kind:
            kinds[name] = Kind.DATA if service.declared_kind == Kind.DATA else Kind.WORKER
        elif has_volume and of_sites.isdisjoint(origins(service)) and name not in migrated:
            kinds[name] = Kind.DATA
        else:
            kinds[name] = Kind.WORKER
    return kinds
