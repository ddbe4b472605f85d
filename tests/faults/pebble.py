"""A certificate authority for tests: Debian's pebble and its name server, on an island without a route elsewhere.

    with Pebble(directory) as ca:
        balancer = Balancer(directory, {"acme": ca.settings})
        ca.send_challenges_to(balancer)

Daemons reach it through a relay, which notes their requests and can answer in its place. All names resolve to one
address, whose port 80 passes each connection to the next balancer. The daemons use the CA's name server too.
"""

import http.client
import itertools
import json
import os
import select
import shutil
import socket
import socketserver
import ssl
import subprocess
import threading
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from datetime import timedelta
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Self

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from testbed.balancer import Balancer, until
from testbed.handshake import ANY_CERTIFICATE
from testbed.island import Island
from tests.support.certificate import Certificate

ACME_PORT, ROOTS_PORT, DNS_PORT, NAMES_PORT = 14000, 15000, 8053, 8055
ANSWER_S = 30.0

Response = tuple[int, dict[str, str], bytes]
Forward = Callable[[], Response]


def problem(status: int, kind: str, detail: str, **headers: str) -> Response:
    body = json.dumps({"type": f"urn:ietf:params:acme:error:{kind}", "detail": detail}).encode()
    names = {name.replace("_", "-"): value for name, value in headers.items()}
    return status, {"Content-Type": "application/problem+json", **names}, body


class Pebble:
    """`options` are keys of pebble's configuration. `intercept` gets each request's path, and a way to forward it."""

    reuses_authorizations = False

    def __init__(self, directory: Path, island: Island | None = None, resolver: str = "", **options: object) -> None:
        if shutil.which("pebble") is None:
            pytest.skip("needs pebble (package pebble)")
        self.requests: list[str] = []
        self.intercept: Callable[[str, Forward], Response] = lambda _, forward: forward()
        self._directory, self._options = directory / "pebble", options
        self._balancers = itertools.cycle(())
        self._island, self.resolver = island, resolver
        self._stack = ExitStack()

    @property
    def orders(self) -> int:
        return self.requests.count("/order-plz")

    def send_challenges_to(self, *balancers: Balancer) -> None:
        self._balancers = itertools.cycle([(each.address, each.haproxy.port) for each in balancers])

    def send_challenges_through(self, address: str, port: int) -> None:
        self._balancers = itertools.repeat((address, port))

    def respond(self, _path: str, _body: bytes, forward: Forward) -> Response:
        return forward()

    def resolve_names(self, *, at_all: bool) -> None:
        self._name_server("/set-default-ipv4", {"ip": self.address if at_all else ""})

    def point_elsewhere(self, name: str) -> None:
        """Resolve a name to the island itself, where nothing accepts challenges."""
        self._name_server("/add-a", {"host": name, "addresses": [self._island.address]})

    def point_here(self, name: str) -> None:
        self._name_server("/clear-a", {"host": name})

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self._directory.mkdir()
            self._island = self._island or stack.enter_context(Island())
            self.address = self._island.outside()
            self.resolver = self.resolver or f"{self._island.address}:{DNS_PORT}"
            own = Certificate.make(self._directory, "ca.test", self.address)
            _backdate(own)
            _serve(stack, _SharedAddress((self.address, 80), self._pass_on))
            self._start(stack, own)
            relay = ThreadingHTTPServer((self.address, 0), _Relay)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(own.certificate, own.key)
            relay.socket, relay.ca = context.wrap_socket(relay.socket, server_side=True), self
            url = f"https://{self.address}:{_serve(stack, relay)}/dir"
            self.settings = {"enabled": True, "directory": url, "ca_file": str(own.certificate)}
            self.settings["resolvers"] = [self.resolver]
            self.root = until(self._root, "pebble to start").decode()
            self.trust = ssl.create_default_context(cadata=self.root)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def ask(self, port: int, method: str, path: str, body: bytes | None = None, headers=()) -> Response:
        address = self._island.address
        with closing(http.client.HTTPSConnection(address, port, timeout=ANSWER_S, context=ANY_CERTIFICATE)) as to_ca:
            to_ca.request(method, path, body, dict(headers))
            response = to_ca.getresponse()
            kept = {name: ", ".join(response.headers.get_all(name)) for name in response.headers}
            return response.status, kept, response.read()

    def _start(self, stack: ExitStack, own: Certificate) -> None:
        configuration = {
            "listenAddress": f":{ACME_PORT}",
            "managementListenAddress": f":{ROOTS_PORT}",
            "certificate": str(own.certificate),
            "privateKey": str(own.key),
            "httpPort": 80,
            **self._options,
        }
        (file := self._directory / "pebble.json").write_text(json.dumps({"pebble": configuration}))
        names = ("pebble-challtestsrv", "-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=")
        environ = os.environ | {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}
        environ["PEBBLE_AUTHZREUSE"] = "100" if self.reuses_authorizations else "0"
        log = stack.enter_context((self._directory / "log").open("wb"))
        pebble = ("pebble", f"-config={file}", f"-dnsserver={self.resolver}")
        for command in (*names, f"-defaultIPv4={self.address}"), pebble:
            process = subprocess.Popen([*self._island.prefix, *command], env=environ, stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)

    def _root(self) -> bytes:
        with suppress(ConnectionError):
            self._name_server("/clear-a", {"host": "ca.test"})
            return self.ask(ROOTS_PORT, "GET", "/roots/0")[2]
        return b""

    def _name_server(self, path: str, content: dict[str, object]) -> None:
        with closing(http.client.HTTPConnection(self._island.address, NAMES_PORT, timeout=ANSWER_S)) as connection:
            connection.request("POST", path, json.dumps(content))
            assert connection.getresponse().status == 200

    def _pass_on(self, client: socket.socket, *_: object) -> None:
        with suppress(OSError, StopIteration), socket.create_connection(next(self._balancers), ANSWER_S) as balancer:
            while ready := select.select([client, balancer], [], [], ANSWER_S)[0]:
                if not (data := ready[0].recv(65536)):
                    return
                (balancer if ready[0] is client else client).sendall(data)


class _SharedAddress(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128


class _Relay(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def _relay(self) -> None:
        ca, body = self.server.ca, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        ca.requests.append(self.path)
        forward = partial(ca.ask, ACME_PORT, self.command, self.path, body, self.headers)
        status, headers, content = ca.intercept(self.path, partial(ca.respond, self.path, body, forward))
        self.send_response_only(status)
        for name, value in (headers | {"Content-Length": str(len(content))}).items():
            if name != "Transfer-Encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_HEAD = do_POST = _relay  # noqa: N815  the library's names

    def handle(self) -> None:
        with suppress(OSError):  # tests kill daemons
            super().handle()


def _backdate(own: Certificate) -> None:
    """Let a daemon with a slow clock accept the CA's own certificate, as it would a public CA's."""
    old, key = (
        x509.load_pem_x509_certificate(own.certificate.read_bytes()),
        load_pem_private_key(own.key.read_bytes(), None),
    )
    start, end = old.not_valid_before_utc - timedelta(days=1), old.not_valid_after_utc
    new = x509.CertificateBuilder(
        old.issuer, old.subject, old.public_key(), old.serial_number, extensions=list(old.extensions)
    )
    own.certificate.write_bytes(
        new.not_valid_before(start).not_valid_after(end).sign(key, SHA256()).public_bytes(Encoding.PEM)
    )


def _serve(stack: ExitStack, server: socketserver.TCPServer) -> int:
    """Run a server until the stack is closed, and return its port."""
    server.daemon_threads = True
    stack.enter_context(server)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_address[1]
