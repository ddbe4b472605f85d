"""A Compose project as a release sees it: sites, migrations, services with data, and workers. Pure.

These values name no path of the machine that has read the project, so the history can keep them for a rollback.
"""

import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property, wraps
from typing import Any, Final, TypedDict, cast

from rosterd_ctl.project.graphs import inverted
from rosterd_node.registrar.containers import Container

Document = dict[str, Any]
"""A part of a Compose file, as `docker compose config` prints it."""

EXTENSION: Final = "x-rosterd"
COMPLETED: Final = "service_completed_successfully"
APP: Final = "app"
"""In `x-rosterd.kind` and in the plan: a worker that is released together with the site in front of it."""

_CONFIGURATION_SUFFIXES: Final = (".cfg", ".conf", ".env", ".ini", ".js", ".php", ".py", ".toml", ".yaml", ".yml")

CONTENT: Final = "content"
"""The name of a source that travels, in its archive and on a host."""

RELEASE_IMAGES: Final = "rosterd.invalid/release"
"""No registry can have this name, so Docker never pulls a stranger's image in the place of a missing one."""

_HOST_IN_URL: Final = re.compile(r"(?:@|//)([\w.-]+)(?=(?::\d+)?(?:/|$))")
_HOST_WITH_PORT: Final = re.compile(r"^([\w.-]+):\d+$")


class Kind(StrEnum):
    """In the order in which a release takes them."""

    DATA = "data"
    MIGRATION = "migration"
    SITE = "site"
    WORKER = "worker"


class Storage(StrEnum):
    VOLUME = "volume"
    """A volume of Docker. Without a source it is anonymous."""
    PATH = "path"
    """An absolute path of the host."""
    DATA = "data"
    """A relative folder that a service may write, or something in it. It never leaves its host."""
    SHIPPED = "shipped"
    """A relative source that is only read. It travels with the release."""
    SEEDED = "seeded"
    """A relative file that a service may write. It travels until that has happened."""


@dataclass(frozen=True, slots=True)
class Mount:
    storage: Storage
    source: str
    target: str
    is_writable: bool = True
    options: Document = field(default_factory=dict)
    digest: str = ""
    """Of the content that travels."""
    is_secret: bool = False
    has_local_content: bool = False
    upstreams: frozenset[str] = field(default=frozenset(), compare=False)
    """The hosts to which its files make a proxy pass requests. Only `Service.upstreams` is stored."""
    is_required: bool = field(default=False, compare=False)
    """Docker must not create its source. This field and the next ones are not stored, but lead to `Service.options`."""
    access: dict[str, int] = field(default_factory=dict, compare=False)
    """The `uid`, `gid` and `mode` of a secret or a config."""
    modes: dict[str, int] = field(default_factory=dict, compare=False)
    """Of its files in the checkout, by their names in the archive. That of a folder ends with a slash."""
    in_home: str = field(default="", compare=False)
    """Such as `~/data`, for a path of the host that the file writes with `${HOME}`."""

    @property
    def holds_data(self) -> bool:
        return self.is_writable and not self.source.endswith(".sock")

    @property
    def is_named_as_configuration(self) -> bool:
        """Only for advice. Any other file may be a database, which `:ro` would break."""
        return self.target.startswith("/etc/") or self.target.endswith(_CONFIGURATION_SUFFIXES)

    @property
    def store(self) -> tuple[Storage, str]:
        """Equal for the mounts through which services share files."""
        return self.storage, self.source


@dataclass(frozen=True, slots=True)
class LocalPath:
    """A path that Compose has resolved on this machine: of a service's mount, or of a volume's device."""

    relative: str
    absolute: str
    service: str = ""
    target: str = ""
    volume: str = ""


def bound_device(volume: Document) -> str:
    """Return the folder for which a volume is only another name, if any."""
    options = volume.get("driver_opts", {})
    is_bound = volume.get("driver", "local") == "local" and {"bind", "rbind"} & set(options.get("o", "").split(","))
    return str(options.get("device", "")) if is_bound else ""


@dataclass(frozen=True, slots=True)
class Image:
    """`name` is the one that plain Compose would run. `fingerprint` is the same on all engines, unlike the id."""

    name: str
    fingerprint: str
    ports: tuple[int, ...] = ()
    volumes: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    is_built: bool = False
    """By this project, so that no other one relies on its name."""
    upstreams: frozenset[str] = field(default=frozenset(), compare=False)
    """As for a mount."""
    date: str = field(default="", compare=False)
    """When it was built. It is not stored."""

    def __str__(self) -> str:
        return f"{self.name.partition('@')[0]}@{self.fingerprint[:8]}"

    def release_tag(self, project: str) -> str:
        return f"{RELEASE_IMAGES}:{project}.{self.fingerprint}"


_DETAILS: Final = ("required", "access", "seccomp")
"""The options that are a part of the container."""


class StoredOptions(TypedDict, total=False):
    """What a release keeps of a service beside Compose's own keys. It lies under `x-rosterd` in the definition.

    An older rosterctl passes on the keys that it does not know. A key may be added, and never renamed.
    A changed key makes a new version of the service only if it is among `_DETAILS`.
    """

    kind: str
    """Its own `x-rosterd.kind`, or `data` if the project's `x-rosterd.data` lists it."""
    follows_list: bool
    """`x-rosterd.data` has decided whether it is data, and no guess. `kind: data` beside a route counts as that."""
    asks_if_behind: bool
    """The history began with 0.7.0 or later, so no script expects half a release to pass without `--yes`."""
    snapshot: bool
    upstreams: list[str]
    required: list[str]
    """The targets whose sources Docker must not create."""
    access: dict[str, dict[str, int]]
    """`Mount.access`, by target."""
    home: dict[str, str]
    """`Mount.in_home`, by target."""
    owners: dict[str, Document]
    """The fields of an `Ownership`, by target."""
    seccomp: str
    """The content of its profile."""
    image_volumes: list[str]
    """The targets of its image's volumes, in whose place `volumes_from` may bring others."""
    proxy: dict[str, dict[str, str]]
    """The variables that Docker's client once gave to it, by host."""


@dataclass(frozen=True)
class Service:
    """`definition` has the keys of the Compose file that the other fields do not replace."""

    name: str
    definition: Document
    image: Image
    mounts: tuple[Mount, ...] = ()
    hosts: tuple[str, ...] = ()
    """Its own `x-rosterd.hosts`."""
    kind: Kind = Kind.WORKER

    @property
    def options(self) -> StoredOptions:
        """How it is released. Of these, only a change to the `details` needs a new container."""
        return cast("StoredOptions", dict(self.definition.get(EXTENSION, {})))

    @property
    def details(self) -> Document:
        """The options whose change needs a new container. They have a label of their own, which 0.5.0 has not set."""
        return {key: value for key, value in self.options.items() if key in _DETAILS}

    @property
    def required_mounts(self) -> list[str]:
        """The targets whose sources Docker must not create."""
        return list(self.options.get("required", ()))

    @property
    def declared_kind(self) -> str:
        """Its `x-rosterd.kind`; empty if the kind follows from the file, or from a guess."""
        return self.options.get("kind", "")

    @property
    def follows_list(self) -> bool:
        return bool(self.options.get("follows_list"))

    @property
    def takes_snapshot(self) -> bool:
        return bool(self.options.get("snapshot"))

    @property
    def upstreams(self) -> list[str]:
        """The services to which its configuration files pass requests."""
        return list(self.options.get("upstreams", ()))

    def with_options(self, options: StoredOptions) -> Service:
        """Return it with these options added, or replaced."""
        if not options:
            return self
        return replace(self, definition=self.definition | {EXTENSION: {**self.options, **options}})

    def without_details(self) -> Service:
        """Return it as 0.5.0 would have stored it."""
        options = {key: value for key, value in self.options.items() if key not in self.details}
        return replace(self, definition=self.container_definition).with_options(cast("StoredOptions", options))

    @property
    def container_definition(self) -> Document:
        return {key: value for key, value in self.definition.items() if key != EXTENSION}

    @property
    def labels(self) -> dict[str, str]:
        return {**self.image.labels, **self.definition.get("labels", {})}

    @property
    def environment(self) -> dict[str, str]:
        return {name: value for name, value in self.definition.get("environment", {}).items() if value is not None}

    @property
    def unset_variables(self) -> list[str]:
        """Those that the file lists without a value, and that have none where it was read."""
        return sorted(self.definition.get("environment", {}).keys() - self.environment.keys())

    @property
    def restart(self) -> str:
        """Its restart policy, in either spelling; empty if the file has none."""
        policy = self.definition.get("deploy", {}).get("restart_policy", {})
        return str(policy.get("condition") or self.definition.get("restart", ""))

    @property
    def networks(self) -> set[str]:
        return set() if "network_mode" in self.definition else set(self.definition.get("networks", ["default"]))

    @cached_property
    def needs(self) -> dict[str, str]:
        """The services that it depends on, each with its condition."""
        return {name: each["condition"] for name, each in self.definition.get("depends_on", {}).items()}

    @property
    def attached_to(self) -> set[str]:
        """The services whose very containers it uses: their network, processes or volumes."""
        modes = (self.definition.get(key, "") for key in ("network_mode", "pid", "ipc"))
        shared = {mode.removeprefix("service:") for mode in modes if mode.startswith("service:")}
        return shared | {each.partition(":")[0] for each in self.definition.get("volumes_from", ())}

    @property
    def replicas(self) -> int | None:
        """On each of its hosts; None if the file does not say."""
        count: int | None = self.definition.get("scale", self.definition.get("deploy", {}).get("replicas"))
        return count

    @property
    def version(self) -> object:
        """Equal for the same service from any checkout."""
        mounts = [(each.store, each.target, each.digest) for each in self.mounts]
        return self.container_definition, self.image.fingerprint, mounts

    @cached_property
    def offered_ports(self) -> tuple[int, ...]:
        """As for the registrar: the TCP ports of the image, or else those of the file."""
        exposed = (str(each).removesuffix("/tcp") for each in self.definition.get("expose", ()))
        ports = self.definition.get("ports", ())
        published = (port["target"] for port in ports if port.get("protocol", "tcp") == "tcp")
        return self.image.ports or tuple(sorted({*published, *(int(each) for each in exposed if each.isdigit())}))

    @cached_property
    def fixed_ports(self) -> list[Port]:
        published = (each for each in self.definition.get("ports", ()) if str(each.get("published")).isdigit())
        ports = (
            Port(each.get("host_ip", ""), int(each["published"]), each.get("protocol", "tcp")) for each in published
        )
        return [port for port in ports if port.number]

    def publishes_at(self, address: str) -> bool:
        return any(port.listens_at(address) for port in self.fixed_ports)

    @property
    def renumbers_ports(self) -> bool:
        """True if it publishes no port under its own number.

        An app dials one port on all hosts. On another host, that one may then be another project's database.
        """
        return all(port.get("published") != str(port["target"]) for port in self.definition.get("ports", ()))

    @property
    def order(self) -> str:
        return str(self.definition.get("deploy", {}).get("update_config", {}).get("order", ""))

    @property
    def writes_only_configuration(self) -> bool:
        """True if each of its writable mounts is named as configuration. It may lack `:ro`."""
        written = [mount for mount in self.mounts if mount.holds_data]
        return bool(written) and all(mount.is_named_as_configuration for mount in written)

    @property
    def stop_first_reason(self) -> str:
        """Why two versions of a site cannot run side by side; empty if they can."""
        networks = self.definition.get("networks", {}).values()
        written = [mount.target for mount in self.mounts if mount.holds_data]
        if self.fixed_ports:
            return "it has a fixed port"
        if any(each and each.keys() & {"ipv4_address", "ipv6_address"} for each in networks):
            return "it has a fixed address"
        if self.order == "stop-first":
            return "its update_config says so"
        if self.takes_snapshot:
            return "its data is copied for a snapshot"
        if self.order == "start-first" or not (written or "container_name" in self.definition):
            return ""
        return self._doubt_about_second_copy(written)

    def _doubt_about_second_copy(self, written: Collection[str]) -> str:
        if not written:
            return "it has a container_name (if two copies may run, set deploy.update_config.order: start-first)"
        # Any mount may have a database, so no second copy is advised.
        doubt = f"it may write {' and '.join(written)}"
        if self.writes_only_configuration and "container_name" not in self.definition:
            return f"{doubt} (if it only reads its mounts, add :ro to them)"
        return doubt

    @cached_property
    def connections(self) -> frozenset[str]:
        """The services that it depends on, and the names that it has as hosts in its variables."""
        names = set(self.needs)
        for variable, value in self.environment.items():
            names.update(_HOST_IN_URL.findall(value), _HOST_WITH_PORT.findall(value))
            if "HOST" in variable.upper():
                names.add(value)
        return frozenset(names)

    @cached_property
    def used_names(self) -> frozenset[str]:
        return self.connections.union(self.upstreams)

    def connects_to(self, other: str) -> bool:
        return other in self.connections

    def uses(self, other: str) -> bool:
        return other in self.used_names

    def to_container(self, project: str) -> Container:
        """Return what a registrar would see of it."""
        compose_labels = {"project": project, "service": self.name, "container-number": "1"}
        labels = self.labels | {f"com.docker.compose.{key}": value for key, value in compose_labels.items()}
        mode = self.definition.get("network_mode", "")
        return Container("0" * 64, f"{project}-{self.name}-1", labels, mark="0/0", network_mode=mode)


@dataclass(frozen=True, slots=True)
class Port:
    """A published port of a host."""

    address: str
    number: int
    protocol: str = "tcp"

    def listens_at(self, address: str) -> bool:
        return self.address in ("", "0.0.0.0", address)  # noqa: S104  it binds nothing

    def collides_with(self, other: Port) -> bool:
        is_same_port = (self.number, self.protocol) == (other.number, other.protocol)
        return is_same_port and (self.listens_at(other.address) or other.listens_at(self.address))


@dataclass(frozen=True, slots=True)
class External:
    """The names of the volumes and networks that are not a project's to delete. It is a part of the ledger's format."""

    volumes: tuple[str, ...] = ()
    networks: tuple[str, ...] = ()

    def __or__(self, other: External) -> External:
        volumes = {*self.volumes, *other.volumes}
        networks = {*self.networks, *other.networks}
        return External(tuple(sorted(volumes)), tuple(sorted(networks)))


@dataclass(frozen=True, slots=True)
class Project:
    """`volumes` are by their names on the engine, and `networks` by their keys in the file."""

    name: str
    services: dict[str, Service]
    volumes: Document = field(default_factory=dict)
    networks: Document = field(default_factory=dict)
    indexes: dict[object, Any] = field(default_factory=dict, init=False, compare=False, repr=False)
    """The results of the functions with `@project_index`. A changed copy begins without them."""

    def services_of_kind(self, kind: Kind) -> list[Service]:
        return list(_by_kind(self)[kind])

    def services_named(self, names: Iterable[str]) -> list[Service]:
        """Return those of these services that the project has, in its own order."""
        positions = _positions(self)
        return [self.services[name] for name in sorted(positions.keys() & names, key=positions.__getitem__)]

    def users_of(self, service: Service) -> list[str]:
        """Return the names of the services that use this one."""
        return _users(self).get(service.name, [])

    def attachers_of(self, service: Service) -> list[str]:
        """Return the names of the services that use this one's very container."""
        return _attachers(self).get(service.name, [])

    def with_services_of(self, other: Project, names: Collection[str]) -> Project:
        """Return it with these services as another version of the project has them, or lacks them."""
        own = {name: each for name, each in self.services.items() if name not in names}
        taken = {name: each for name, each in other.services.items() if name in names}
        return Project(self.name, own | taken, other.volumes | self.volumes, other.networks | self.networks)

    @property
    def version(self) -> object:
        """Equal for two projects between which a rollback would change nothing."""
        services = (*self.services_of_kind(Kind.SITE), *self.services_of_kind(Kind.WORKER))
        return {service.name: (service.version, service.details) for service in services}

    @property
    def external(self) -> External:
        volumes = (name for name, volume in self.volumes.items() if volume.get("external"))
        networks = (network["name"] for network in self.networks.values() if network.get("external"))
        return External(tuple(sorted(volumes)), tuple(sorted(networks)))

    def device_of(self, mount: Mount) -> str:
        return bound_device(self.volumes.get(mount.source, {})) if mount.storage is Storage.VOLUME else ""

    def data_of(self, service: Service) -> list[Mount]:
        """Return the mounts that tie a service to a host: it writes them, or reads what another one writes."""
        written = _written_stores(self)
        return [mount for mount in service.mounts if mount.store in written or mount.storage is Storage.DATA]


def project_index[T](build: Callable[[Project], T]) -> Callable[[Project], T]:
    """Run a function only once for each project, which keeps the result. Callers must not change that result.

    A question about one service uses such an index in place of a search through all services.
    """

    @wraps(build)
    def look_up(project: Project) -> T:
        if build not in project.indexes:
            project.indexes[build] = build(project)
        index: T = project.indexes[build]
        return index

    return look_up


@project_index
def _by_kind(project: Project) -> dict[Kind, list[Service]]:
    return {kind: [service for service in project.services.values() if service.kind is kind] for kind in Kind}


@project_index
def _positions(project: Project) -> dict[str, int]:
    return {name: position for position, name in enumerate(project.services)}


@project_index
def _users(project: Project) -> dict[str, list[str]]:
    return inverted({name: service.used_names for name, service in project.services.items()})


@project_index
def _attachers(project: Project) -> dict[str, list[str]]:
    return inverted({name: service.attached_to for name, service in project.services.items()})


@project_index
def _written_stores(project: Project) -> set[tuple[Storage, str]]:
    return {mount.store for service in project.services.values() for mount in service.mounts if mount.holds_data}
