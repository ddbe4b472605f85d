"""Envoy with files that an operator edits while it runs: listeners, routes, clusters and certificates.

Each certificate is a secret in its own file (SDS). A new one also needs a filter chain in the file of the listeners
(LDS). A new host name is a line in the file of the routes (RDS). A new service needs a line there and one in the file
of the clusters (CDS). All services have the same server, from the file of the endpoints (EDS).
"""

import json
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from cryptography.hazmat.primitives.serialization import Encoding

from testbed.authority import Issued, authority
from testbed.loopback import free_address, is_free
from tools.bench.children import WEB_PORT, WebFarm
from tools.bench.contenders.contender import end, replace
from tools.bench.contenders.envoy import TYPES, Json, endpoint, http_manager, route_to, socket_address, started
from tools.bench.first_answers import host_of, leads_to, shows
from tools.bench.waiting import until

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Iterable, Iterator, Sequence
    from pathlib import Path

_PORT, _TLS_PORT = 8080, 8443


@dataclass
class EditedEnvoy:
    """The proxy and the current content of its files."""

    address: str
    shop: str
    """The address of the shop's server."""
    folder: Path
    """The directory of the files."""
    names: dict[str, list[str]] = field(default_factory=lambda: {"host": ["shop"], "service": []})
    """The hosts of the shop, and the other services."""
    _sites: dict[str, None] = field(default_factory=dict)
    _authority: Issued = field(default_factory=authority)
    _version: int = 0
    _process: subprocess.Popen[bytes] | None = None

    @property
    def target(self) -> tuple[str, int]:
        """The address and port for plain HTTP."""
        return self.address, _PORT

    def start(self) -> None:
        """Start Envoy with the current files."""
        assignment = {"cluster_name": "shop", "endpoints": [{"lb_endpoints": [endpoint(self.shop)]}]}
        self._write("endpoints", "config.endpoint.v3.ClusterLoadAssignment", [assignment])
        self.write_settings()
        self._write_listeners()
        dynamic = {"lds_config": self._source("listeners"), "cds_config": self._source("clusters")}
        bootstrap = {"node": {"id": "bench", "cluster": "bench"}, "dynamic_resources": dynamic}
        self._process = started(self.folder, bootstrap)
        until(lambda: not is_free(self.address, _PORT) and not is_free(self.address, _TLS_PORT), "envoy to listen")

    def stop(self) -> None:
        """Stop Envoy, if it was started."""
        end(self._process)

    def worker(self) -> int:
        """Return the pid of Envoy, which never changes."""
        if self._process is None:
            raise RuntimeError("envoy was not started")
        return self._process.pid

    def write_settings(self) -> None:
        """Write the clusters, and then the routes that use them."""
        hosts = {"shop": self.names["host"], **{name: [name] for name in self.names["service"]}}
        self._write("clusters", "config.cluster.v3.Cluster", [self._cluster(name) for name in hosts])
        routes = [
            {"name": name, "domains": [*map(host_of, found)], "routes": [{"match": {"prefix": "/"}, **route_to(name)}]}
            for name, found in hosts.items()
        ]
        self._write("routes", "config.route.v3.RouteConfiguration", [{"name": "routes", "virtual_hosts": routes}])

    def renew(self, name: str) -> bytes:
        """Write a new certificate for a host name, and return it as clients will receive it."""
        issued = self._authority.issue(host_of(name))
        certificate = {
            "certificate_chain": {"inline_string": (issued.pem + issued.chain).decode()},
            "private_key": {"inline_string": issued.key_pem.decode()},
        }
        secret = {"name": name, "tls_certificate": certificate}
        self._write(name, "extensions.transport_sockets.tls.v3.Secret", [secret])
        if name not in self._sites:
            self._sites[name] = None
            if self._process is not None:
                self._write_listeners()
        return issued.certificate.public_bytes(Encoding.DER)

    def is_shown(self, certificate: bytes, name: str) -> bool:
        """Return True if a client that requests this name gets this certificate."""
        return shows((self.address, _TLS_PORT), certificate, name)

    def leads_to_shop(self, name: str) -> bool:
        """Return True if the shop's server answers a request for this host."""
        return leads_to(self.target, name, self.shop)

    # --- files ----------------------------------------------------------------------------------------------------

    def _write(self, name: str, kind: str, resources: Sequence[Json]) -> None:
        self._version += 1
        typed = [{"@type": f"{TYPES}.{kind}", **resource} for resource in resources]
        replace(self.folder / f"{name}.json", json.dumps({"version_info": str(self._version), "resources": typed}))

    def _source(self, name: str) -> Json:
        return {"resource_api_version": "V3", "path_config_source": {"path": str(self.folder / f"{name}.json")}}

    def _cluster(self, name: str) -> Json:
        return {
            "name": name,
            "type": "EDS",
            "connect_timeout": "1s",
            "eds_cluster_config": {"service_name": "shop", "eds_config": self._source("endpoints")},
        }

    def _write_listeners(self) -> None:
        manager = http_manager({"rds": {"route_config_name": "routes", "config_source": self._source("routes")}})
        chains = [{"filters": [manager], **self._secured(name)} for name in self._sites]
        names = {"name": "envoy.filters.listener.tls_inspector", "typed_config": {"@type": _INSPECTOR}}
        listeners = [
            {"address": socket_address(self.address, _PORT), "filter_chains": [{"filters": [manager]}]},
            {
                "address": socket_address(self.address, _TLS_PORT),
                "listener_filters": [names],
                "filter_chains": chains,
            },
        ]
        named = [{"name": f"traffic-{number}", **listener} for number, listener in enumerate(listeners)]
        self._write("listeners", "config.listener.v3.Listener", named)

    def _secured(self, name: str) -> Json:
        """Return the part of a filter chain with the certificate for a name."""
        secrets = [{"name": name, "sds_config": self._source(name)}]
        context = {
            "@type": f"{TYPES}.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
            "common_tls_context": {"tls_certificate_sds_secret_configs": secrets},
        }
        return {
            "name": name,
            "filter_chain_match": {"server_names": [host_of(name)]},
            "transport_socket": {"name": "envoy.transport_sockets.tls", "typed_config": context},
        }


_INSPECTOR = f"{TYPES}.extensions.filters.listener.tls_inspector.v3.TlsInspector"


@contextmanager
def edited_envoy(directory: Path, names: Iterable[str]) -> Iterator[EditedEnvoy]:
    """Run Envoy with the shop's server, and certificates for these names."""
    directory.mkdir()
    with WebFarm() as farm:
        shop = free_address(WEB_PORT)
        farm.open(shop)
        envoy = EditedEnvoy(free_address(_PORT, _TLS_PORT), shop, directory)
        for name in names:
            envoy.renew(name)
        try:
            envoy.start()
            yield envoy
        finally:
            envoy.stop()
