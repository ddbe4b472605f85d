"""Finds this container and its network, and runs the loop."""

from __future__ import annotations

import hashlib
import os
import re
import signal
import socket
import sys
import threading
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Any

import docker
from docker.errors import DockerException

from rosterd_node.agent_settings import seeds_in
from rosterd_node.container import EXIT_CANNOT, KEY_WITHIN_S, await_key
from rosterd_node.json_log import log
from rosterd_node.registrar.sidecars.agents import Agents, SetupError, read_keyring
from rosterd_node.registrar.sidecars.loop import WORKERS, Place, Registrar

if TYPE_CHECKING:
    from collections.abc import Mapping


def network_of(own: Mapping[str, Any], wanted: str) -> str:
    """Return the cluster's network among those of the registrar's container; `wanted` may name it."""
    networks = own["NetworkSettings"]["Networks"]
    named = [name for name in networks if wanted in {"", name}]
    chosen: list[str] = [name for name in named if networks[name]["IPAddress"]]
    if not chosen and (only_v6 := [name for name in named if networks[name].get("GlobalIPv6Address")]):
        raise SetupError(f"the network {only_v6[0]} has only IPv6, which the registrar does not support: enable IPv4")
    if len(chosen) != 1:
        raise SetupError(
            f"the registrar is on the networks {list(networks)}: put it on the balancer's network, and if it has "
            "several, name that one in REGISTRAR_NETWORK"
        )
    return chosen[0]


def _own_container() -> str:
    """Return this container's id. The host name is the id too, but only while no one sets another."""
    mounts = Path("/proc/self/mountinfo").read_text(encoding="utf-8", errors="replace")
    found = re.search(r"/([0-9a-f]{64})/hostname /etc/hostname ", mounts)
    return found[1] if found else socket.gethostname()


def _remedy_for_engine() -> str:
    if Path("/var/run/docker.sock").is_socket() and not os.access("/var/run/docker.sock", os.W_OK):
        return "the registrar may not use the socket: run it as root, and under userns-remap with `userns_mode: host`"
    return "mount the socket of this engine at /var/run/docker.sock"


def _registrar(environ: Mapping[str, str]) -> Registrar:
    try:
        api = docker.from_env(max_pool_size=2 * WORKERS).api
        own = api.inspect_container(_own_container())
        engine = api.info()
    except DockerException as error:
        raise SetupError(f"{error}: {_remedy_for_engine()}") from error
    network = network_of(own, environ.get("REGISTRAR_NETWORK", ""))
    key_file = Path(environ["SERF_ENCRYPT_KEY_FILE"])
    try:
        await_key(key_file, KEY_WITHIN_S)
    except FileNotFoundError:
        raise SetupError(f"no gossip key in {key_file}: mount the balancer's volume of keys") from None
    read_keyring(key_file)
    place = Place(
        id=own["Id"],
        network=network,
        address=own["NetworkSettings"]["Networks"][network]["IPAddress"],
        owner=hashlib.sha256(f"{engine['ID']} {engine['Name']} {network}".encode()).hexdigest()[:8],
        seeds=seeds_in(environ.get("SERF_JOIN", "")),
    )
    return Registrar(api, Agents(api, own["Image"], own["Config"]["Image"], key_file), place)


def _log_crash(error: BaseException | None) -> None:
    log("registrar.failed", "error", reason=str(error), exception="".join(traceback.format_exception(error)))


def main() -> int:
    """Run the registrar. The exit code is 2 if its set-up is wrong."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    sys.excepthook = lambda _kind, error, _trace: _log_crash(error)
    threading.excepthook = lambda crash: _log_crash(crash.exc_value)
    try:
        registrar = _registrar(os.environ)
    except (SetupError, OSError) as error:
        log("registrar.failed", "error", reason=str(error))
        return EXIT_CANNOT
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: registrar.stop())
    return registrar.run()
