"""The review names a frontend exactly if real HAProxy delivers a write through it more than once."""

import http.client
import subprocess
from contextlib import closing, suppress

import pytest

from rosterd.config.review.repeated_writes import GUARD, repeated_writes
from rosterd.proxy.config_text.proxies import proxies_in
from testbed.haproxy_process import BINARY
from testbed.loopback import free_address
from testbed.polling import until
from testbed.web_server import WebServer

CONFIG = """\
defaults
    mode http
    timeout connect 1m
    timeout client 1m
    timeout server 1m
    retry-on conn-failure empty-response
frontend one
    bind {address}:8001
    {frontend}
    default_backend web
frontend two
    bind {address}:8002
    use_backend %[str(web)]
backend web
    {backend}
    server app {app.address}:{app.port}
backend careful
    retry-on conn-failure
    server app {app.address}:{app.port}
"""
OFF = "http-request disable-l7-retry"
WRITES = "POST", "PUT", "PATCH", "DELETE"


@pytest.fixture(scope="module")
def app():
    server = WebServer.start()
    yield server
    server.kill()


def ask(address, port, method, path):
    with closing(http.client.HTTPConnection(address, port, timeout=20)) as connection, suppress(ConnectionRefusedError):
        connection.request(method, path)
        return connection.getresponse().read()


def deliveries(app, address, port, method):
    before = int(ask(app.address, app.port, "GET", "/deaths"))
    ask(address, port, method, "/die")
    return int(ask(app.address, app.port, "GET", "/deaths")) - before


@pytest.mark.parametrize(
    ("frontend", "backend", "unsafe"),
    [
        ("", "", {"one", "two"}),
        (GUARD, "", {"two"}),
        ("", GUARD, set()),
        ("", OFF, set()),
        ("", f"{OFF} if METH_POST", {"one", "two"}),
        ("", f"{OFF} unless METH_GET || METH_OPTIONS", set()),
        ("", f"acl read method GET\nacl read method HEAD\n{OFF} if ! read", set()),
        ("", f"{OFF} if !METH_GET {{ path_beg /api }}", {"one", "two"}),
        ("", f"http-request allow if {{ path /die }}\n{GUARD}", {"one", "two"}),
        (f"{OFF} if METH_POST or METH_PUT", f"{OFF} if {{ method PATCH DELETE }}", {"two"}),
        ("use_backend careful unless METH_GET", "", {"two"}),
        ("", "retries 0", set()),
        ("", "retry-on conn-failure", set()),
    ],
)
def test_review_names_the_writes_that_haproxy_repeats(tmp_path, app, frontend, backend, unsafe):
    address, file = free_address(), tmp_path / "haproxy.cfg"
    file.write_text(CONFIG.format(address=address, app=app, frontend=frontend, backend=backend))
    with subprocess.Popen([BINARY, "-db", "-q", "-f", file]) as haproxy:
        try:
            until(lambda: ask(address, 8002, "GET", "/"), "HAProxy")
            repeated = {
                (name, method)
                for name, port in (("one", 8001), ("two", 8002))
                for method in WRITES
                if deliveries(app, address, port, method) > 1
            }
        finally:
            haproxy.kill()
    findings = repeated_writes(proxies_in(file.read_text()), meant=())
    assert {(each.line.split()[1], method) for each in findings for method in WRITES if method in each.fact} == repeated
    assert {name for name, _ in repeated} == unsafe
