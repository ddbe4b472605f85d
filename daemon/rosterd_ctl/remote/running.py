"""What a host has of a project, as values. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import Final

from rosterd_ctl.project.model import Document, Mount, Port, Storage
from rosterd_ctl.remote.serving import SHORT_ID

PROJECT: Final = "com.docker.compose.project"
SERVICE: Final = "com.docker.compose.service"
NUMBER: Final = "com.docker.compose.container-number"
ONE_OFF: Final = "com.docker.compose.oneoff"
CONFIG_HASH: Final = "com.docker.compose.config-hash"
RELEASE: Final = "org.rosterd.release"
IMAGE: Final = "org.rosterd.image"
DIGEST: Final = "org.rosterd.digest"
PEERS: Final = "org.rosterd.peers"
DETAILS: Final = "org.rosterd.details"

NETWORKS_WITHOUT_NAMES: Final = ("bridge", "host", "none")
"""Docker's DNS does not serve these."""

ROOT: Final = "/var/lib/rosterctl"


def lock_name(project: str) -> str:
    """Return the name of the container that runs on each host while a project is being released."""
    return f"rosterd-lock-{project}"


def project_folder(project: str) -> str:
    """Return the folder of a host that has a project's history, shipped files and new data folders."""
    return f"{ROOT}/projects/{project}"


@dataclass(frozen=True, slots=True)
class Healthcheck:
    """A container's HEALTHCHECK. `limit_s` is the longest that Docker takes to call a new container unhealthy."""

    command: tuple[str, ...] = ()
    timeout_s: float = 0.0
    start_period_s: float = 0.0
    limit_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Container:
    id: str
    name: str
    labels: Mapping[str, str]
    status: str = "running"
    exit_code: int = 0
    restarts: int = 0
    health: str = ""
    image_id: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
    mounts: Mapping[str, Mount] = field(default_factory=dict)
    """By target. Each is a volume or a path."""
    ports: tuple[Port, ...] = ()
    started_at: float = 0.0
    restart_policy: Document = field(default_factory=dict)
    healthcheck: Healthcheck = Healthcheck()
    health_output: str = field(default="", compare=False)
    """What Docker's last run of the HEALTHCHECK has printed, if that has failed."""
    networks: Mapping[str, frozenset[str]] = field(default_factory=dict, compare=False)
    """The names to which it answers, by network. The engine's list has no aliases, and only an inspection has."""
    command: tuple[str, ...] = field(default=(), compare=False)

    @property
    def short_id(self) -> str:
        return self.id[:SHORT_ID]

    @property
    def origin(self) -> str:
        return f"release {self.release}" if self.release else "plain Compose's version"

    @property
    def service(self) -> str:
        return self.labels.get(SERVICE, "")

    @property
    def release(self) -> int | None:
        """The release that has created it, or None if rosterctl has not."""
        number = self.labels.get(RELEASE, "")
        return int(number) if number.isdecimal() else None

    @property
    def is_running(self) -> bool:
        """Whether it runs. That includes a pause, and the time between two crashes that Docker restarts it from."""
        return self.status in ("running", "paused", "restarting")

    @property
    def has_completed(self) -> bool:
        return self.status == "exited" and self.exit_code == 0


@dataclass(frozen=True)
class HostState:
    """What one host has. `name` and `address` are those in the cluster, and `url` is the Compose file's name for it."""

    name: str
    url: str
    address: str
    has_balancer: bool = False
    containers: tuple[Container, ...] = ()
    neighbours: tuple[Container, ...] = ()
    """The containers of other projects, with names, labels, mounts, ports and networks."""
    fingerprints: Mapping[str, str] = field(default_factory=dict)
    image_environments: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """These two are by the ids of the containers' images."""
    image_dates: Mapping[str, str] = field(default_factory=dict)
    """When those and the `data_images` were built, by fingerprint."""
    volumes: Mapping[str, Document] = field(default_factory=dict)
    networks: Mapping[str, Document] = field(default_factory=dict)
    untouched: frozenset[str] = frozenset()
    """The paths of seeded files that no app has written."""
    now: float = float("inf")
    """By the host's own clock."""
    data: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """The recorded volume or path of each writable mount, by service and target."""
    tried_volumes: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """The same for the anonymous volumes of the last new containers, whose release may have been undone."""
    data_images: Mapping[str, str] = field(default_factory=dict)
    """The fingerprint of the image with which each service has last run."""
    missing: frozenset[str] = frozenset()
    """The recorded volumes and paths that are gone."""
    down_after: int | None = None
    """The last release before the latest `rosterctl down`."""
    restored: Mapping[str, int | None] = field(default_factory=dict)
    """The services that have not started since a restore, with the release whose data they have got."""

    def without_missing(self) -> HostState:
        """Forget the data that is gone, so that it is created anew."""
        data = {}
        for service, sources in self.data.items():
            data[service] = {target: source for target, source in sources.items() if source not in self.missing}
        return replace(self, data=data, missing=frozenset())

    def misplaced(self, container: Container) -> dict[str, str]:
        """Return, by target, the recorded data that a container of plain Compose has exchanged for other."""
        if container.release is not None:
            return {}
        in_use: set[str] = set()
        for replica in self.present(container.service):
            in_use.update(mount.source for mount in replica.mounts.values())
        recorded = self.data.get(container.service, {}).items()
        return {target: source for target, source in recorded if target in container.mounts and source not in in_use}

    @cached_property
    def _by_service(self) -> dict[str, list[Container]]:
        containers: dict[str, list[Container]] = {}
        for container in self.containers:
            containers.setdefault(container.service, []).append(container)
        return containers

    @cached_property
    def _by_name_or_port(self) -> dict[str | int, list[Container]]:
        containers: dict[str | int, list[Container]] = {}
        for container in self.containers:
            containers.setdefault(container.name, []).append(container)
            for port in container.ports:
                containers.setdefault(port.number, []).append(container)
        return containers

    def holders_of(self, name: str, ports: Iterable[Port]) -> list[Container]:
        """Return the project's containers that have this name, or the number of one of these ports."""
        keys: list[str | int] = [name, *(port.number for port in ports)]
        return [container for key in keys for container in self._by_name_or_port.get(key, ())]

    def all_of(self, service: str) -> list[Container]:
        """Return the containers of a service, with those that were only created."""
        return list(self._by_service.get(service, ()))

    def of(self, service: str) -> list[Container]:
        """Return the containers of a service that have ever run."""
        return [container for container in self.all_of(service) if container.status != "created"]

    def running(self, service: str) -> list[Container]:
        return [container for container in self.of(service) if container.is_running]

    def present(self, service: str) -> list[Container]:
        """Return the containers that show how a service is set up now."""
        return self.running(service) or self.of(service)


def parse_container(inspected: Document) -> Container:
    """Return the container that `docker inspect` describes."""
    state = inspected["State"]
    return Container(
        id=inspected["Id"],
        name=inspected["Name"].removeprefix("/"),
        labels=inspected["Config"]["Labels"] or {},
        status=state["Status"],
        exit_code=state["ExitCode"],
        restarts=inspected["RestartCount"],
        health=(state.get("Health") or {}).get("Status", ""),
        started_at=datetime.fromisoformat(state["StartedAt"]).timestamp(),
        restart_policy=inspected["HostConfig"]["RestartPolicy"],
        healthcheck=parse_healthcheck(inspected["Config"]),
        health_output=_failed_probe_output(state),
        image_id=inspected["Image"],
        environment=parse_environment(inspected),
        mounts=_parse_mounts(inspected),
        ports=_parse_port_bindings(inspected["HostConfig"].get("PortBindings") or {}),
        networks=_parse_networks(inspected, inspected["Name"].removeprefix("/"), inspected["Config"].get("Hostname")),
        command=(*(inspected["Config"].get("Entrypoint") or ()), *(inspected["Config"].get("Cmd") or ())),
    )


def _parse_networks(described: Document, *names: str | None) -> dict[str, frozenset[str]]:
    """Return a container's aliases on each network, with these names that it has on all of them."""
    networks = {}
    for network, endpoint in ((described.get("NetworkSettings") or {}).get("Networks") or {}).items():
        if network not in NETWORKS_WITHOUT_NAMES:
            aliases = (endpoint or {}).get("Aliases") or ()
            networks[network] = frozenset(name for name in (*names, *aliases) if name)
    return networks


def _parse_port_bindings(bindings: Document) -> tuple[Port, ...]:
    """Return the fixed ports of the host that a container publishes, without those that Docker chooses."""
    ports = []
    for container_port, published in bindings.items():
        _, _, protocol = container_port.partition("/")
        fixed = [binding for binding in published or () if binding["HostPort"].isdigit()]
        ports += [Port(binding["HostIp"], int(binding["HostPort"]), protocol) for binding in fixed]
    return tuple(ports)


def _failed_probe_output(state: Document) -> str:
    probes = (state.get("Health") or {}).get("Log")
    if not probes or probes[-1]["ExitCode"] == 0:
        return ""
    return probes[-1]["Output"].strip() or f"no output, and exit code {probes[-1]['ExitCode']}"


def parse_healthcheck(config: Document) -> Healthcheck:
    """Return a container's HEALTHCHECK. Docker has times in nanoseconds, and 0 for its defaults."""
    check = config.get("Healthcheck") or {}
    interval_s = check.get("Interval", 0) / 1e9 or 30.0
    timeout_s = check.get("Timeout", 0) / 1e9 or 30.0
    start_period_s = check.get("StartPeriod", 0) / 1e9
    kind, *command = check.get("Test") or ["NONE"]
    if kind == "NONE":
        return Healthcheck(start_period_s=start_period_s, limit_s=start_period_s)
    if kind == "CMD-SHELL":
        command = [*(config.get("Shell") or ("/bin/sh", "-c")), *command]
    limit_s = start_period_s + (check.get("Retries") or 3) * (interval_s + timeout_s)
    return Healthcheck(tuple(command), timeout_s, start_period_s, limit_s)


def parse_neighbour(listed: Document) -> Container:
    """Return a container from the engine's list, which has only its name, labels, state, mounts, ports and networks."""
    published = [port for port in listed["Ports"] or () if "PublicPort" in port]
    ports = tuple(Port(port["IP"], port["PublicPort"], port["Type"]) for port in published)
    # A link gives it further names, such as /web/db.
    name = min(listed["Names"] or [""], key=lambda name: name.count("/")).removeprefix("/")
    labels = listed["Labels"] or {}
    networks = _parse_networks(listed, name, labels.get(SERVICE) if labels.get(ONE_OFF) == "False" else None)
    return Container(
        listed["Id"], name, labels, listed["State"], mounts=_parse_mounts(listed), ports=ports, networks=networks
    )


def parse_environment(inspected: Document) -> dict[str, str]:
    """Return the variables of a container or an image."""
    assignments = (inspected["Config"] or {}).get("Env") or ()
    return dict(assignment.split("=", 1) for assignment in assignments if "=" in assignment)


def _parse_mounts(described: Document) -> dict[str, Mount]:
    """Return a container's volumes and paths, by target."""
    mounts = described["Mounts"] or ()
    return {mount["Destination"]: _parse_mount(mount) for mount in mounts if mount["Type"] != "tmpfs"}


def _parse_mount(inspected: Document) -> Mount:
    if inspected["Type"] == "volume":
        return Mount(Storage.VOLUME, inspected["Name"], inspected["Destination"], inspected["RW"])
    return Mount(Storage.PATH, inspected["Source"], inspected["Destination"], inspected["RW"])
