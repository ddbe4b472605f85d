"""Rules for IPv4 and IPv6 clients in a real HAProxy. The PROXY protocol gives a connection any address."""

import socket
from contextlib import suppress

import pytest

from testbed.loopback import free_port
from testbed.shipped import SHIPPED_SOURCE
from tests.support.rendering import extending
from tests.support.rules import Edge, response_on

PROXY = "192.0.2.1"
ALLOW = [*(f"172.16.{number}.0/24" for number in range(120)), "10.0.0.0/8", "2001:db8::/32", "2002:a09::/32"]
INSIDE = ["10.1.2.3", "::ffff:10.1.2.3", "2001:db8::1", "2002:a09:1::1"]
OUTSIDE = ["11.1.2.3", "::ffff:11.1.2.3", "2001:db9::1", "2002:a01:203::1", "::10.1.2.3"]
ECHO = "    http-request return status 200 hdr client %[req.hdr(x-real-ip)]"
LIMITED = {"name": "limited", "hosts": ["limited.test"], "rate_limit_per_s": 0.01, "rate_limit_burst": 1}


@pytest.fixture(scope="module")
def edge(tmp_path_factory):
    made = Edge(tmp_path_factory.mktemp("edge"))
    address = made.haproxy.address
    made.tcp_port = free_port(address)
    template = SHIPPED_SOURCE.replace("{% block frontend %}", "{% block frontend %}" + ECHO)
    template = template.replace("bind {{ service.bind }}", "bind {{ service.bind }} accept-proxy")
    # Rules for the connection would come before the PROXY header.
    template = template.replace("tcp-request connection reject", "tcp-request session reject")
    stats = f"{address}:{free_port(address)}"
    tcp = {"name": "tcp", "mode": "tcp", "bind": f"{address}:{made.tcp_port}", "static_servers": [stats]}
    made.start(
        {"name": "open", "hosts": ["open.test"]},
        {"name": "office", "hosts": ["office.test"], "allow": ALLOW},
        {**tcp, "allow": ALLOW},
        LIMITED,
        template=template,
        stats_bind=stats,
        trusted_proxies=["127.0.0.1", PROXY],
        accept_proxy_protocol=True,
    )
    yield made
    made.haproxy.stop()


def get(edge, source, host, *headers, port=None):
    addresses = f"TCP6 {source} ::1" if ":" in source else f"TCP4 {source} 127.0.0.1"
    with socket.create_connection((edge.haproxy.address, port or edge.haproxy.port), 30, ("127.0.0.1", 0)) as client:
        client.sendall(f"PROXY {addresses} 1234 80\r\n".encode())
        edge.send(client, "/", host, *headers)
        return response_on(client)


def test_ipv4_network_admits_no_ipv6_client(edge):
    for address in INSIDE + OUTSIDE:
        direct = get(edge, address, "office.test")
        proxied = get(edge, PROXY, "office.test", f"X-Forwarded-For: {address}")
        assert direct.status == proxied.status == (200 if address in INSIDE else 403), address


def test_tcp_service_admits_the_same_clients(edge):
    admitted = []
    for address in INSIDE + OUTSIDE:
        with suppress(ConnectionError):
            get(edge, address, "any.test", port=edge.tcp_port)
            admitted.append(address)
    assert admitted == INSIDE


def test_6to4_address_of_a_proxy_is_not_trusted(edge):
    address = "2002:c000:201::1"
    direct = get(edge, address, "open.test", "X-Forwarded-For: 10.1.2.3")
    proxied = get(edge, PROXY, "open.test", f"X-Forwarded-For: 10.1.2.3, {address}")
    assert direct.headers["client"] == proxied.headers["client"] == address


def test_ipv6_network_shares_one_limit(edge):
    assert 429 in {get(edge, f"2001:db8:0:1::{number}", "limited.test").status for number in (1, 2, 3)}
    assert {get(edge, f"2001:db8:0:{number}::1", "limited.test").status for number in (2, 3, 4)} == {200}


def test_ipv4_clients_of_an_ipv6_listener_have_their_own_limits(tmp_path):
    edge = Edge(tmp_path)
    bind = f"[::ffff:{edge.haproxy.address}]:{edge.haproxy.port}"
    edge.start(LIMITED, template=extending(frontend=ECHO), http_bind=bind)
    try:
        assert {edge.get("/", "limited.test", source=f"127.0.0.{number}").status for number in (2, 3, 4)} == {200}
    finally:
        edge.haproxy.stop()
