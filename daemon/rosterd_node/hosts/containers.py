"""rosterd's own containers on a host, as values. No I/O."""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from rosterd_node.hosts import config

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

AGENT = "rosterd-agent"
REGISTRAR = "rosterd-registrar"
BALANCER = "rosterd-balancer"
STATE_VOLUME = "rosterd-state"
STORED_CONFIGS = ("haproxy.cfg", "haproxy.cfg.good", ".haproxy.cfg.pending")
"""The files there from which HAProxy starts. `container` runs as a single file, so it has these names too."""
HOST_VOLUME = "rosterd-host"
DEFINITION = "org.rosterd.definition"
"""A label with the `digest` of what a container was made from."""
USER_ID = 900
"""That of the user rosterd, and of its group."""
PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "ALL_PROXY", "NO_PROXY")
"""Docker's client gives them to the containers that it creates, also in lower case."""

_CLUSTER = f"{HOST_VOLUME}:{config.VOLUME}"
_STATE = f"{STATE_VOLUME}:/var/lib/rosterd"
_AGENT_SOCKET = f"rosterd-socket:{config.SOCKET.parent}"
_DOCKER_SOCKET = "/var/run/docker.sock:/var/run/docker.sock"
_READABLE_LOG = {"Type": "json-file"}


@dataclass(frozen=True, slots=True)
class Definition:
    image: str
    command: tuple[str, ...]
    mounts: tuple[str, ...] = ()
    capabilities: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    network: str = "host"
    is_read_only: bool = False
    tmpfs: Mapping[str, str] = field(default_factory=dict)
    stop_timeout_s: int | None = None
    log: Mapping[str, Any] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)

    def for_engine(self, restart: str = "no") -> dict[str, Any]:
        """Return the body of the request that creates it."""
        return {
            "Image": self.image,
            "Entrypoint": self.command[:1],
            "Cmd": self.command[1:],
            "Env": self.variables,
            "Labels": self.labels,
            "StopTimeout": self.stop_timeout_s,
            "HostConfig": {
                "Binds": self.mounts,
                "CapAdd": self.capabilities,
                "CapDrop": ["ALL"],
                "LogConfig": self.log,
                "NetworkMode": self.network,
                "ReadonlyRootfs": self.is_read_only,
                "RestartPolicy": {"Name": restart},
                # SELinux would deny the socket, the firewall and the settings. To relabel a user's folder may do harm.
                "SecurityOpt": ["label=disable"],
                "Tmpfs": self.tmpfs,
                "UsernsMode": "host",
            },
        }

    def digest(self, image_id: str, host: config.HostConfig) -> str:
        """A container is replaced if this changes. The agent reads the name and the address only at its start."""
        text = json.dumps([image_id, host.name, host.address, self.for_engine()], sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:16]


def agent(image: str, program: Iterable[str] = ("rosterd_node.hosts.agent",)) -> Definition:
    """Docker gives capabilities to root alone, so setpriv passes those for the firewall on to the user rosterd.

    It also sets no-new-privs: Ubuntu's snap starts no container that has Docker's option for that.
    """
    as_user = (f"--reuid={USER_ID}", f"--regid={USER_ID}", "--clear-groups")
    return Definition(
        image,
        ("setpriv", "--no-new-privs", *as_user, *_passing_on("+net_admin,+net_raw"), "python", "-m", *program),
        mounts=(_CLUSTER, _AGENT_SOCKET),
        capabilities=("NET_ADMIN", "NET_RAW", "SETUID", "SETGID"),
        variables=("XTABLES_LOCKFILE=/run/node/lock",),
        is_read_only=True,
        tmpfs={"/run/node": f"uid={USER_ID},gid={USER_ID},mode=0700"},
    )


def registrar(image: str, module: str = "rosterd_node.registrar.host") -> Definition:
    return Definition(
        image,
        ("setpriv", "--no-new-privs", "python", "-m", module),
        mounts=(_DOCKER_SOCKET, f"{_AGENT_SOCKET}:ro"),
        capabilities=("DAC_OVERRIDE",),
        is_read_only=True,
    )


def balancer(image: str, host: config.HostConfig, *, has_ipv6: bool, proxies: Iterable[str] = ()) -> Definition:
    overrides = ["/etc/rosterd/compose.toml", "/etc/rosterd/docker-host.toml"]
    if has_ipv6:
        overrides.append("/etc/rosterd/ipv6.toml")
    overrides.append("/etc/rosterd/local/rosterd.toml")
    program = ("python3", "-m", "rosterd_node.container", "haproxy/supervisord.conf")
    return Definition(
        image,
        ("/usr/local/libexec/setpriv", "--no-new-privs", *_passing_on("+net_bind_service"), *program),
        mounts=(f"{_CLUSTER}:ro", _STATE, f"{host.settings}:/etc/rosterd/local:ro"),
        capabilities=("NET_BIND_SERVICE",),
        variables=(
            f"ROSTERD_OVERRIDES={':'.join(overrides)}",
            f"NODE={host.name}",
            f"NODE_HOST={host.address}",
            f"NODE_ADDRESS_NOTE={config.ADDRESS_NOTE}",
            f"SERF_GOSSIP_PORT={config.BALANCER_GOSSIP_PORT}",
            f"SERF_JOIN={host.address}:{config.GOSSIP_PORT}",
            f"ROSTERD_SERF__SEEDS={host.address}:{config.GOSSIP_PORT}",
            "SERF_SNAPSHOT_FILE=",  # the host's agent is its way back, and in an upgrade two balancers share the volume
            "ROSTERD_POLICY__STABLE_ADDRESSES=true",
            "HAPROXY_CLOSE_IDLE=true",
            "LOGS_FORMAT=json",
            "LOGS_HOST=",
            *proxies,
        ),
        stop_timeout_s=60,
    )


def _passing_on(capabilities: str) -> tuple[str, ...]:
    return f"--inh-caps={capabilities}", f"--ambient-caps={capabilities}"


def proxies_among(variables: Iterable[str]) -> list[str]:
    found = []
    for variable in variables:
        name, _, value = variable.partition("=")
        if value and name.upper() in PROXY_VARIABLES:
            found.append(variable)
    return sorted(found)


def bounded_log(default: Mapping[str, Any]) -> dict[str, Any]:
    """Return a limit for the log, unless the operator has given the engine a driver or a limit."""
    if default["Type"] != "json-file" or "max-size" in (default["Config"] or {}):
        return {}
    return {"Config": {"max-size": "20m", "max-file": "5"}}


# --- containers that end by themselves --------------------------------------------------------------------------


def upgrade(registrar_image: str) -> Definition:
    return replace(
        registrar(registrar_image, "rosterd_node.hosts.upgrade"), mounts=(_DOCKER_SOCKET,), log=_READABLE_LOG
    )


def firewall_step(registrar_image: str, step: str) -> Definition:
    """No container has both the Docker socket and the firewall."""
    return replace(agent(registrar_image, ("rosterd_node.hosts.setup", step)), log=_READABLE_LOG)


def with_volumes(balancer_image: str, script: str) -> Definition:
    """It has no Serf agent, and so no key of one."""
    return Definition(
        balancer_image,
        ("sh", "-c", script),
        mounts=(_CLUSTER, _STATE),
        variables=("ROSTERD_SERF__AUTH_KEY_FILE",),
        network="none",
        log=_READABLE_LOG,
    )
