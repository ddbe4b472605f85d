"""The agents' containers: each shares the network namespace of one application, and runs agent.sh."""

from __future__ import annotations

import contextlib
import functools
import io
import json
import secrets
import socket
import tarfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from docker.errors import APIError, DockerException, NotFound
from docker.types import LogConfig

from rosterd_node.agent_settings import GOSSIP_PORT, AgentSettings, keys_of
from rosterd_node.registrar.containers import HEALTHY
from rosterd_node.serf_agent import agent_config
from rosterd_node.shared.tags import HEALTH, UNHEALTHY

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    import docker

    from rosterd_node.registrar.containers import Container

MARK_LABEL = "rosterd-agent"
"""An agent's label, with the mark of its application."""

UID = 900
RUN = Path("/run/node")
RPC_ADDRESS = "127.0.0.1:7373"

HEALTH_QUERIES = {HEALTHY: "rosterd-healthy", UNHEALTHY: "rosterd-unhealthy"}
"""Serf runs an agent's handlers one at a time, so these cannot overwrite a drain that arrives at the same moment."""

_HEALTH_HANDLERS = [
    f"query:{HEALTH_QUERIES[health]}=SERF_RPC_AUTH=$(cat {RUN}/rpc_auth) serf tags {change}"
    for health, change in ((HEALTHY, f"-delete={HEALTH}"), (UNHEALTHY, f"-set={HEALTH}={UNHEALTHY}"))
]


class SetupError(Exception):
    """The registrar's own set-up is wrong. The text has the remedy."""


@dataclass(frozen=True, slots=True)
class Agents:
    """Starts and ends agents. They run the registrar's own image, which has this id and this name."""

    api: docker.APIClient
    image_id: str
    image_name: str
    key_file: Path

    def start(self, container: Container, tags: Mapping[str, str], join: Sequence[str], rpc_auth: str) -> None:
        """Start a container's agent. Its files are in memory alone, so neither a volume nor `inspect` has the keys."""
        files = {
            "serf.json": json.dumps(_config(container, tags["role"], join, rpc_auth)),
            "serf-tags.json": json.dumps(tags),
            "keyring": read_keyring(self.key_file),
            "rpc_auth": rpc_auth,
            "seeds": "\n".join(join),
        }
        name = f"rosterd-agent-{container.name}-{container.mark[-6:]}"
        self.remove(name)  # one that was created and never started
        try:
            agent = self._create(self.image_id, name, container)
        except NotFound:  # containerd's image store drops an image whose name a new build takes, even one in use
            agent = self._create(self.image_name, name, container)
        try:
            self._start_with_input(agent, _archive(files))
        except (DockerException, OSError):
            self.remove(agent)
            raise

    def leave(self, agent: str) -> None:
        """Have an agent leave the cluster."""
        with contextlib.suppress(DockerException):  # it has ended by itself
            self.api.kill(agent, "SIGTERM")

    def remove(self, agent: str) -> None:
        """Remove an agent at once, with the volume that those of earlier releases have."""
        try:
            self.api.remove_container(agent, v=True, force=True)
        except APIError as error:
            if error.status_code not in {404, 409}:  # the engine removes an agent that has ended
                raise

    def stored_key(self) -> str:
        """Return the gossip key that a new agent gets."""
        return keys_of(read_keyring(self.key_file))[0]

    def keys(self, agent: str) -> tuple[str, ...]:
        """Return the gossip keys that a running agent has now. Serf rewrites its keyring during a rotation."""
        return keys_of(self._read(agent, "keyring"))

    def tags(self, agent: str) -> dict[str, str]:
        """Return the tags that a running agent has now, also if no gossip reaches it."""
        return dict(json.loads(self._read(agent, "serf-tags.json")))

    def _read(self, agent: str, name: str) -> str:
        # `docker cp` cannot read a tmpfs.
        command = self.api.exec_create(agent, ["cat", str(RUN / name)], stderr=False)
        return bytes(self.api.exec_start(command["Id"])).decode()

    def _create(self, image: str, name: str, container: Container) -> str:
        created = self.api.create_container(
            image,
            name=name,
            # Ubuntu's snap starts no container that has Docker's option no-new-privileges.
            entrypoint=["setpriv", "--no-new-privs", "/bin/sh", str(Path(__file__).with_name("agent.sh"))],
            user=f"{UID}:{UID}",
            labels={MARK_LABEL: container.mark},
            environment={"GOMAXPROCS": "1"},
            stdin_open=True,
            host_config=self.api.create_host_config(
                network_mode=f"container:{container.id}",
                # A network namespace belongs to a user namespace.
                userns_mode=self.api.inspect_container(container.id)["HostConfig"].get("UsernsMode") or None,
                tmpfs={str(RUN): f"uid={UID},gid={UID},mode=0700,size=1m"},
                auto_remove=True,
                read_only=True,
                cap_drop=["ALL"],
                log_config=_log_limit(self.api, image),
                mem_limit="128m",
                pids_limit=64,
            ),
        )
        return str(created["Id"])

    def _start_with_input(self, agent: str, content: bytes) -> None:
        attached: Any = self.api.attach_socket(agent, params={"stdin": 1, "stream": 1})
        connection = getattr(attached, "_sock", attached)  # without TLS, the library returns a file that only reads
        with attached._response:  # noqa: SLF001  it owns the connection, and the library has no other way to it
            self.api.start(agent)
            connection.sendall(content)
            connection.shutdown(socket.SHUT_WR)


@functools.cache
def _log_limit(api: docker.APIClient, image: str) -> LogConfig | None:
    """Bound the log, unless the operator has chosen a driver or a limit. Only a container shows the limit."""
    probe = api.create_container(image, host_config=api.create_host_config(network_mode="none"))["Id"]
    try:
        chosen = api.inspect_container(probe)["HostConfig"]["LogConfig"]
    finally:
        api.remove_container(probe)
    if chosen["Type"] != "json-file" or "max-size" in (chosen["Config"] or {}):
        return None
    return LogConfig(type="json-file", config={"max-size": "1m", "max-file": "2"})


def read_keyring(key_file: Path) -> str:
    """Return Serf's keyring with the gossip key. It is read for each agent, because the key may have been replaced."""
    keyring = json.dumps([key_file.read_text(encoding="utf-8-sig", errors="replace").strip()])
    try:
        keys_of(keyring)
    except ValueError:
        raise SetupError(f"{key_file} is not base64 of 16, 24 or 32 bytes: copy the balancer's key") from None
    return keyring


def _config(container: Container, role: str, join: Sequence[str], rpc_auth: str) -> dict[str, object]:
    settings = AgentSettings(
        node=container.name,
        run=RUN,
        address=container.address,
        role=role,
        port=0,  # any port makes the agent answer `rosterd drain`
        tags=(),
        join=(),
        gossip_port=GOSSIP_PORT,
        rpc_address=RPC_ADDRESS,
        rpc_auth=rpc_auth,
        encrypt_key=None,
        keyring=RUN / "keyring",
    )
    return agent_config(settings, secrets.token_hex(3), join, _HEALTH_HANDLERS) | {"log_level": "warn"}


def _archive(files: Mapping[str, str]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            content = text.encode()
            entry.size = len(content)
            entry.mode = 0o600
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
