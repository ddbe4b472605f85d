"""Which forwarding headers reach the application, with and without `proxy.trusted_proxies`."""

import socket

import pytest

from testbed.balancer import Balancer
from tests.support.rendering import extending
from tests.support.rules import Edge

PROXY, CLIENT = "127.0.0.77", "127.0.0.88"
FORGED = (
    "X-Forwarded-For: 203.0.113.9",
    "X-Real-IP: 203.0.113.9",
    "Forwarded: for=203.0.113.9",
    "X-Forwarded-Proto: https",
    "X-Forwarded-Host: other.example",
    "X_Forwarded_For: 203.0.113.9",
)


@pytest.fixture(scope="module")
def balancer(tmp_path_factory):
    with Balancer(tmp_path_factory.mktemp("forwarding")) as made:
        made.start()
        made.wait_served(made.add_web())
        yield made


def configure(balancer, **proxy):
    worker = balancer.known_worker
    balancer.write_settings({"proxy": proxy})
    balancer.wait_other_worker(worker)
    balancer.wait_converged()


def seen(balancer, source, *headers, before=""):
    """Return the headers that the application gets, which it sends back as its body."""
    address = balancer.address, balancer.haproxy.port
    with socket.create_connection(address, 30, (source, 0)) as connection, connection.makefile("rb") as reader:
        connection.sendall("\r\n".join((f"{before}GET / HTTP/1.0", *headers, "", "")).encode())
        body = reader.read().decode().partition("\r\n\r\n")[2]
    found = {}
    for name, _, value in (line.partition(": ") for line in body.splitlines()[1:]):
        if "forwarded" in name or "real" in name:
            found.setdefault(name, []).append(value)
    return found


def own(balancer, address):
    return {
        "x-forwarded-for": [address],
        "x-real-ip": [address],
        "x-forwarded-port": [str(balancer.haproxy.port)],
        "x-forwarded-proto": ["http"],
    }


def test_nobody_is_trusted_by_default(balancer):
    assert seen(balancer, CLIENT, *FORGED) == own(balancer, CLIENT)


def test_headers_are_kept_from_trusted_proxies_alone(balancer):
    configure(balancer, trusted_proxies=["2001:db8::/32", PROXY])
    assert seen(balancer, CLIENT, *FORGED) == own(balancer, CLIENT)
    assert seen(balancer, PROXY, *FORGED[:5]) == {
        "x-forwarded-for": [f"203.0.113.9, {PROXY}"],
        "x-real-ip": ["203.0.113.9"],
        "forwarded": ["for=203.0.113.9"],
        "x-forwarded-proto": ["https"],
        "x-forwarded-host": ["other.example"],
    }
    two_lines = seen(balancer, PROXY, "X-Forwarded-For: 203.0.113.9", "X-Forwarded-For: 203.0.113.10")
    assert two_lines["x-forwarded-for"] == ["203.0.113.9", "203.0.113.10", PROXY]


def test_proxy_protocol_names_the_client_and_ipv4_stays_ipv4(balancer):
    configure(balancer, trusted_proxies=[PROXY], accept_proxy_protocol=True)
    port = balancer.haproxy.port
    for family, client, target, forwarded in (
        ("TCP4", "198.51.100.7", "192.0.2.1", "198.51.100.7"),
        ("TCP6", "::ffff:198.51.100.7", "::ffff:192.0.2.1", "198.51.100.7"),
        ("TCP6", "2001:db8::7", "2001:db8::1", "2001:db8::7"),
    ):
        line = f"PROXY {family} {client} {target} 1234 {port}\r\n"
        assert seen(balancer, PROXY, *FORGED, before=line) == own(balancer, forwarded)
    assert seen(balancer, CLIENT) == own(balancer, CLIENT)
    assert seen(balancer, CLIENT, before=f"PROXY TCP4 198.51.100.7 192.0.2.1 1234 {port}\r\n") == {}


@pytest.mark.parametrize("trusted", [[], [PROXY]])
def test_forwarded_host_is_that_of_the_request_or_of_a_trusted_proxy(tmp_path, trusted):
    def forwarded(host, *headers, source=CLIENT):
        return edge.get("/", host, *headers, source=source).headers["seen"]

    edge, forged = Edge(tmp_path), "X-Forwarded-Host: other.example"
    echo = extending(frontend="    http-request return hdr seen %[req.fhdr(x-forwarded-host,1)]")
    renamed = {"name": "renamed", "hosts": ["b.test"], "request_headers": {"Host": "localhost"}}
    edge.start({"name": "app"}, renamed, template=echo, trusted_proxies=trusted)
    try:
        assert forwarded("a.test:8080", forged) == "a.test:8080"
        assert forwarded("a.test", source=PROXY) == "a.test"
        assert forwarded("a.test", forged, source=PROXY) == ("other.example" if trusted else "a.test")
        assert not forwarded("b.test", forged)
    finally:
        edge.haproxy.stop()
