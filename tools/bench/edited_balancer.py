"""A balancer with files that an operator edits while it runs: host names, services and certificates.

By default, rosterd applies all changes at run time. Alternatively, each change causes a reload: for settings with
`proxy.apply_mode`, and for certificates as in a setup without `[tls]`, where a deploy hook reloads HAProxy and waits
for the end of the reload.
"""

import json
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from cryptography.hazmat.primitives.serialization import Encoding

from testbed.authority import Issued, authority
from tools.bench.children import WEB_PORT
from tools.bench.contenders.contender import replace
from tools.bench.contenders.rosterd import RosterdReload
from tools.bench.contenders.shipped import master_reloads, worker_pid
from tools.bench.first_answers import host_of, leads_to, shows
from tools.bench.played_cluster import PlayedCluster, played_cluster
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from pathlib import Path

    from testbed.haproxy_process import HAProxyProcess
    from tools.bench.contenders.contender import Contender

ZONE = "near"
"""The balancer's own zone."""

TLS_PORT = 8443


def settings_with(first: str, hosts: Iterable[str], services: Iterable[str]) -> str:
    """Return the settings `first` with a service `shop`, which has these hosts, and services with one host each.

    All of them have the servers of the shop.
    """
    others = (_service(name, [name]) for name in services)
    return "".join((first, _service("shop", hosts), *others))


def _service(name: str, hosts: Iterable[str]) -> str:
    found = json.dumps([*map(host_of, hosts)])
    return f'\n[[services]]\nname = "{name}"\nmatch = {{ role = "shop" }}\nport = {WEB_PORT}\nhosts = {found}\n'


@dataclass
class EditedBalancer:
    """The balancer and the current content of its files."""

    cluster: PlayedCluster
    shop: str
    """The address of the shop's server."""
    folder: Path
    """The directory of the certificates."""
    names: dict[str, list[str]] = field(default_factory=lambda: {"host": ["shop"], "service": []})
    """The hosts of the shop, and the other services."""
    _authority: Issued = field(default_factory=authority)
    _first: str = ""
    _reloads_for_certificates: bool = False

    @property
    def address(self) -> str:
        """The address for the traffic."""
        return self.cluster.haproxy.address

    def follow_live(self) -> None:
        """Make rosterd follow the certificates, and prefer servers in the balancer's own zone."""
        settings = self.cluster.daemon.settings.read_text(encoding="utf-8")
        tls = f'[tls]\ncertificates = "{self.folder}"\nbind = "{self.address}:{TLS_PORT}"\nredirect = false\n'
        self._first = settings.replace("[[services]]", f"{tls}[[services]]") + 'prefer = "zone"\n'

    def follow_by_reloads(self) -> None:
        """Make HAProxy read the certificates itself at its start."""
        self._first = self.cluster.daemon.settings.read_text(encoding="utf-8")
        self._reloads_for_certificates = True
        template, bind = self.cluster.daemon.template, "{% block frontend %}\n"
        text = template.read_text(encoding="utf-8")
        replace(template, text.replace(bind, f"{bind}    bind {self.address}:{TLS_PORT} ssl crt {self.folder}\n"))

    def write_settings(self) -> None:
        """Write the settings with the current names."""
        replace(self.cluster.daemon.settings, settings_with(self._first, self.names["host"], self.names["service"]))

    def renew(self, name: str) -> bytes:
        """Write a new certificate for a host name, and return it as clients will receive it."""
        issued = self._authority.issue(host_of(name))
        replace(self.folder / f"{name}.pem", issued.bundle.decode())
        certificate = issued.certificate.public_bytes(Encoding.DER)
        if self._reloads_for_certificates and self.cluster.haproxy.workers():
            until(self._reload, "HAProxy to reload")
            until(partial(self.is_shown, certificate, name), f"the certificate of {name}")
        return certificate

    def _reload(self) -> bool:
        """Reload HAProxy. Return False if it accepts no commands because of its last reload."""
        with suppress(OSError):
            self.cluster.haproxy.ask("reload", self.cluster.haproxy.master_socket)
            return True
        return False

    def is_shown(self, certificate: bytes, name: str) -> bool:
        """Return True if a client that requests this name gets this certificate."""
        return shows((self.address, TLS_PORT), certificate, name)

    def leads_to_shop(self, name: str) -> bool:
        """Return True if the shop's server answers a request for this host."""
        return leads_to((self.address, self.cluster.haproxy.port), name, self.shop)

    def worker(self) -> int:
        """Return the pid of HAProxy's worker."""
        return self._read_number(worker_pid)

    def reloads(self) -> int:
        """Return how often HAProxy was reloaded."""
        return self._read_number(master_reloads)

    def _read_number(self, question: Callable[[HAProxyProcess], int]) -> int:
        """Read a number from HAProxy. The question is repeated while HAProxy is busy with a reload."""

        def ask() -> tuple[int] | None:
            with suppress(OSError, StopIteration, RuntimeError):
                return (question(self.cluster.haproxy),)
            return None

        (answer,) = until(ask, "HAProxy to answer")
        return answer


@contextmanager
def edited_balancer(
    directory: Path, members: int, names: Iterable[str], contender_type: type[Contender]
) -> Iterator[EditedBalancer]:
    """Run a balancer with these members outside its zone, the shop's server, and certificates for these names."""
    folder = directory / "certificates"
    folder.mkdir(parents=True)
    is_by_reload = contender_type is RosterdReload
    with played_cluster(directory, members, RosterdReload.environ if is_by_reload else {}) as cluster:
        (shop,) = cluster.new_web_servers(1)
        own = cluster.haproxy.address
        cluster.agent.join(shop, role="shop")
        cluster.agent.join(own, role="balancer", zone=ZONE)
        cluster.agent.own(own)
        balancer = EditedBalancer(cluster, shop, folder)
        if is_by_reload:
            balancer.follow_by_reloads()
        else:
            balancer.follow_live()
        for name in names:
            balancer.renew(name)
        balancer.write_settings()
        cluster.daemon.start_both()
        yield balancer
