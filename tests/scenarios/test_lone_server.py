"""Panic mode of a lone server ends however HAProxy checks it, because the daemon's own check asks the same."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from testbed.authority import authority
from testbed.balancer import Balancer, throughout
from testbed.haproxy_process import HAProxyProcess
from testbed.serf_agent import SerfAgent

NAME, LONG_PATH = "shop.example.org", "/" + "check" * 60

APPLICATION = """\
global
    stats socket {app.runtime_socket} level admin
frontend app
    mode http
    timeout client 30s
    bind {app.address}:{app.port} {options}
    http-request return status 200 hdr x-backend-ip {app.address} if {{ path / }}
    http-request return status 503 if {{ var(proc.broken) -m int 1 }} || !{{ hdr(host) {name} }}
    http-request return status 503 if {{ ssl_fc }} !{{ ssl_fc_sni {name} }}
    http-request return status 503 if METH_POST !{{ hdr(content-type) application/grpc }}
    http-request return status 202
"""


@pytest.mark.parametrize(
    ("protocol", "has_tls", "path"),
    [("h2", False, ""), ("h2", True, LONG_PATH), ("h1", True, "/c")],
    ids=["grpc", "h2-tls", "h1-tls"],
)
def test_panic_mode_ends(tmp_path: Path, protocol: str, has_tls: bool, path: str) -> None:  # noqa: FBT001
    service = {"name": "nodes", "hosts": [NAME], "panic_ratio": 0.5, "protocol": protocol}
    service["check"] = {"path": path} if path else {}
    options = "proto h2"
    if has_tls:
        ca, ca_file, pem = authority(), tmp_path / "ca.pem", tmp_path / "both.pem"
        ca_file.write_bytes(ca.pem)
        pem.write_bytes(ca.issue(NAME).bundle)
        service["server_tls"] = {"ca_file": str(ca_file), "name": NAME, "certificate_file": str(pem)}
        options = f"ssl crt {pem} ca-file {ca_file} verify required alpn h2,http/1.1"
    (tmp_path / "app").mkdir()
    app = HAProxyProcess(tmp_path / "app")
    app.config.write_text(APPLICATION.format(app=app, options=options, name=NAME), encoding="utf-8")
    with Balancer(tmp_path, {"services": [service]}) as balancer, ExitStack() as stack:
        stack.callback(app.stop)
        app.start()
        balancer.start()
        tags = {"role": "backend", "port": str(app.port)}
        stack.callback(SerfAgent(app.address, tmp_path / "agent", tags=tags, join=(balancer.address,)).start().close)
        balancer.until(lambda: balancer.answering(1, NAME), "the server", 20)
        balancer.wait_converged()

        app.ask("experimental-mode on; set var proc.broken int(1)")
        balancer.daemon.wait_event("service.panic_started", within=20)
        balancer.until(lambda: balancer.answering(1, NAME), "traffic in panic mode")
        throughout(lambda: bool(balancer.answering(1, NAME)), 3, "traffic in panic mode")
        assert balancer.daemon.events("service.panic_ended") == []
        app.ask("experimental-mode on; set var proc.broken int(0)")
        balancer.daemon.wait_event("service.panic_ended", within=30)
