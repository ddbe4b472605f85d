"""The access log as JSON, from a real HAProxy: its fields, the request id, and clients' text."""

import json
import socket
import uuid
from datetime import UTC, datetime

import pytest

from testbed.balancer import Balancer

PROXY, CLIENT = "127.0.0.77", "127.0.0.88"
TCP_PORT = 6379


@pytest.fixture(scope="module")
def syslog(tmp_path_factory):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(str(tmp_path_factory.mktemp("syslog") / "log"))
        receiver.settimeout(30)
        yield receiver


@pytest.fixture(scope="module")
def balancer(tmp_path_factory, syslog):
    proxy = {"syslog_socket": syslog.getsockname(), "access_log_format": "json", "trusted_proxies": [PROXY]}
    with Balancer(tmp_path_factory.mktemp("access"), {"proxy": proxy | {"last_server_grace_s": 1}}) as made:
        tcp = {"name": "raw", "mode": "tcp", "bind": f"{made.address}:{TCP_PORT}"}
        made.write_settings({"services": [{"name": "nodes"}, tcp]})
        made.start()
        web = made.add_web()
        web.agent.set_tags(**{"port.raw": str(web.server.port)})
        made.wait_served(web)
        made.until(lambda: made.running_names("raw") and made.is_converged(), "the server of the TCP service")
        yield made


@pytest.fixture
def send(balancer, syslog):
    """Return a function that sends bytes, and returns the response and its line of the log."""

    def logged(request, source=CLIENT, port=balancer.haproxy.port):
        syslog.setblocking(False)
        with pytest.raises(BlockingIOError):  # noqa: PT012  the kernel queues only a few datagrams
            while True:
                syslog.recv(65536)
        syslog.settimeout(30)
        with socket.create_connection((balancer.address, port), 30, (source, 0)) as connection:
            connection.sendall(request)
            if port == TCP_PORT:
                connection.shutdown(socket.SHUT_WR)
            response = connection.makefile("rb").read()
        while True:
            message = syslog.recv(65536).partition(b"]: ")[2]
            if f'"client": "{source}"'.encode() in message:
                return response.decode("latin-1"), json.loads(message)

    return logged


TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"


@pytest.mark.parametrize(("sent", "logged"), [(TRACE_ID, TRACE_ID), ('"' * 32, "-"), ("0" * 32, "-")])
def test_line_has_the_trace_id_of_a_valid_traceparent(send, sent, logged):
    header = f"traceparent: 00-{sent}-00f067aa0ba902b7-01"
    response, line = send(f"GET / HTTP/1.0\r\nHost: shop\r\n{header}\r\n\r\n".encode())
    assert (line["trace_id"], header in response) == (logged, True)


def test_line_describes_the_request_and_has_the_id_that_the_server_got(balancer, send):
    response, line = send(b"GET /a/b?token=secret HTTP/1.0\r\nHost: Shop:80\r\nX-Request-Id: forged\r\n\r\n")
    assert abs((datetime.now(UTC) - datetime.fromisoformat(line.pop("time"))).total_seconds()) < 30
    request_id = line.pop("request_id")
    assert uuid.UUID(request_id)
    assert f"x-request-id: {request_id}" in response
    assert "forged" not in response
    assert (line.pop("trace_id"), "traceparent" in response) == ("-", False)
    assert line.pop("duration_ms") >= 0
    assert line.pop("bytes") > 0
    assert line.pop("server") in balancer.running_names()
    assert line == {
        "level": "info",
        "event": "request.ended",
        "method": "GET",
        "host": "Shop:80",
        "path": "/a/b",
        "status": 200,
        "service": "nodes",
        "backend": "nodes",
        "client": CLIENT,
        "termination": "--",
    }


def test_id_of_a_trusted_proxy_is_kept(send):
    response, line = send(b'GET / HTTP/1.0\r\nX-Request-Id: a"b\\/\xff\r\n\r\n', PROXY)
    assert line["request_id"] == 'a"b\\/\xff'
    assert 'x-request-id: a"b\\/' in response


@pytest.mark.parametrize("path", ['/","level":"error', "/\\/\\\\/%0a%[env(HOME)]\\", "/" + '"' * 5000])
def test_text_of_a_client_stays_text(send, path):
    _, line = send(f"GET {path} HTTP/1.0\r\nHost: shop\r\n\r\n".encode())
    assert (line["level"], line["path"]) == ("info", path[:1024])


def test_line_is_json_with_the_longest_escapes_and_without_a_request(send):
    wide = b"\xff" * 2000
    _, line = send(b"%s /%s HTTP/1.0\r\nHost: %s\r\n\r\n" % (b"M" * 100, b'"' * 2000, wide))
    assert line["event"] == "request.ended"
    _, line = send(b"\x16\x03 no HTTP\r\n\r\n")
    assert line["status"] == 400


def test_tcp_connection_is_json_too(send):
    _, line = send(b"GET / HTTP/1.0\r\n\r\n", port=TCP_PORT)
    assert (line["event"], line["service"]) == ("connection.ended", "raw")
