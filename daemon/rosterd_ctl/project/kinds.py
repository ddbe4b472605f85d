"""From Compose's resolved file to a project, in which each service has its kind. Pure."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.project import guesses, units
from rosterd_ctl.project.extension import ServiceKeys, parse_project_keys, parse_service_keys
from rosterd_ctl.project.model import (
    APP,
    COMPLETED,
    EXTENSION,
    Document,
    Image,
    Kind,
    Mount,
    Project,
    Service,
    Storage,
    StoredOptions,
)
from rosterd_node.registrar.containers import Container
from rosterd_node.registrar.labels import labels_of

_REPLACED_KEYS: Final = {"image", "build", "platform", "pull_policy", "secrets", "configs", EXTENSION}
"""Other fields of a `Service` take their place."""
_RESOLVED_KEYS: Final = {"profiles", "develop", "env_file", "label_file"}
"""They matter only while Compose reads the file."""


def build_project(config: Document, images: Mapping[str, Image], mounts: Mapping[str, list[Mount]]) -> Project:
    """Read Compose's resolved file, given the image and the mounts of each service. Raises Refused."""
    services = {name: _build_service(config, name, images[name], mounts[name]) for name in config["services"]}
    listed = parse_project_keys(config).data
    migrations = _find_migrations(services)
    if listed is None:
        data = _declared_or_guessed_data(config, services, migrations)
    else:
        _require_valid_list(listed, services, migrations)
        services = {name: _following_list(service, listed) for name, service in services.items()}
        data = {name for name, service in services.items() if service.declared_kind == Kind.DATA}
    project = Project(
        name=config["name"],
        services={name: _with_kind(service, data, migrations) for name, service in services.items()},
        volumes={volume["name"]: volume | {"x-key": key} for key, volume in config.get("volumes", {}).items()},
        networks=config.get("networks", {}),
    )
    with_apps = guesses.promote_apps(project, ())
    errors = []
    for name, service in project.services.items():
        unit = [service, *units.apps_of(with_apps, service)]
        errors += [f"{name}: {error}" for error in _contradictions(project, service, unit)]
    if errors:
        raise Refused("\n".join(errors))
    return project


def has_route(labels: Mapping[str, str]) -> bool:
    """Return whether these labels ask the balancers for requests. Those of a site do, and those of data may."""
    return bool(labels_of(Container("", "", labels)))


def _build_service(config: Document, name: str, image: Image, mounts: list[Mount]) -> Service:
    written = config["services"][name]
    keys = parse_service_keys(name, written)
    left_out = _REPLACED_KEYS | _RESOLVED_KEYS
    definition = {key: value for key, value in written.items() if value is not None and key not in left_out}
    # `mounts` has the other types.
    definition["volumes"] = [entry for entry in written.get("volumes", ()) if entry["type"] not in ("bind", "volume")]

    targets = {mount.target for mount in mounts}
    targets.update(entry["target"] for entry in definition["volumes"])
    targets.update(entry.partition(":")[0] for entry in written.get("tmpfs", ()))
    image_volumes = [Mount(Storage.VOLUME, "", target) for target in image.volumes if target not in targets]

    service = Service(name, definition, image, (*mounts, *image_volumes), keys.hosts)
    if image_volumes and written.get("volumes_from"):
        service = service.with_options({"image_volumes": [mount.target for mount in image_volumes]})
    return service.with_options(_stored_options(service, keys, config))


def _stored_options(service: Service, keys: ServiceKeys, config: Document) -> StoredOptions:
    """Return what the history has to keep of a service beside its definition. Empty values are left out."""
    options = StoredOptions()
    if keys.kind:
        options["kind"] = keys.kind
    if keys.kind == Kind.DATA and has_route(service.labels):
        options["follows_list"] = True
    if keys.snapshot is not None:
        options["snapshot"] = keys.snapshot
    if upstreams := _upstream_services(service, config):
        options["upstreams"] = upstreams
    if required := [mount.target for mount in service.mounts if mount.is_required and mount.storage is Storage.PATH]:
        options["required"] = sorted(required)
    if access := {mount.target: mount.access for mount in service.mounts if mount.access}:
        options["access"] = access
    if home := {mount.target: mount.in_home for mount in service.mounts if mount.in_home}:
        options["home"] = home
    return options


def _upstream_services(service: Service, config: Document) -> list[str]:
    """Return the services that this one's configuration files name as upstreams, by any of their host names."""
    upstream_hosts = service.image.upstreams.union(*(mount.upstreams for mount in service.mounts))
    if not upstream_hosts:
        return []
    upstreams = []
    for name, other in config["services"].items():
        host_names = {name, other.get("container_name")}
        for network in other.get("networks", {}).values():
            host_names.update((network or {}).get("aliases", ()))
        if name != service.name and upstream_hosts & host_names:
            upstreams.append(name)
    return upstreams


def _with_kind(service: Service, data: Collection[str], migrations: Collection[str]) -> Service:
    if service.name in migrations:
        return replace(service, kind=Kind.MIGRATION)
    if service.name in data:
        return replace(service, kind=Kind.DATA)
    return replace(service, kind=Kind.SITE if has_route(service.labels) else Kind.WORKER)


def _following_list(service: Service, listed: Collection[str]) -> Service:
    """Return a service of a project with `x-rosterd.data`. To be listed is the same as to have `kind: data`."""
    options = StoredOptions(follows_list=True)
    if service.name in listed:
        options["kind"] = Kind.DATA.value
    return service.with_options(options)


def _declared_or_guessed_data(
    config: Document, services: Mapping[str, Service], migrations: Collection[str]
) -> set[str]:
    """Return the data services of a project without `x-rosterd.data`."""
    declared = {name for name, service in services.items() if service.declared_kind == Kind.DATA}
    sites = {name for name, service in services.items() if has_route(service.labels)} - declared - set(migrations)
    return declared | guesses.guess_data(config, services, sites, migrations)


def _require_valid_list(listed: Collection[str], services: Mapping[str, Service], migrations: Collection[str]) -> None:
    """Raise Refused if `x-rosterd.data` names what cannot be data, or lacks what looks like a database."""
    key = f"{EXTENSION}.data"
    errors = []
    for name in listed:
        if name not in services:
            errors.append(f"{key} has {name!r}, which is no service: the project has {', '.join(services)}")
        elif services[name].declared_kind not in ("", Kind.DATA):
            kind = services[name].declared_kind
            errors.append(f"{name}: it is in {key}, but its {EXTENSION}.kind is {kind}: remove one of the two")
        elif name in migrations:
            errors.append(
                f"{name}: it is in {key}, but another service waits for its end: "
                f"take it off the list, or remove the condition {COMPLETED}"
            )
    for name, service in services.items():
        has_role = name in listed or name in migrations or service.declared_kind
        if not has_role and (signs := guesses.database_signs(service)):
            kind = Kind.SITE if has_route(service.labels) else Kind.WORKER
            errors.append(
                f"{name}: {signs}, but {key} lacks it: add it there. If a rollback may give it an older image, "
                f"give it `{EXTENSION}: {{kind: {kind}}}`"
            )
    if errors:
        raise Refused("\n".join(errors))


def _find_migrations(services: Mapping[str, Service]) -> set[str]:
    """Return the services that are declared as migrations, or for whose end another one waits."""
    migrations = set()
    for name, service in services.items():
        if service.declared_kind == Kind.MIGRATION:
            migrations.add(name)
        migrations.update(needed for needed, condition in service.needs.items() if condition == COMPLETED)
    return migrations & services.keys()


def _contradictions(project: Project, service: Service, unit: Collection[Service]) -> Iterator[str]:
    """Yield each way in which a service's `x-rosterd` contradicts the rest of the file, with the remedy."""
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
    if service.kind is not Kind.SITE:
        yield f"only a site can have {EXTENSION}.snapshot: remove the key"
    elif not any(mount.holds_data for part in unit for mount in part.mounts):
        yield f"{EXTENSION}.snapshot finds no writable mount to copy: put the data into a volume, or remove the key"
    elif service.order == "start-first":
        yield f"{EXTENSION}.snapshot has to stop the site first: remove the key, or `order: start-first`"
