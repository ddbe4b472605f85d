"""Traefik and Caddy in front of a list of servers. Both listen on one address, and make no requests of their own."""

import json
import os
import subprocess
from contextlib import contextmanager
from functools import cache
from typing import TYPE_CHECKING, Any

from testbed.authority import authority
from testbed.loopback import is_free
from tools.bench import programs
from tools.bench.children import WEB_PORT
from tools.bench.contenders.contender import end, replace
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

TRAEFIK_OPTIONS = (
    "--global.checknewversion=false",
    "--global.sendanonymoususage=false",
    "--providers.providersthrottleduration=0s",  # by default, a change may wait for two seconds
)
_GO_TUNING = {"GOGC": "400"}
"""Fewer garbage collections, for more memory."""

_IDLE_CONNECTIONS = 200
"""For each server, as is Traefik's default."""


@contextmanager
def listening(target: tuple[str, int], command: Sequence[str], directory: Path) -> Iterator[int]:
    """Run a proxy that keeps its files in a directory, and yield its pid once it listens."""
    log = directory / "output.log"
    environ = os.environ | _GO_TUNING | dict.fromkeys(("XDG_CONFIG_HOME", "XDG_DATA_HOME"), str(directory))
    with log.open("wb") as output:
        process = subprocess.Popen(command, env=environ, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        until(lambda: process.poll() is not None or not is_free(*target), f"{command} to listen")
        if process.poll() is not None:
            raise RuntimeError(f"{command} ended:\n{log.read_text(encoding='utf-8')[-2000:]}")
        yield process.pid
    finally:
        end(process)


def write_traefik_routes(directory: Path, routes: Mapping[str, Sequence[str]], certificate: Path | None = None) -> None:
    """Write the file that Traefik watches, with a service for each rule and its servers. With a certificate: HTTPS."""
    routers: dict[str, object] = {}
    services: dict[str, object] = {}
    for number, (rule, servers) in enumerate(routes.items()):
        name = f"site{number}"
        routers[name] = {"rule": rule, "service": name} | ({"tls": {}} if certificate else {})
        services[name] = {"loadBalancer": {"servers": [{"url": f"http://{each}:{WEB_PORT}"} for each in servers]}}
    # Without a default certificate, Traefik generates an RSA key at each change, which takes a tenth of a second.
    default = dict.fromkeys(("certFile", "keyFile"), str(certificate) if certificate else _any_certificate())
    http = {"http": {"routers": routers, "services": services}} if routes else {}
    config = http | {"tls": {"stores": {"default": {"defaultCertificate": default}}}}
    replace(directory / "routes.yaml", json.dumps(config))


@cache
def _any_certificate() -> str:
    """Return a certificate with its key. Traefik takes such a text in place of a file's name."""
    return authority().issue("default.example.org").bundle.decode()


def traefik(directory: Path, target: tuple[str, int], prefix: Sequence[str] = ()) -> AbstractContextManager[int]:
    """Run Traefik with the routes that were written to this directory."""
    options = f"--entrypoints.web.address={target[0]}:{target[1]}", f"--providers.file.filename={directory}/routes.yaml"
    return listening(target, [*prefix, programs.traefik(), *TRAEFIK_OPTIONS, *options], directory)


def caddy(
    directory: Path, target: tuple[str, int], servers: Sequence[str], certificate: Path | None, prefix: Sequence[str]
) -> AbstractContextManager[int]:
    """Run Caddy without its admin endpoint and automatic HTTPS."""
    proxy = {
        "handler": "reverse_proxy",
        "upstreams": [{"dial": f"{server}:{WEB_PORT}"} for server in servers],
        "load_balancing": {"selection_policy": {"policy": "round_robin"}},
        "transport": {
            "protocol": "http",
            "compression": False,
            "keep_alive": {"max_idle_conns_per_host": _IDLE_CONNECTIONS},
        },
    }
    server: dict[str, Any] = {
        "listen": [f"{target[0]}:{target[1]}"],
        "protocols": ["h1", "h2"],
        "automatic_https": {"disable": True},
        "routes": [{"handle": [proxy]}],
    }
    apps: dict[str, object] = {"http": {"servers": {"web": server}}}
    if certificate:
        files = {"certificate": str(certificate), "key": str(certificate), "tags": ["only"]}
        apps["tls"] = {"certificates": {"load_files": [files]}, "disable_ocsp_stapling": True}
        server["tls_connection_policies"] = [{"certificate_selection": {"any_tag": ["only"]}}]
    file = directory / "caddy.json"
    file.write_text(json.dumps({"admin": {"disabled": True}, "apps": apps}), encoding="utf-8")
    return listening(target, [*prefix, programs.caddy(), "run", "--config", str(file)], directory)
