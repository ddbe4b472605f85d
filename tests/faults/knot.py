"""An authoritative name server for example.org on an island: Knot, which takes updates by RFC 2136."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import dns.tsig
import dns.update
import pytest

from testbed.balancer import until
from testbed.island import Island

SECRET = "c2VjcmV0IG9mIHRoZSB0ZXN0cycgbmFtZSBzZXJ2ZXI="  # noqa: S105  of this test server

_CONFIGURATION = """\
server:
    listen: {address}@53
    rundir: {directory}
database:
    storage: {directory}
key:
  - id: acme
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: update
    key: acme
    action: update
zone:
  - domain: example.org
    file: {directory}/zone
    acl: update
"""

_ZONE = """\
$TTL 60
@ SOA ns admin 1 3600 600 86400 60
@ NS ns
ns A {address}
_acme-challenge TXT "of another client"
"""


class Knot:
    def __init__(self, island: Island, directory: Path) -> None:
        self.island, self.address = island, island.address
        self.token_file, options_file = directory / "dns.token", directory / "dns.toml"
        self.token_file.write_text(f"hmac-sha256:acme:{SECRET}\n")
        options_file.write_text(f'ddns_server = "{self.address}"\n')
        self.settings = {
            "dns_zones": ["example.org"],
            "dns_provider": "ddns",
            "dns_token_file": str(self.token_file),
            "dns_options_file": str(options_file),
        }

    def texts(self, name: str = "_acme-challenge.example.org") -> set[str]:
        response = dns.query.tcp(dns.message.make_query(name, "TXT"), self.address, timeout=10)
        return {each.strings[0].decode() for records in response.answer for each in records}

    def add_text(self, value: str) -> None:
        update = dns.update.UpdateMessage("example.org", keyring=dns.tsig.Key("acme", SECRET))
        update.add("_acme-challenge", 60, "TXT", value)
        dns.query.tcp(update, self.address, timeout=10)
        assert value in self.texts()

    def is_up(self) -> bool:
        with suppress(OSError, EOFError, dns.exception.DNSException):
            return bool(self.texts())
        return False


@contextmanager
def running_knot(directory: Path) -> Iterator[Knot]:
    if shutil.which("knotd") is None:
        pytest.skip("needs knotd (package knot)")
    # The path of its control socket has to be short.
    with Island() as island, tempfile.TemporaryDirectory() as home, (directory / "knot.log").open("wb") as log:
        file = Path(home, "knot.conf")
        file.write_text(_CONFIGURATION.format(address=island.address, directory=home, secret=SECRET))
        Path(home, "zone").write_text(_ZONE.format(address=island.address))
        with subprocess.Popen([*island.prefix, "knotd", "-c", file], stdout=log, stderr=log) as process:
            try:
                knot = Knot(island, directory)
                until(knot.is_up, "Knot to start")
                yield knot
            finally:
                process.kill()
