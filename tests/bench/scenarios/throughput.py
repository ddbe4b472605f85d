"""throughput: requests a second through one core, with the shipped configuration, a minimal HAProxy and Traefik.

The proxy has the first core; wrk and the nginx behind the proxy share the others. The proxies take turns, 11 times,
so that a slow phase of the machine affects all of them. `_rps` is the median rate. `_cpu_us` is the proxy's CPU time
for a request, which does not depend on whether wrk and nginx keep up.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import urllib.request
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from tests.bench.accounting import cpu_s
from tests.bench.children import WEB_PORT
from tests.bench.contenders.contender import end, found
from tests.bench.figures import Figures, median, rounded
from tests.bench.played_cluster import played_cluster
from tests.bench.scenarios.scenario import Bench, Results, Scenario
from tests.bench.waiting import until
from tests.support.haproxy_process import BINARY
from tests.support.loopback import free_address
from tests.support.versions import first_line

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.bench.contenders.contender import Contender

_CORES = sorted(os.sched_getaffinity(0))
_PROXY_CORE = ("taskset", "-c", str(_CORES[0]))
_OTHER_CORES = ("taskset", "-c", ",".join(map(str, _CORES[1:] or _CORES)))
_PORT = 8080
_PATH = "/route0/items/7"
_ROUTES_OF_A_SERVICE = 50

_NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
http {{ access_log off; keepalive_requests 1000000000; server {{ {listen} return 200 ok; }} }}
"""
_MINIMAL = """
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend traffic
    bind {address}:{port}
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Real-IP %[src]
    http-request set-header X-Forwarded-Port %[dst_port]
    http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
    default_backend nodes
backend nodes
    balance roundrobin
{servers}
"""


@dataclass(frozen=True, slots=True)
class _Proxy:
    url: str
    pid: int


def _start(stack: ExitStack, address: str, port: int, *command: object) -> _Proxy:
    process = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    stack.callback(end, process)
    return _serving(_Proxy(f"http://{address}:{port}{_PATH}", process.pid))


def _serving(proxy: _Proxy) -> _Proxy:
    def responds() -> bool:
        with suppress(OSError), urllib.request.urlopen(proxy.url, timeout=1) as response:  # noqa: S310  on loopback
            return response.read() == b"ok"
        return False

    until(responds, f"a response from {proxy.url}")
    return proxy


def _rosterd(bench: Bench, stack: ExitStack, servers: Sequence[str], routes: int) -> _Proxy:
    directory = bench.folder()
    directory.mkdir()
    cluster = stack.enter_context(played_cluster(directory, 0, prefix=_PROXY_CORE))
    with cluster.daemon.settings.open("a", encoding="utf-8") as settings:
        for first in range(0, routes, _ROUTES_OF_A_SERVICE):
            paths = [f"/route{number}" for number in range(first, min(routes, first + _ROUTES_OF_A_SERVICE))]
            settings.write(f'[[services]]\nname = "api{first}"\nport = {WEB_PORT}\npaths = {json.dumps(paths)}\n')
            settings.write(f'match = {{ role = "{"other" if first else "backend"}" }}\n')
    cluster.agent.join(*servers)
    cluster.daemon.start_both()
    (worker,) = cluster.haproxy.workers()
    return _serving(_Proxy(f"http://{cluster.haproxy.address}:{cluster.haproxy.port}{_PATH}", worker))


def _minimal(bench: Bench, stack: ExitStack, servers: Sequence[str]) -> _Proxy:
    address, file = free_address(_PORT), bench.folder().with_suffix(".cfg")
    lines = "\n".join(f"    server web{number} {server}:{WEB_PORT}" for number, server in enumerate(servers))
    file.write_text(_MINIMAL.format(address=address, port=_PORT, servers=lines), encoding="utf-8")
    return _start(stack, address, _PORT, *_PROXY_CORE, BINARY, "-db", "-f", file)


def _traefik(bench: Bench, stack: ExitStack, servers: Sequence[str]) -> _Proxy:
    address, file = free_address(_PORT), bench.folder().with_suffix(".yaml")
    routers = {"app": {"rule": "PathPrefix(`/`)", "service": "app"}}
    services = {"app": {"loadBalancer": {"servers": [{"url": f"http://{server}:{WEB_PORT}"} for server in servers]}}}
    file.write_text(json.dumps({"http": {"routers": routers, "services": services}}), encoding="utf-8")
    options = (
        f"--entrypoints.web.address={address}:{_PORT}",
        f"--providers.file.filename={file}",
        "--global.checknewversion=false",
        "--global.sendanonymoususage=false",
    )
    return _start(stack, address, _PORT, *_PROXY_CORE, found("traefik"), *options)


def _load(proxy: _Proxy, seconds: int) -> tuple[float, float]:
    """Return the requests a second, and the proxy's CPU microseconds for each."""
    before = cpu_s(proxy.pid)
    output = subprocess.check_output([*_OTHER_CORES, "wrk", "-t1", "-c32", f"-d{seconds}s", proxy.url], text=True)
    if "Non-2xx" in output or "Socket errors" in output:
        raise RuntimeError(f"requests failed:\n{output}")
    requests, rate = re.search(r"(\d+) requests in.*Requests/sec: +([\d.]+)", output, re.DOTALL).groups()
    return float(rate), (cpu_s(proxy.pid) - before) * 1e6 / int(requests)


def run(bench: Bench, _contender_type: type[Contender]) -> Results:
    servers, directory = [free_address(WEB_PORT) for _ in range(4)], bench.folder()
    directory.mkdir()
    listen = " ".join(f"listen {server}:{WEB_PORT};" for server in servers)
    (directory / "nginx.conf").write_text(_NGINX.format(listen=listen), encoding="utf-8")
    starts = {
        "shipped": partial(_rosterd, routes=0),
        "minimal": _minimal,
        "one_route": partial(_rosterd, routes=1),
        "many_routes": partial(_rosterd, routes=1_000),
    } | ({"traefik": _traefik} if found("traefik") else {})
    with ExitStack() as stack:
        _start(stack, servers[0], WEB_PORT, *_OTHER_CORES, found("nginx"), "-p", directory, "-c", "nginx.conf")
        proxies = {name: start(bench, stack, servers) for name, start in starts.items()}
        rounds = [
            {name: _load(proxy, bench.of(2, 1)) for name, proxy in proxies.items()} for _ in range(bench.of(11, 1))
        ]
    figures: Figures = {}
    for name in proxies:
        figures[f"{name}_rps"] = round(median([each[name][0] for each in rounds]))
        figures[f"{name}_cpu_us"] = rounded(median([each[name][1] for each in rounds]))
    if "traefik" in proxies:
        figures["traefik_version"] = first_line(found("traefik"), "version").split()[-1]
    else:
        bench.log("no traefik in PATH: it is left out")
    return {"throughput": figures}


SCENARIO = Scenario(
    words=("throughput",),
    results=("throughput",),
    run=run,
    without=dict.fromkeys(
        ("rosterd_reload", "handlers", "dns", "nginx", "envoy", "static"), "the scenario has proxies of its own"
    ),
)
