"""A balancer with automatic certificates from a test CA."""

import http.client
import socket
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from testbed.authority import authority
from testbed.balancer import Balancer, until
from testbed.handshake import certificate_shown
from tests.faults.pebble import Pebble

PORT = 8443
A, B, C = "a.example.org", "b.example.org", "c.example.org"


class Site(Balancer):
    """A balancer whose service has these hosts, with certificates from `ca`, and gets all other names too."""

    def __init__(self, directory: Path, ca: Pebble, *hosts: str, **service: object) -> None:
        directory.mkdir()
        super().__init__(directory, {"acme": ca.settings, "proxy": {"unrouted": "first_service"}})
        self.ca, self.store = ca, directory / "acme"
        self.settings["tls"] = {"bind": f"{self.address}:{PORT}", "hsts_max_age_s": 60}
        self.settings["services"] = [{"name": "nodes", "hosts": hosts, **service}]
        self.write_settings()
        ca.send_challenges_to(self)

    def change(self, section: str, **keys: object) -> None:
        (self.settings[section][0] if section == "services" else self.settings[section]).update(keys)
        self.write_settings()

    def row(self, name: str) -> dict:
        rows = (self.daemon.status().get("acme") or {}).get("names", ())
        return next((row for row in rows if row["name"] == name), {})

    def wait_state(self, state: str, *names: str) -> None:
        for name in names:
            self.wait_for_order(lambda name=name: self.row(name).get("state") == state, f"{name} to be {state}")

    def wait_for_order(self, condition: Callable[[], object], what: str) -> None:
        """Poll slowly, so as to leave the daemon time for the order. A failure shows the step at which it stands."""

        def details() -> str:
            return f"{self.daemon.tail()}\n{self.daemon.status().get('acme')}\nat the CA: {self.ca.requests[-20:]}"

        until(condition, what, details=details, every_s=0.2)

    def shown(self, name: str) -> bytes:
        return certificate_shown((self.address, PORT), name)

    def get_secure(self, name: str) -> http.client.HTTPResponse:
        """Send a request as a client that verifies the certificate."""
        raw = socket.create_connection((self.address, PORT), 30)
        with closing(http.client.HTTPConnection(name)) as connection:
            connection.sock = self.ca.trust.wrap_socket(raw, server_hostname=name)
            connection.request("GET", "/")
            response = connection.getresponse()
            response.read()
            return response

    def assert_no_bugs(self) -> None:
        super().assert_no_bugs()
        assert self.daemon.events("part.failed") == []
        assert "PRIVATE KEY" not in self.daemon.log


def start_together(ca: Pebble, first: Site, *others: Site) -> None:
    """Start balancers as one cluster behind the CA's shared address, with one account key."""
    (key := first.directory / "shared.key").write_bytes(authority().key_pem)
    for site in first, *others:
        site.change("acme", account_key_file=str(key))
        site.start()
    for site in others:
        site.agent.command("join", first.agent.gossip)
    ca.send_challenges_to(first, *others)

    def knows_all(site: Site) -> bool:
        return sum(bool(row["acme_thumbprint"]) for row in site.daemon.get("/v1/balancers")["balancers"]) > len(others)

    for site in first, *others:
        site.until(lambda site=site: knows_all(site), "the other balancers")
