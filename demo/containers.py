"""Runs a cluster in containers: compose.yaml with ports, names and editable files of its own.

    cluster = ContainerCluster.create(Path(".run/containers"), "rosterd-demo")
    await cluster.up("ha", "logs", "webapp", webapps=2)
    ...
    await cluster.down()

Rules:

- Containers belong to a project, as compose calls it. Only containers of the cluster's own project are changed.
- The engine is asked for a container's state and address each time, because a restart may change the address.
- Each wait has a deadline (engine.py).
"""

import json
import re
import shutil
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from compose import HOME
from compose.commands import ClusterError
from compose.containers.engine import COMPOSE_FILE, RUNTIME_PORT_FILE, Engine, owned_by
from demo.local.network import Ports, free_ports

if TYPE_CHECKING:
    from pathlib import Path

HOST = "127.0.0.1"
STOP_S = 60
UP_S = 180.0
EDITABLE = ("haproxy.cfg.j2", "rosterd.toml")

KEYS = "keys"
"""The service that makes the keys and then ends. It is not a node of the cluster."""

_UNNAMED = re.compile(r"[0-9a-f]{64}")
_NAME = re.compile(r"/?(?P<name>[A-Za-z0-9_.-]+)")


@dataclass(frozen=True, slots=True)
class Container:
    """One container as the engine describes it; `address` is its own on the network `nodes`, empty while it has none.

    `node` is its host name, which its logs and its member's tag `node` carry.
    """

    id: str
    name: str
    node: str
    service: str
    address: str
    is_running: bool
    exit_code: int
    health: str

    @property
    def number(self) -> int:
        """Return the container's number within its service: 3 for `project_webapp_3` and `project-webapp-3`, else 0."""
        found = re.search(r"[-_](\d+)$", self.name)
        return int(found[1]) if found else 0


class ContainerCluster:
    """The containers of one project; see the module's docstring."""

    def __init__(self, engine: Engine, directory: Path, ports: Ports, second_ports: Ports) -> None:
        self.engine = engine
        self.directory = directory
        self.ports = ports
        self.second_ports = second_ports

    @classmethod
    def create(cls, directory: Path, project: str) -> ContainerCluster:
        """Return a cluster without containers, with free ports on 127.0.0.1.

        Raises:
            EngineError: no engine answers.
            NoNetworkError: no port is free.
        """
        engine = Engine.find(project)
        etc = directory.resolve() / "etc"
        if etc.exists():
            shutil.rmtree(etc)
        etc.mkdir(parents=True)
        for name in EDITABLE:
            shutil.copyfile(HOME / "haproxy" / name, etc / name)
        shutil.copytree(HOME / "haproxy" / "errors", etc / "errors")
        ports = free_ports(HOST)
        second = free_ports(HOST, above=ports)
        variables = {"ROSTERD_ETC": str(etc), **_variables(ports, ""), **_variables(second, "_2")}
        files = (COMPOSE_FILE, RUNTIME_PORT_FILE)  # the demo and the tests read HAProxy's state through this port
        return cls(replace(engine, variables=variables, files=files), directory, ports, second)

    @property
    def template(self) -> Path:
        """The template of all balancers of the cluster. Tests and the demo edit it."""
        return self.directory / "etc" / "haproxy.cfg.j2"

    # --- start and stop -----------------------------------------------------------------------------------------

    async def up(self, *services: str, webapps: int = 1) -> None:
        """Start these services with one container each; `webapp`, if it is among them, with the given number."""
        # Compose 5 refuses to scale a service that the command does not name.
        scale = ("--scale", f"webapp={webapps}") if "webapp" in services else ()
        await self._compose("up", "-d", "--no-build", *scale, *services)

    async def scale(self, webapps: int) -> None:
        """Change the number of web nodes: start new ones, or stop the newest ones.

        A removed container leaves its unnamed volumes behind, whatever compose's version; they are removed here.
        """
        before = await self._unnamed_volumes("webapp")
        await self._compose("up", "-d", "--no-build", "--no-deps", "--scale", f"webapp={webapps}", "webapp")
        if left := before - await self._unnamed_volumes("webapp"):
            await self._docker("volume", "rm", "--force", *left)

    async def _unnamed_volumes(self, service: str) -> frozenset[str]:
        described = [await self.described(container) for container in await self.containers(service)]
        mounts = [mount for one in described for mount in one["Mounts"]]
        return frozenset(mount["Name"] for mount in mounts if _UNNAMED.fullmatch(mount.get("Name", "")))

    async def down(self) -> None:
        """Stop and remove the containers, networks and volumes of the project."""
        await self._compose("--profile", "ha2", "down", "--volumes", "--remove-orphans", "--timeout", str(STOP_S))

    def remove_all(self) -> None:
        """Remove the containers, networks and volumes of the project at once. Errors are ignored."""
        removals = (("rm", "--force", "--volumes"), ("network", "rm"), ("volume", "rm", "--force"))
        for removal, found in zip(removals, owned_by(self.engine.project), strict=True):
            if found:
                self.engine.output_of(*removal, *found)

    async def stop(self, container: Container) -> None:
        """Run `docker stop`: supervisord gets SIGTERM, and SIGKILL if it does not end in time."""
        await self._docker("stop", "--time", str(STOP_S), container.id)

    async def kill(self, container: Container) -> None:
        """Run `docker kill`: all processes of the container crash at once."""
        await self._docker("kill", container.id)

    async def start(self, container: Container) -> None:
        """Run `docker start` for a container that was stopped or killed."""
        await self._docker("start", container.id)

    async def restart(self, container: Container) -> None:
        """Run `docker restart`."""
        await self._docker("restart", "--time", str(STOP_S), container.id)

    async def pause(self, container: Container) -> None:
        """Run `docker pause`: the container's processes stop, and connections to them hang."""
        await self._docker("pause", container.id)

    async def unpause(self, container: Container) -> None:
        """Run `docker unpause`."""
        await self._docker("unpause", container.id)

    # --- queries -----------------------------------------------------------------------------------------------------

    async def containers(self, service: str = "") -> tuple[Container, ...]:
        """Return the project's nodes, or those of one service, sorted by name: the oldest web node is the first."""
        label = f"label=com.docker.compose.project={self.engine.project}"
        ids = (await self._docker("ps", "--all", "--quiet", "--no-trunc", "--filter", label)).split()
        if not ids:
            return ()
        described = json.loads(await self._docker("inspect", *ids))
        found = (parse_container(one, f"{self.engine.project}_nodes") for one in described)
        chosen = (one for one in found if one.service == service or (not service and one.service != KEYS))
        return tuple(sorted(chosen, key=lambda one: (one.service, one.number)))

    async def running(self, service: str) -> tuple[Container, ...]:
        """Return the running containers of a service."""
        return tuple(one for one in await self.containers(service) if one.is_running)

    async def only(self, service: str) -> Container:
        """Return the only container of a service; ClusterError if there is none."""
        found = await self.containers(service)
        if not found:
            raise ClusterError(f"there is no container of the service {service!r}")
        return found[0]

    async def described(self, container: Container) -> dict[str, Any]:
        """Return the output of `docker inspect` for a container."""
        described: dict[str, Any] = json.loads(await self._docker("inspect", container.id))[0]
        return described

    async def run_in(self, container: Container, *command: str) -> str:
        """Run a command in a container, and return its standard output; EngineError if it fails."""
        return await self._docker("exec", container.id, *command)

    async def serf(self, container: Container, *arguments: str) -> str:
        """Run `serf` in a container against its agent; the RPC key stays in the container."""
        script = 'SERF_RPC_AUTH=$(cat "$SERF_RPC_AUTH_FILE") exec serf "$@"'
        return await self.run_in(container, "sh", "-c", script, "serf", *arguments)

    async def output_of(self, container: Container) -> str:
        """Return what a container has written to standard output and standard error."""
        return await self._docker("logs", container.id)

    async def _docker(self, *arguments: str) -> str:
        return await self.engine.run(self.engine.docker(*arguments))

    async def _compose(self, *arguments: str) -> str:
        return await self.engine.run(self.engine.compose(*arguments), UP_S)


def _variables(ports: Ports, suffix: str) -> dict[str, str]:
    return {
        f"HTTP_PORT{suffix}": f"{HOST}:{ports.http}",
        f"STATS_PORT{suffix}": str(ports.stats),
        f"RUNTIME_PORT{suffix}": str(ports.runtime),
        f"ADMIN_PORT{suffix}": str(ports.admin),
    }


def parse_container(described: dict[str, Any], network: str) -> Container:
    """Return a container from the output of `docker inspect`, with its address on this network."""
    state, networks = described["State"], described["NetworkSettings"]["Networks"]
    name = _NAME.fullmatch(described["Name"])
    return Container(
        id=described["Id"],
        name=name["name"] if name else described["Name"],
        node=described["Config"]["Hostname"],
        service=described["Config"]["Labels"].get("com.docker.compose.service", ""),
        address=networks.get(network, {}).get("IPAddress", ""),
        is_running=state["Running"] and not state["Paused"],
        exit_code=state["ExitCode"],
        health=state.get("Health", {}).get("Status", ""),
    )
