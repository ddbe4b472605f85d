"""Which container `exec` enters, and which one `run` creates. Pure."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.missing_data import require_data
from rosterd_ctl.planning.placement import placement_on
from rosterd_ctl.planning.rollback import with_own_migrations
from rosterd_ctl.planning.unasked_snapshots import may_take_snapshot
from rosterd_ctl.project.model import Document, Kind, Service
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.remote.serving import Serving
from rosterd_ctl.state.drift import refuse_partly_down
from rosterd_ctl.state.history import History

_REPLICA_KEYS: Final = ("ports", "restart", "scale", "hostname", "mac_address", "post_start", "pre_stop")
"""The keys that only a serving container may have. `hostname` is one, since Docker's DNS answers for it."""
_REPLICA_DEPLOY_KEYS: Final = ("replicas", "restart_policy")
_ENDPOINT_KEYS: Final = ("aliases", "ipv4_address", "ipv6_address", "link_local_ips", "mac_address")

Located = tuple[HostState, Container]


def require_known(service: str, known: Collection[str]) -> None:
    if not known:
        raise _nothing_runs()
    if service not in known:
        raise Refused(f"the released project has no service {service}: name one of {', '.join(sorted(known))}")


# --- exec --------------------------------------------------------------------------------------------------------


def enterable(service: str, hosts: Sequence[HostState], history: History, urls: Collection[str]) -> list[Located]:
    """Return a service's running containers in the order of `ps`. `urls` are those of `--on`. Raises Refused."""
    if not any(host.containers for host in hosts):
        raise _nothing_runs()
    require_known(service, {*history.services, *(container.service for host in hosts for container in host.containers)})
    running = [(host, container) for host in hosts for container in host.of(service) if container.status == "running"]
    if not running:
        is_data = service in history.services and history.services[service].kind is Kind.DATA
        other_way = (
            f"{rosterctl('restart', service)} starts it" if is_data else f"{rosterctl('run', service, 'sh')} needs none"
        )
        raise Refused(f"{service} has no running container: see {rosterctl('ps')}; {other_way}")
    allowed = _among([host for host, _ in running], urls, service)
    found = [(host, container) for host, container in running if host in allowed]
    return sorted(found, key=lambda located: (located[0].name, located[1].name))


def best_container(candidates: Sequence[Located], history: History, serving: Serving) -> Located:
    """Return the container to enter. One of the kept release comes first, since one on trial may soon be gone."""
    kept = {release.number for release in history.live_releases}

    def fitness(located: Located) -> tuple[bool, int, bool, bool]:
        _, container = located
        server = serving.server(container.id)
        is_served = bool(server and server.served_by and not server.is_closed)
        return container.release in kept, container.release or 0, is_served, container.health in ("", "healthy")

    return max(candidates, key=fitness)


def _among(hosts: Sequence[HostState], urls: Collection[str], service: str) -> list[HostState]:
    """Return those of a service's hosts that --on allows. Raises Refused if there is none."""
    allowed = [host for host in hosts if not urls or host.url in urls]
    if not allowed:
        raise Refused(f"{service} does not run on {', '.join(urls)}: give --on {hosts[0].url}")
    return allowed


# --- run ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class OneOff:
    """A further container of a service, as the kept release defines it."""

    definitions: Definitions
    service: Service
    host: HostState
    release: int

    @property
    def has_twin(self) -> bool:
        """True if a container shows that its files are on the host."""
        present = self.host.of(self.service.name)
        return any(self.definitions.matches(container.labels, self.service, self.host) for container in present)

    def document(self) -> Document:
        """Return its Compose file, which has no other service, so that Compose cannot touch one. Raises Refused."""
        document = self.definitions.document(self.host, self.release)
        definition = _without(document["services"][self.service.name], _REPLICA_KEYS)
        definition["healthcheck"] = {"disable": True}
        definition["volumes"] = [self._without_copy(use, document["volumes"]) for use in definition["volumes"]]
        if "deploy" in definition:
            definition["deploy"] = _without(definition["deploy"], _REPLICA_DEPLOY_KEYS)
        if "networks" in definition:
            networks = definition["networks"].items()
            definition["networks"] = {key: _without(network or {}, _ENDPOINT_KEYS) for key, network in networks}
        return document | {"services": {self.service.name: self._with_containers_for_services(definition)}}

    def _without_copy(self, use: Document, volumes: Document) -> Document:
        """Return a mount that leaves its volume as it is, if a container of the project has that volume.

        Otherwise Docker gives an empty volume the owner of the image's folder, which is often root.
        """
        if use.get("type") != "volume" or "source" not in use:
            return use
        name = volumes[use["source"]]["name"]
        if not any(mount.source == name for container in self.host.containers for mount in container.mounts.values()):
            return use
        return use | {"volume": use["volume"] | {"nocopy": True}}

    def _with_containers_for_services(self, definition: Document) -> Document:
        """Return a definition that names containers wherever it has named other services."""
        changed = _without(definition, ["links", "volumes_from"])
        for key in ("network_mode", "pid", "ipc"):
            kind, _, other = definition.get(key, "").partition(":")
            if kind == "service":
                changed[key] = f"container:{self._container_of(other)}"
        for entry in definition.get("volumes_from", ()):
            other, colon, mode = entry.partition(":")
            lender = entry if other == "container" else f"container:{self._container_of(other)}{colon}{mode}"
            changed.setdefault("volumes_from", []).append(lender)
        for entry in definition.get("links", ()):
            other, _, alias = entry.partition(":")
            link = f"{self._container_of(other)}:{alias or other}"
            changed["external_links"] = [*changed.get("external_links", ()), link]
        return changed

    def _container_of(self, other: str) -> str:
        if present := self.host.present(other):
            return present[0].name
        raise Refused(
            f"{self.service.name} needs a container of {other} on {self.host.name}: run {rosterctl('deploy')}"
        )


def one_off(
    name: str,
    hosts: Sequence[HostState],
    history: History,
    urls: Collection[str],
    *,
    has_command: bool,
    is_locked: bool = True,
) -> OneOff:
    """Return the container that `run` creates for a service. `urls` are those of `--on`. Raises Refused.

    Without `is_locked`, the run of an unfinished release has died, and will restore no snapshot.
    """
    if history.current is None or not any(host.containers for host in hosts):
        raise _nothing_runs()
    refuse_partly_down(hosts, history)
    release = history.live_releases[-1].number
    project = with_own_migrations(history.current, release, history)
    if name in history.services and name not in project.services:
        raise Refused(
            f"the history has only the {name} of a release that was rolled back: "
            f"check out the source that runs now, and run {rosterctl('deploy', name)}"
        )
    require_known(name, project.services)
    service = project.services[name]
    if service.kind is Kind.DATA:
        raise Refused(
            f"{name} has data, which a second container could damage: use {rosterctl('exec', name, 'COMMAND')}"
        )
    ends_by_itself = service.kind is Kind.MIGRATION or history.is_job(name)
    if not has_command and not ends_by_itself:
        raise Refused(f"this would start a second {name}: give a command, as in {rosterctl('run', name, 'sh')}")
    if service.kind is Kind.MIGRATION and not has_command:
        _require_decided(service, history)
        _require_serving_release(service, hosts, history)
    names = {other.name: _host_names(other, history) for other in project.services.values()}
    definitions = Definitions(project, placement_on(project, names, hosts, history.layout))
    placed = definitions.placement.hosts[name]
    if not placed:
        raise Refused(f"{name} belongs on {', '.join(names[name])}, which does not respond: check that host")
    host = max(_among(placed, urls, name), key=lambda host: host.name == history.layout.first_host)
    require_data(definitions.mounts(service, host), host)
    if is_locked and project.data_of(service) and _may_restore_snapshot(history):
        raise Refused(f"a release is under way, whose snapshot could take back what {name} writes: wait for its end")
    return OneOff(definitions, service, host, release)


def _require_decided(migration: Service, history: History) -> None:
    """Raise Refused while a release with another version of a migration is open, and may be the one that serves."""
    release = history.unfinished
    if release is None or release.is_restart:
        return
    other = release.services.get(migration.name)
    if other is None or other.version != migration.version:
        remedy = rosterctl("rollback") if release.rollback_to else rosterctl("deploy")
        raise Refused(
            f"release {release.number} is unfinished, and changes {migration.name}: wait for its end. "
            f"If its run has died, run {remedy} first"
        )


def _require_serving_release(migration: Service, hosts: Sequence[HostState], history: History) -> None:
    """Raise Refused if a partial release has brought a migration, and has left a site on an earlier release."""
    release = history.last_effective
    if not release or not release.project or not history.is_partial or migration.name not in release.hosts:
        return
    for site in release.project.services_of_kind(Kind.SITE):
        has_started = site.name in release.replaced
        running = {container.release or 0 for host in hosts for container in host.running(site.name)}
        if not has_started or max(running, default=release.number) < release.number:
            raise Refused(
                f"{migration.name} is of the partial release {release.number}, which {site.name} has not got: "
                f"run {rosterctl('deploy')} or {rosterctl('rollback')} first"
            )


def _may_restore_snapshot(history: History) -> bool:
    release = history.unfinished
    return release is not None and any(may_take_snapshot(release, name, history) for name in release.services)


def _host_names(service: Service, history: History) -> Sequence[str]:
    """Return where a service belongs, also if no release has started it, as with a migration that was skipped."""
    layout = history.layout
    own = [name for name, url in layout.urls.items() if url in service.hosts]
    return history.hosts_of(service.name) or layout.data_hosts.get(service.name) or own or [layout.first_host]


def _without(document: Document, keys: Collection[str]) -> Document:
    return {key: value for key, value in document.items() if key not in keys}


def _nothing_runs() -> Refused:
    return Refused(f"no release of this project runs on these hosts: {rosterctl('deploy')} starts one")
