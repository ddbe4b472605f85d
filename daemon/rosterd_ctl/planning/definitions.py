"""The Compose file from which one host's containers are created, and whether a container matches it. Pure."""

import hashlib
import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from rosterd_ctl.planning.placement import Placement, mounts_on, owned_path
from rosterd_ctl.planning.source_index import SourceIndex
from rosterd_ctl.project.model import EXTENSION, Document, Kind, Mount, Project, Service, Storage
from rosterd_ctl.project.normalize import normalized
from rosterd_ctl.remote.running import DETAILS, DIGEST, IMAGE, PEERS, RELEASE, Container, HostState, project_folder


@dataclass(frozen=True)
class Definitions:
    """A project as it is placed on the hosts."""

    project: Project
    placement: Placement
    without_details: Collection[str] = ()
    """The services whose new containers get no label for `Service.details`, like those of 0.5.0 that they replace."""

    def mounts(self, service: Service, host: HostState) -> list[Mount]:
        """Return a service's mounts on one host, as volumes and absolute paths."""
        return mounts_on(self.project.name, service, host, self.placement.layout)

    def started_mounts(self, service: Service, host: HostState, *, keeps_container: bool) -> list[Mount]:
        """Return the mounts with which a service starts on a host."""
        if keeps_container:
            return [mount for container in host.of(service.name) for mount in container.mounts.values()]
        return self.mounts(service, host)

    def writers_on(self, host: HostState) -> dict[str, set[str]]:
        """Return the services that get each volume or path of a host writable."""
        writers: dict[str, set[str]] = {}
        for service in self.project.services_named(self._services_by_host.get(host.name, ())):
            for mount in self.mounts(service, host):
                if mount.holds_data:
                    writers.setdefault(mount.source, set()).add(service.name)
        return writers

    @cached_property
    def source_indexes(self) -> dict[str, SourceIndex]:
        """What the services mount, or will mount, by the name of the host."""
        used_hosts = {host.name: host for hosts in self.placement.hosts.values() for host in hosts}
        return {name: self._source_index(host) for name, host in used_hosts.items()}

    def _source_index(self, host: HostState) -> SourceIndex:
        index = SourceIndex()
        for service in self.project.services_named(self._services_by_host[host.name]):
            for mount in self.mounts(service, host):
                index.add(service.name, mount.source)
        for container in host.containers:
            for mount in container.mounts.values():
                index.add(container.service, mount.source)
        return index

    def borrowed(self, service: Service, host: HostState) -> set[str]:
        """Return the volumes of a service's image in whose place `volumes_from` brings others."""
        image_volumes = service.options.get("image_volumes")
        return self._lent_to(service, host).intersection(image_volumes) if image_volumes else set()

    def _lent_to(self, service: Service, host: HostState) -> set[str]:
        targets: set[str] = set()
        entries = list(service.definition.get("volumes_from", ()))
        for entry in entries:
            if lender := self.project.services.get(entry.partition(":")[0]):
                targets.update(mount.target for mount in lender.mounts)
                entries += [further for further in lender.definition.get("volumes_from", ()) if further not in entries]
            else:
                targets.update(target for container in lenders(entry, host) for target in container.mounts)
        return targets

    def new_device(self, mount: Mount, host: HostState) -> str:
        """Return the folder that a release has to create for a volume, if any."""
        device = self.project.device_of(mount)
        is_new = mount.source not in host.volumes and mount.source not in host.missing
        return device if is_new and device.startswith(f"{project_folder(self.project.name)}/") else ""

    def remote_needs(self, service: Service, host: HostState) -> list[Service]:
        """Return the services that this one connects to, and that do not run on its host."""
        needed = self.project.services_named(service.connections)
        return [other for other in needed if host not in self.placement.hosts[other.name]]

    def remote_peers(self, service: Service, host: HostState, among: set[str]) -> list[Service]:
        """Return the services of other hosts that this one could connect to, if they ran on its own."""
        remote = among - self._services_by_host.get(host.name, set())
        networks = service.networks
        peers = []
        for name in sorted(self.project.services.keys() & remote):
            other = self.project.services[name]
            if self.placement.hosts[name] and other.kind is not Kind.MIGRATION and other.networks & networks:
                peers.append(other)
        return peers

    @cached_property
    def _services_by_host(self) -> dict[str, set[str]]:
        services: dict[str, set[str]] = {}
        for name, hosts in self.placement.hosts.items():
            for host in hosts:
                services.setdefault(host.name, set()).add(name)
        return services

    def further_names(self, service: Service, host: HostState) -> dict[str, str]:
        """Return the address of each published peer to which the file shows no connection."""
        own = {re.split(r"[=:]", entry)[0] for entry in service.definition.get("extra_hosts", ())}
        peers = self.remote_peers(service, host, self._published - own - service.connections)
        return {peer.name: self.placement.hosts[peer.name][0].address for peer in peers}

    @cached_property
    def _published(self) -> set[str]:
        """The services that other hosts can reach at a port's own number."""
        published = set()
        for name, service in self.project.services.items():
            hosts = self.placement.hosts[name]
            if hosts and service.publishes_at(hosts[0].address) and not service.renumbers_ports:
                published.add(name)
        return published

    def matches(self, labels: Mapping[str, str], service: Service, host: HostState) -> bool:
        """Return whether a container with these labels has the present definition.

        Further names and details are no part of the digest, so that a container of 0.5.0 stays current.
        """
        if labels.get(DETAILS) not in (None, _hash(service.details)):
            return False
        has_peers = labels.get(PEERS) in (None, json.dumps(self.further_names(service, host)))
        return (has_peers or service.kind is Kind.DATA) and labels.get(DIGEST) == self.digest(service, host)

    def digest(self, service: Service, host: HostState) -> str:
        """Return what is equal for two containers exactly if nothing of the service has changed between them."""
        anonymous = {mount.target for mount in service.mounts if not mount.source}
        mounts = [
            (each.target, each.is_writable, each.options, "" if each.target in anonymous else each.source)
            for each in self.mounts(service, host)
        ]
        definition = {key: value for key, value in service.container_definition.items() if key != "depends_on"}
        networks = [self.project.networks[key]["name"] for key in sorted(definition.get("networks", ()))]
        parts = (definition, service.image.fingerprint, mounts, networks, self._extra_hosts(service, host))
        return _hash(parts)

    def document(self, host: HostState, release: int) -> Document:
        """Return the Compose file of one host.

        What the host has already is external in it, so that Compose cannot replace a network or a volume.
        """
        services = [each for name, each in self.project.services.items() if host in self.placement.hosts[name]]
        mounts = (mount for each in services for mount in self.mounts(each, host))
        volumes = {}
        for name in {mount.source for mount in mounts if mount.storage is Storage.VOLUME and mount.source}:
            has_existed = name in host.volumes or name in host.missing
            volumes[self._volume_key(name)] = _external(name) if has_existed else self.project.volumes[name]
        networks = {}
        for key in {key for each in services for key in each.definition.get("networks", ())}:
            network = self.project.networks[key]
            networks[key] = _external(network["name"]) if network["name"] in host.networks else network
        return {
            "name": self.project.name,
            "services": {each.name: self._service(each, host, release) for each in services},
            "volumes": volumes,
            "networks": networks,
        }

    def _service(self, service: Service, host: HostState, release: int) -> Document:
        """Return the definition of a service in that file."""
        definition = normalized(service.container_definition)
        own_labels = {RELEASE: str(release), IMAGE: str(service.image), DIGEST: self.digest(service, host)}
        names = self.further_names(service, host)
        own_labels[PEERS] = json.dumps(names)
        if service.name not in self.without_details:
            own_labels[DETAILS] = _hash(service.details)
        definition["labels"] = definition.get("labels", {}) | own_labels
        definition["image"] = service.image.release_tag(self.project.name)
        definition["pull_policy"] = "never"
        definition["environment"] = kept_proxy(service, host) | service.environment
        if profile := service.details.get("seccomp"):
            definition[EXTENSION] = {"seccomp": profile}
        definition["volumes"] = [*definition.get("volumes", ()), *self._volumes(service, host)]
        definition["extra_hosts"] = [*definition.get("extra_hosts", ()), *self._extra_hosts(service, host)]
        definition["extra_hosts"] += (f"{name}:{address}" for name, address in names.items())
        definition.pop("depends_on", None)  # the plan has the order, across hosts
        # The old container has the name until the release is kept.
        if (name := definition.pop("container_name", "")) and "networks" in definition:
            networks = definition["networks"]
            definition["networks"] = {key: _with_alias(network or {}, name) for key, network in networks.items()}
        return definition

    def _extra_hosts(self, service: Service, host: HostState) -> list[str]:
        """Return the entries that lead the name of a service on another host to its published port."""
        published = [each.name for each in self.remote_needs(service, host) if each.fixed_ports]
        return [
            f"{name}:{self.placement.hosts[name][0].address}"
            for name in sorted(published)
            if self.placement.hosts[name]
        ]

    def _volumes(self, service: Service, host: HostState) -> Iterator[Document]:
        borrowed = self.borrowed(service, host)
        for mount, placed in zip(service.mounts, self.mounts(service, host), strict=True):
            if mount.storage is Storage.SHIPPED:
                yield self._volume(service, replace(placed, source=owned_path(self.project.name, service, mount)))
            elif mount.target not in borrowed:
                yield self._volume(service, placed)

    def _volume(self, service: Service, mount: Mount) -> Document:
        volume = {"target": mount.target, "read_only": not mount.is_writable}
        if mount.storage is Storage.PATH:
            bind = mount.options | {"create_host_path": mount.target not in service.required_mounts}
            return volume | {"type": "bind", "source": mount.source, "bind": bind}
        if mount.source:
            volume["source"] = self._volume_key(mount.source)
        return volume | {"type": "volume", "volume": mount.options}

    def _volume_key(self, volume: str) -> str:
        """Return the key of a volume in the Compose file.

        Compose labels a volume with its key, and a later `docker compose up` compares that.
        """
        return str(self.project.volumes.get(volume, {}).get("x-key", volume))


def lenders(entry: str, host: HostState) -> list[Container]:
    """Return the containers that an entry of `volumes_from` names."""
    name = entry.removeprefix("container:").partition(":")[0]
    if entry.startswith("container:"):
        return [container for container in (*host.neighbours, *host.containers) if container.name == name]
    return host.of(name)


def kept_proxy(service: Service, host: HostState) -> dict[str, str]:
    """Return the variables that it once got from Docker's client. A further host gets those of another."""
    by_host: dict[str, dict[str, str]] = service.options.get("proxy", {})
    if host.name in by_host or host.of(service.name):
        return by_host.get(host.name, {})
    return next(iter(by_host.values()), {})


def _hash(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()


def _external(name: str) -> Document:
    return {"name": name, "external": True}


def _with_alias(network: Document, alias: str) -> Document:
    return network | {"aliases": sorted({*network.get("aliases", ()), alias})}
