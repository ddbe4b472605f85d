"""throughput and tls: requests a second through one core, with the shipped configuration, plain HAProxy and the peers.

The proxy has the first core; the client and the nginx behind the proxy share the others. The proxies take turns of
about a second, so that a slow phase of the machine affects all of them. `_rps` is the median rate. `_cpu_us` is the
proxy's CPU time for a request, which does not depend on whether the client and nginx keep up.

`tls` has the same load over TLS 1.3, and then a full handshake for each request. The key is RSA with 2,048 bits: with
ECDSA, the client has more work than the proxy, and would be the limit.
"""

import json
import os
import re
import ssl
import subprocess
import urllib.request
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from cryptography.hazmat.primitives.asymmetric import rsa

from testbed.authority import authority
from testbed.haproxy_process import BINARY
from testbed.loopback import free_address
from testbed.versions import first_line
from tools.bench import peers, programs
from tools.bench.accounting import cpu_s
from tools.bench.children import WEB_PORT
from tools.bench.contenders.contender import found
from tools.bench.figures import Figures, median, rounded
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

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
global
    ssl-default-bind-curves X25519
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend traffic
    bind {bind}
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Real-IP %[src]
    http-request set-header X-Forwarded-Port %[dst_port]
    http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
    default_backend nodes
backend nodes
    balance roundrobin
{lines}
"""
_CLIENT_TLS = Path(__file__).with_name("client-openssl.cnf")
_RETRIES = (
    "retries 1",
    "option redispatch 1",
    "retry-on conn-failure empty-response",
    "http-request disable-l7-retry if !{ method GET HEAD OPTIONS TRACE }",
)
"""Those of the shipped configuration. HAProxy copies each request that it may have to send again."""


@dataclass(frozen=True, slots=True)
class _Site:
    """What all proxies of a run serve. They run until `stack` is closed."""

    bench: Bench
    stack: ExitStack
    servers: Sequence[str]
    certificate: Path | None

    def new_place(self) -> tuple[Path, tuple[str, int]]:
        """Return a directory and an address for a proxy."""
        (directory := self.bench.folder()).mkdir()
        return directory, (free_address(_PORT), _PORT)

    def served_by(self, target: tuple[str, int], pid: int) -> _Proxy:
        """Wait until a proxy responds."""
        url = f"{'https' if self.certificate else 'http'}://{target[0]}:{target[1]}{_PATH}"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        if self.certificate:  # this proves that the proxy uses it, and not one of its own
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            context.load_verify_locations(self.certificate)

        def responds() -> bool:
            with suppress(OSError), urllib.request.urlopen(url, timeout=1, context=context) as response:  # noqa: S310  on loopback
                return bool(response.read() == b"ok")
            return False

        until(responds, f"a response from {url}")
        return _Proxy(url, pid)


@dataclass(frozen=True, slots=True)
class _Proxy:
    url: str
    pid: int


def _rosterd(site: _Site, routes: int = 0) -> _Proxy:
    cluster = site.stack.enter_context(played_cluster(site.bench.folder(), 0, prefix=_PROXY_CORE))
    add, target = cluster.daemon.add_settings, cluster.target
    for first in range(0, routes, _ROUTES_OF_A_SERVICE):
        paths = [f"/route{number}" for number in range(first, min(routes, first + _ROUTES_OF_A_SERVICE))]
        add(f'[[services]]\nname = "api{first}"\nport = {WEB_PORT}\npaths = {json.dumps(paths)}\n')
        add(f'match = {{ role = "{"other" if first else "backend"}" }}\n')
    if site.certificate:
        target = (cluster.haproxy.address, _PORT)
        add(f'[tls]\ncertificates = "{site.certificate.parent}"\nbind = "{target[0]}:{target[1]}"\n')
    cluster.agent.join(*site.servers)
    cluster.daemon.start_both()
    (worker,) = cluster.haproxy.workers()
    return site.served_by(target, worker)


def _minimal(site: _Site, options: Sequence[str] = ()) -> _Proxy:
    directory, target = site.new_place()
    bind = f"{target[0]}:{target[1]}" + (f" ssl crt {site.certificate}" if site.certificate else "")
    servers = (f"server web{number} {server}:{WEB_PORT}" for number, server in enumerate(site.servers))
    file = directory / "haproxy.cfg"
    file.write_text(_MINIMAL.format(bind=bind, lines="\n".join((*options, *servers))), encoding="utf-8")
    running = peers.listening(target, [*_PROXY_CORE, BINARY, "-db", "-f", str(file)], directory)
    return site.served_by(target, site.stack.enter_context(running))


def _traefik(site: _Site) -> _Proxy:
    directory, target = site.new_place()
    peers.write_traefik_routes(directory, {"PathPrefix(`/`)": site.servers}, site.certificate)
    return site.served_by(target, site.stack.enter_context(peers.traefik(directory, target, _PROXY_CORE)))


def _caddy(site: _Site) -> _Proxy:
    directory, target = site.new_place()
    running = peers.caddy(directory, target, site.servers, site.certificate, _PROXY_CORE)
    return site.served_by(target, site.stack.enter_context(running))


_STARTS: Mapping[str, Callable[[_Site], _Proxy]] = {
    "shipped": _rosterd,
    "retrying": partial(_minimal, options=_RETRIES),
    "traefik": _traefik,
    "caddy": _caddy,
}
_WITHOUT_TLS: Mapping[str, Callable[[_Site], _Proxy]] = {
    "minimal": _minimal,
    "many_routes": partial(_rosterd, routes=1_000),
}
_PEERS = {"traefik": programs.traefik, "caddy": programs.caddy}


def _start_all(
    bench: Bench, stack: ExitStack, starts: Mapping[str, Callable[[_Site], _Proxy]], certificate: Path | None
) -> dict[str, _Proxy]:
    """Start nginx as four servers, and each proxy that is installed."""
    site = _Site(bench, stack, [free_address(WEB_PORT) for _ in range(4)], certificate)
    directory, _ = site.new_place()
    listen = " ".join(f"listen {server}:{WEB_PORT};" for server in site.servers)
    (directory / "nginx.conf").write_text(_NGINX.format(listen=listen), encoding="utf-8")
    nginx = [*_OTHER_CORES, found("nginx"), "-p", str(directory), "-c", "nginx.conf"]
    stack.enter_context(peers.listening((site.servers[-1], WEB_PORT), nginx, directory))
    proxies = {}
    for name, start in starts.items():
        try:
            proxies[name] = start(site)
        except programs.Missing as error:
            bench.log(f"{name} is left out: {error}")
    return proxies


def _client(*command: str) -> str:
    environ = os.environ | {"OPENSSL_CONF": str(_CLIENT_TLS)}
    return subprocess.check_output([*_OTHER_CORES, *command], env=environ, text=True)


def _on_kept_connections(url: str) -> tuple[int, float]:
    """Return the number of requests, and their rate."""
    output = _client("wrk", "-t1", "-c32", "-d1s", url)
    if "Non-2xx" in output or "Socket errors" in output:
        raise RuntimeError(f"requests failed:\n{output}")
    return _count_and_rate(r"(\d+) requests in.*Requests/sec: +([\d.]+)", output)


def _on_new_connections(url: str) -> tuple[int, float]:
    """Return the number of requests, and their rate. Unlike wrk, ab resumes no TLS session."""
    output = _client("ab", "-q", "-c48", "-n600", url)  # with few connections, delayed ACKs would be the limit
    if "Non-2xx" in output or not re.search(r"Failed requests: +0\n", output):
        raise RuntimeError(f"requests failed:\n{output}")
    return _count_and_rate(r"Complete requests: +(\d+).*Requests per second: +([\d.]+)", output)


def _count_and_rate(pattern: str, output: str) -> tuple[int, float]:
    match = re.search(pattern, output, re.DOTALL)
    if match is None or not int(match[1]):
        raise RuntimeError(f"the client completed no request:\n{output}")
    return int(match[1]), float(match[2])


def _in_turns(proxies: Mapping[str, _Proxy], load: Callable[[str], tuple[int, float]], turns: int) -> Figures:
    """Return each proxy's median rate, and its median CPU time for a request."""
    rates: dict[str, list[float]] = {name: [] for name in proxies}
    costs: dict[str, list[float]] = {name: [] for name in proxies}
    for _ in range(turns):
        for name, proxy in proxies.items():
            before = cpu_s(proxy.pid)
            requests, rate = load(proxy.url)
            rates[name].append(rate)
            costs[name].append((cpu_s(proxy.pid) - before) * 1e6 / requests)
    figures: Figures = {}
    for name in proxies:
        figures |= {f"{name}_rps": round(median(rates[name])), f"{name}_cpu_us": rounded(median(costs[name]))}
    return figures


def _plain(bench: Bench) -> Results:
    with ExitStack() as stack:
        proxies = _start_all(bench, stack, {**_STARTS, **_WITHOUT_TLS}, None)
        figures = _in_turns(proxies, _on_kept_connections, bench.of(13, 1))
    for name in _PEERS.keys() & proxies.keys():
        figures[f"{name}_version"] = first_line(_PEERS[name](), "version").removeprefix("Version:").split()[0]
    return {"throughput": figures}


def _tls(bench: Bench) -> Results:
    (directory := bench.folder()).mkdir()
    issued = authority().issue("shop.example.org", key=rsa.generate_private_key(65537, 2048))
    certificate = directory / "shop.pem"
    certificate.write_bytes(issued.pem + issued.key_pem)
    with ExitStack() as stack:
        proxies = _start_all(bench, stack, _STARTS, certificate)
        return {
            "tls_requests": _in_turns(proxies, _on_kept_connections, bench.of(13, 1)),
            "tls_handshakes": _in_turns(proxies, _on_new_connections, bench.of(3, 1)),
        }


SCENARIOS = (
    Scenario(words=("throughput",), results=("throughput",), runs={"rosterd": _plain}, limit_s=240),
    Scenario(words=("tls",), results=("tls_requests", "tls_handshakes"), runs={"rosterd": _tls}, limit_s=240),
)
