"""The Compose file from which one host's containers are created, and whether a container matches it. Pure."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass

from rosterd_ctl.project.model import Document, Kind, Mount, Project, Service, Storage
from rosterd_ctl.release.placement import Placement, mounts_on
from rosterd_ctl.remote.running import DIGEST, IMAGE, PEERS, RELEASE, HostState


@dataclass(frozen=True, slots=True)
class Definitions:
    project: Project
    placement: Placement

    def mounts(self, service: Service, host: HostState) -> list[Mount]:
        return mounts_on(self.project.name, service, host, self.placement.layout)

    def remote_needs(self, service: Service, host: HostState) -> list[Service]:
        """Return the services that this one connects to, and that do not run on its host."""
        others = (each for name, each in self.project.services.items() if host not in self.placement.hosts[name])
        return [each for each in others if service.connects_to(each.name)]

    def remote_peers(self, service: Service, host: HostState) -> list[Service]:
        """Return the services of other hosts that this one could connect to, if they ran on its own."""
        peers = []
        for name, other in sorted(self.project.services.items()):
            hosts = self.placement.hosts[name]
            if hosts and host not in hosts and other.kind is not Kind.MIGRATION and other.networks & service.networks:
                peers.append(other)
        return peers

    def further_names(self, service: Service, host: HostState) -> dict[str, str]:
        """Return the address of each published peer to which the file shows no connection."""
        own = {re.split(r"[=:]", entry)[0] for entry in service.definition.get("extra_hosts", ())}
        names = {}
        for other in self.remote_peers(service, host):
            address = self.placement.hosts[other.name][0].address
            is_named = other.name in own or service.connects_to(other.name)
            if other.publishes_at(address) and not other.renumbers_ports and not is_named:
                names[other.name] = address
        return names

    def matches(self, labels: Mapping[str, str], service: Service, host: HostState) -> bool:
        """The further names are no part of the digest, so that a container of 0.5.0 stays current without them."""
        has_peers = labels.get(PEERS) in (None, json.dumps(self.further_names(service, host)))
        return (has_peers or service.kind is Kind.DATA) and labels.get(DIGEST) == self.digest(service, host)

    def digest(self, service: Service, host: HostState) -> str:
        """Return what is equal for two containers exactly if nothing of the service has changed between them."""
        anonymous = {mount.target for mount in service.mounts if not mount.source}
        mounts = [
            (each.target, each.is_writable, each.options, "" if each.target in anonymous else each.source)
            for each in self.mounts(service, host)
        ]
        definition = {key: value for key, value in service.of_container.items() if key != "depends_on"}
        networks = [self.project.networks[key]["name"] for key in sorted(definition.get("networks", ()))]
        parts = (definition, service.image.fingerprint, mounts, networks, self._extra_hosts(service, host))
        return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()

    def document(self, host: HostState, release: int) -> Document:
        """What the host has already is external in it, so that Compose cannot replace a network or a volume."""
        services = [each for name, each in self.project.services.items() if host in self.placement.hosts[name]]
        mounts = (mount for each in services for mount in self.mounts(each, host))
        volumes = {}
        for name in {mount.source for mount in mounts if mount.storage is Storage.VOLUME and mount.source}:
            has_existed = name in host.volumes or name in host.missing
            volumes[self._key_of(name)] = _external(name) if has_existed else self.project.volumes[name]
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
        definition = service.of_container
        marks = {RELEASE: str(release), IMAGE: str(service.image), DIGEST: self.digest(service, host)}
        names = self.further_names(service, host)
        marks[PEERS] = json.dumps(names)
        definition["labels"] = definition.get("labels", {}) | marks
        definition["image"] = service.image.tag_in(self.project.name)
        definition["pull_policy"] = "never"
        definition["environment"] = service.environment
        definition["volumes"] = [*definition.get("volumes", ()), *map(self._volume, self.mounts(service, host))]
        definition["extra_hosts"] = [*definition.get("extra_hosts", ()), *self._extra_hosts(service, host)]
        definition["extra_hosts"] += (f"{name}:{address}" for name, address in names.items())
        definition.pop("depends_on", None)  # the plan has the order, across hosts
        # The old container has the name until the release is kept.
        if (name := definition.pop("container_name", "")) and "networks" in definition:
            definition["networks"] = {
                key: _with_alias(each or {}, name) for key, each in definition["networks"].items()
            }
        return definition

    def _extra_hosts(self, service: Service, host: HostState) -> list[str]:
        """The name of a service on another host leads to that host, where its port is published."""
        published = [each.name for each in self.remote_needs(service, host) if each.fixed_ports]
        return [
            f"{name}:{self.placement.hosts[name][0].address}"
            for name in sorted(published)
            if self.placement.hosts[name]
        ]

    def _volume(self, mount: Mount) -> Document:
        volume = {"target": mount.target, "read_only": not mount.is_writable}
        if mount.storage is Storage.PATH:
            return volume | {"type": "bind", "source": mount.source, "bind": {"create_host_path": True} | mount.options}
        if mount.source:
            volume["source"] = self._key_of(mount.source)
        return volume | {"type": "volume", "volume": mount.options}

    def _key_of(self, volume: str) -> str:
        """Compose labels a volume with its key, and a later `docker compose up` compares that."""
        return str(self.project.volumes.get(volume, {}).get("x-key", volume))


def _external(name: str) -> Document:
    return {"name": name, "external": True}


def _with_alias(network: Document, alias: str) -> Document:
    return network | {"aliases": sorted({*network.get("aliases", ()), alias})}
