"""The registrar: makes each labelled container on its own Docker network a member of the Serf cluster.

It starts an agent for each, as a container that shares the application's network namespace. Docker's events only wake
the loop; each pass compares the running containers with the agents, and the agents with Serf's members.

An application's network disappears with its container, so its agent cannot announce the end. The registrar does that
through an agent of its own, which runs like the others, without the Docker socket.

docs/compose.md has the labels and variables, and docs/design.md the reasons.
"""

from __future__ import annotations

import contextlib
import hashlib
import io
import json
import math
import os
import queue
import re
import secrets
import signal
import socket
import subprocess
import sys
import tarfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import docker
from docker.errors import APIError, DockerException

from rosterd_node.agent_settings import GOSSIP_PORT, AgentSettings, keys_of, seeds_in
from rosterd_node.container import KEY_WITHIN_S, await_key
from rosterd_node.endpoints import join_endpoint, port_of
from rosterd_node.serf_agent import agent_config, others, resolve_host
from rosterd_node.tags import STATES, TagError, require_room

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

PREFIX = "rosterd."
MARK = "registrar"
"""The tag of a member that a registrar has started. Its value, OWNER/ENDPOINT, is also the label MARK_LABEL."""
MARK_LABEL = "rosterd-agent"

PASS_INTERVAL_S = 2.0
RETRY_S = 3.0
SERF_TIMEOUT_S = 15.0
DEFAULT_STOP_TIMEOUT_S = 10
WORKERS = 8
AGENT_UID = 900
AGENT_RUN = Path("/run/node")
RPC_ADDRESS = "127.0.0.1:7373"

_KEY = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,63}")
_VALUE = re.compile(r"[A-Za-z0-9._:/-]{1,64}")


class RegistrarError(Exception):
    """A label or the registrar's own set-up is wrong. The text has the remedy."""


# --- deciding ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Container:
    """A running container on the registrar's network. `mark` changes with each start, as its network endpoint does."""

    id: str
    name: str
    address: str
    mark: str
    labels: Mapping[str, str]


def on_network(listed: Iterable[Mapping[str, Any]], network: str, owner: str) -> list[Container]:
    """Return the containers of Docker's list that have an address on the network."""
    found = []
    for one in listed:
        endpoint = ((one.get("NetworkSettings") or {}).get("Networks") or {}).get(network) or {}
        if endpoint.get("IPAddress") and one["Names"]:
            name = min(one["Names"], key=lambda name: name.count("/")).lstrip("/")  # the others are those of links
            mark = f"{owner}/{endpoint['EndpointID'][:12]}"
            found.append(Container(one["Id"], name, endpoint["IPAddress"], mark, one["Labels"] or {}))
    return found


def tags_of(container: Container) -> dict[str, str]:
    """Return the tags of a container's member; none if it has no label of rosterd.

    Raises:
        RegistrarError: a label is not valid.
    """
    tags = {key.removeprefix(PREFIX): value for key, value in container.labels.items() if key.startswith(PREFIX)}
    if not tags:
        return {}
    for key, value in tags.items():
        if remedy := _remedy(key, value):
            raise RegistrarError(f"label {(PREFIX + key)[:80]!r} with the value {value[:80]!r}: {remedy}")
    if "role" not in tags:
        raise RegistrarError(f"label '{PREFIX}role' is missing: add it, such as {PREFIX}role=backend")
    tags |= {"node": container.name, MARK: container.mark}
    try:
        require_room(tags)
    except TagError as error:
        raise RegistrarError(f"labels '{PREFIX}*': {error}") from None
    return tags


def _remedy(key: str, value: str) -> str:
    kind = key.partition(".")[0]  # port.SERVICE is a port too
    if not _KEY.fullmatch(key):
        return "use a name of at most 64 letters, digits, '.', '_' and '-' that begins with a letter"
    if key in {"node", MARK}:
        return "remove it; the registrar sets this tag"
    if kind == "port" and port_of(value) is None:
        return "use the port that the application listens on, from 1 to 65535"
    if kind == "weight" and not (re.fullmatch(r"[0-9]{1,3}", value) and int(value) <= 256):
        return "use a number from 0 to 256"
    if kind == "state" and value not in STATES:
        return "use ready, drain or maint"
    return "" if _VALUE.fullmatch(value) else "use 1 to 64 letters, digits, '.', '_', ':', '/' and '-'"


def departed(members: Iterable[Mapping[str, Any]], owner: str, running: Collection[str]) -> list[str]:
    """Return the names of this registrar's members whose container has ended without a leave."""
    return [
        member["name"]
        for member in members
        if member["status"] in {"alive", "failed"}
        and (mark := member["tags"].get(MARK, "")).startswith(f"{owner}/")
        and mark not in running
    ]


def states_of(members: Iterable[Mapping[str, Any]]) -> dict[str, dict[str, str]]:
    """Return the tags that `rosterd drain` and `maint` have set, by the mark of each alive member."""
    return {
        member["tags"][MARK]: {key: value for key, value in member["tags"].items() if key.partition(".")[0] == "state"}
        for member in members
        if member["status"] == "alive" and MARK in member["tags"]
    }


def is_stop_signal(number: str, configured: str | None) -> bool:
    """Return whether the signal of a `kill` event is the container's stop signal, and not, say, one for a reload."""
    name = (configured or "TERM").upper().removeprefix("SIG")
    return number == str(getattr(signal, f"SIG{name}", name))


# --- acting -----------------------------------------------------------------------------------------------------


def log(event: str, level: str = "info", **fields: object) -> None:
    """Write one line of JSON, in the form of the daemon's log."""
    line = {"time": datetime.now(UTC).isoformat(), "level": level, "event": event, **fields}
    sys.stdout.write(f"{json.dumps(line)}\n")


class Registrar:
    """The loop, for the container that this process runs in."""

    def __init__(self, api: docker.APIClient, environ: Mapping[str, str]) -> None:
        self._api = api
        self._key_file = Path(environ["SERF_ENCRYPT_KEY_FILE"])
        self._seeds = seeds_in(environ.get("SERF_JOIN", ""))
        own = api.inspect_container(_own_container())
        self._id: str = own["Id"]
        self._image: str = own["Image"]
        self._network = _network_of(own, environ.get("REGISTRAR_NETWORK", ""))
        self._address: str = own["NetworkSettings"]["Networks"][self._network]["IPAddress"]
        engine = api.info()
        # The same after the registrar is recreated, and different on each host of a shared network.
        self._owner = hashlib.sha256(f"{engine['ID']} {engine['Name']} {self._network}".encode()).hexdigest()[:8]
        self._rpc_auth = secrets.token_hex(16)
        self._wake: queue.SimpleQueue[None] = queue.SimpleQueue()  # unlike an Event, safe in a signal handler
        self._pool = ThreadPoolExecutor(WORKERS)
        self._not_before: dict[str, float] = {}
        self._stopping_until: dict[str, float] = {}
        self._reported: set[str] = set()
        self._started: set[str] = set()
        self._states: dict[str, dict[str, str]] = {}  # a drain outlives a crash of its agent
        self._exit_code: int | None = None

    def run(self) -> int:
        """Reconcile until `stop`, or until the engine ends its events. The applications' agents go on running."""
        events = self._api.events(decode=True, filters={"event": ["start", "kill", "die", "connect", "disconnect"]})
        threading.Thread(target=self._follow, args=(events,), daemon=True).start()
        log("registrar.started", network=self._network)
        while self._exit_code is None:
            try:
                self._reconcile()
            except (DockerException, OSError) as error:
                log("registrar.pass_failed", "warning", reason=str(error))
            with contextlib.suppress(queue.Empty):
                self._wake.get(timeout=PASS_INTERVAL_S)
                while True:
                    self._wake.get_nowait()
        self._pool.shutdown(cancel_futures=True)
        self._serf("leave")
        return self._exit_code

    def stop(self, exit_code: int = 0) -> None:
        """End the loop."""
        self._exit_code = exit_code
        self._wake.put(None)

    def _follow(self, events: Iterable[Mapping[str, Any]]) -> None:
        try:
            for event in events:
                container = event["Actor"]["ID"]
                if event["Action"] == "kill":
                    self._note_signal(container, event["Actor"]["Attributes"].get("signal", ""))
                elif event["Action"] == "start":
                    self._stopping_until.pop(container, None)
                self._wake.put(None)
        finally:
            # A restarted engine has a new socket, which only a new start of this container mounts.
            log("registrar.engine_lost", "error")
            self.stop(1)

    def _note_signal(self, container: str, number: str) -> None:
        """Take a container out as soon as `docker stop` begins. If it outlives its stop timeout, it returns."""
        with contextlib.suppress(DockerException, OSError):
            config = self._api.inspect_container(container)["Config"]
            if container != self._id and is_stop_signal(number, config.get("StopSignal")):
                timeout_s = max(config.get("StopTimeout") or 0, DEFAULT_STOP_TIMEOUT_S)
                now = time.monotonic()
                pending = {one: until for one, until in self._stopping_until.items() if until > now}
                self._stopping_until = pending | {container: now + timeout_s + RETRY_S}

    def _reconcile(self) -> None:
        listed = self._api.containers(all=True)
        running = {one.mark: one for one in on_network(listed, self._network, self._owner)}
        agents = {
            mark: one
            for one in listed
            if (mark := (one["Labels"] or {}).get(MARK_LABEL, "")).startswith(f"{self._owner}/")
        }
        self._reported &= running.keys()
        self._started &= running.keys()
        for mark in agents.keys() - running.keys():
            self._act(f"remove {mark}", self._remove, agents[mark]["Id"])
        expected = []
        for mark, container in running.items():
            has_agent = mark in agents and agents[mark]["State"] == "running"
            if self._stopping_until.get(container.id, 0.0) > time.monotonic():
                if has_agent:
                    self._act(f"leave {mark}", self._leave, container, agents[mark]["Id"])
            elif has_agent:
                expected.append(join_endpoint(container.address, GOSSIP_PORT))
            elif tags := self._tags(container):
                self._act(f"start {mark}", self._start, container, tags | self._states.get(mark, {}))
        self._reconcile_members(running, expected)

    def _reconcile_members(self, running: Collection[str], expected: Sequence[str]) -> None:
        """Announce the members that have ended, and join agents and seeds that the cluster does not know."""
        reply = self._serf("members", "-format=json")
        if not reply:
            return
        members = json.loads(reply)["members"]
        self._states = {mark: tags for mark, tags in (self._states | states_of(members)).items() if mark in running}
        for name in departed(members, self._owner, running):
            self._act(f"force-leave {name}", self._serf, "force-leave", "--", name)
        alive = {member["addr"] for member in members if member["status"] == "alive"}
        self._act("join", self._join, expected, alive)

    def _tags(self, container: Container) -> dict[str, str]:
        if container.id == self._id:
            return {"role": "registrar", "node": container.name, MARK: container.mark}
        try:
            return tags_of(container)
        except RegistrarError as error:
            if container.mark not in self._reported:
                self._reported.add(container.mark)
                log("container.rejected", "error", container=container.name, reason=str(error))
            return {}

    def _act(self, key: str, action: Callable[..., object], *arguments: object) -> None:
        """Run an action beside the loop, unless the same one runs or has just run."""
        now = time.monotonic()
        for old, at in list(self._not_before.items()):
            if at <= now:
                del self._not_before[old]
        if key in self._not_before:
            return

        def attempt() -> None:
            try:
                action(*arguments)
            except Exception as error:  # noqa: BLE001  the pool would hide it
                log("registrar.action_failed", "warning", action=key, reason=str(error))
            finally:
                self._not_before[key] = time.monotonic() + RETRY_S

        self._not_before[key] = math.inf
        self._pool.submit(attempt)

    def _start(self, container: Container, tags: Mapping[str, str]) -> None:
        if container.mark in self._started:
            remedy = f"if this repeats, check that the application leaves the ports {GOSSIP_PORT} and 7373 free"
            log("agent.lost", "warning", container=container.name, remedy=remedy)
        files = self._agent_files(container, tags)
        name = f"rosterd-agent-{container.name}-{container.mark[-6:]}"
        self._remove(name)  # one that was created and never started
        agent = self._api.create_container(
            self._image,
            name=name,
            entrypoint=["/bin/sh", str(Path(__file__).with_name("agent.sh"))],
            user=f"{AGENT_UID}:{AGENT_UID}",
            labels={MARK_LABEL: container.mark},
            environment={"GOMAXPROCS": "1"},
            volumes=[str(AGENT_RUN)],
            host_config=self._api.create_host_config(
                network_mode=f"container:{container.id}",
                auto_remove=True,
                read_only=True,
                cap_drop=["ALL"],
                security_opt=["no-new-privileges:true"],
                mem_limit="128m",
                pids_limit=64,
            ),
        )["Id"]
        try:
            # As files, the keys are not in `docker inspect`; a shared volume would block `docker compose down -v`.
            self._api.put_archive(agent, str(AGENT_RUN), _archive(files))
            self._api.start(agent)
        except DockerException:
            self._remove(agent)
            raise
        self._started.add(container.mark)
        log("agent.started", container=container.name, address=container.address, tags=tags)

    def _agent_files(self, container: Container, tags: Mapping[str, str]) -> dict[str, str]:
        # The application shares the loopback interface with its agent, and must not be able to command it.
        rpc_auth = self._rpc_auth if container.id == self._id else secrets.token_hex(16)
        settings = AgentSettings(
            node=container.name,
            run=AGENT_RUN,
            address=container.address,
            role=tags["role"],
            port=int(tags.get("port", 0)),  # any port makes the agent answer `rosterd drain`
            tags=(),
            join=(),
            gossip_port=GOSSIP_PORT,
            rpc_address=RPC_ADDRESS,
            rpc_auth=rpc_auth,
            encrypt_key=None,
            keyring=AGENT_RUN / "keyring",
        )
        join = others([*self._seeds, self._address], frozenset({container.address}), GOSSIP_PORT, resolve_host)
        return {
            "serf.json": json.dumps(agent_config(settings, secrets.token_hex(3), join) | {"log_level": "warn"}),
            "serf-tags.json": json.dumps(tags),
            "keyring": read_keyring(self._key_file),
            "rpc_auth": rpc_auth,
        }

    def _leave(self, container: Container, agent: str) -> None:
        self._started.discard(container.mark)
        with contextlib.suppress(DockerException):  # it has ended by itself
            self._api.kill(agent, "SIGTERM")
        log("agent.stopped", container=container.name)

    def _remove(self, agent: str) -> None:
        try:
            self._api.remove_container(agent, v=True, force=True)
        except APIError as error:
            if error.status_code not in {404, 409}:  # the engine removes an agent that has ended
                raise

    def _join(self, expected: Sequence[str], alive: Collection[str]) -> None:
        seeds = others(self._seeds, frozenset({self._address}), GOSSIP_PORT, resolve_host)
        if missing := [endpoint for endpoint in (*expected, *seeds) if endpoint not in alive]:
            self._serf("join", "--", *missing)

    def _serf(self, *arguments: str) -> str:
        """Run a command on the registrar's own agent; empty if it fails, as it does while that agent starts."""
        command, environ = ["serf", *arguments], {**os.environ, "SERF_RPC_AUTH": self._rpc_auth}
        try:
            return subprocess.run(  # noqa: S603  no shell
                command, env=environ, capture_output=True, text=True, timeout=SERF_TIMEOUT_S, check=True
            ).stdout
        except subprocess.SubprocessError:
            return ""


def read_keyring(key_file: Path) -> str:
    """Return Serf's keyring with the gossip key. It is read for each agent, because the key may have been replaced."""
    keyring = json.dumps([key_file.read_text(encoding="utf-8-sig", errors="replace").strip()])
    try:
        keys_of(keyring)
    except ValueError:
        raise RegistrarError(f"{key_file} is not base64 of 16, 24 or 32 bytes: copy the balancer's key") from None
    return keyring


def _archive(files: Mapping[str, str]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, text in files.items():
            entry, content = tarfile.TarInfo(name), text.encode()
            entry.size, entry.mode, entry.uid, entry.gid = len(content), 0o600, AGENT_UID, AGENT_UID
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def _own_container() -> str:
    """Return this container's id. The host name is the id too, but only while no one sets another."""
    mounts = Path("/proc/self/mountinfo").read_text(encoding="utf-8", errors="replace")
    found = re.search(r"/([0-9a-f]{64})/hostname /etc/hostname ", mounts)
    return found[1] if found else socket.gethostname()


def _network_of(own: Mapping[str, Any], wanted: str) -> str:
    networks: list[str] = [name for name, one in own["NetworkSettings"]["Networks"].items() if one["IPAddress"]]
    chosen = [name for name in networks if wanted in {"", name}]
    if len(chosen) != 1:
        raise RegistrarError(
            f"the registrar is on the networks {networks}: put it on the balancer's network, and if it has several, "
            "name that one in REGISTRAR_NETWORK"
        )
    return chosen[0]


def main() -> int:
    """Run the registrar. The exit code is 2 if its set-up is wrong."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    key_file = Path(os.environ["SERF_ENCRYPT_KEY_FILE"])
    try:
        try:
            registrar = Registrar(docker.from_env(max_pool_size=2 * WORKERS).api, os.environ)
        except DockerException as error:
            raise RegistrarError(f"{error}: mount the socket of this engine at /var/run/docker.sock") from error
        try:
            await_key(key_file, KEY_WITHIN_S)
        except FileNotFoundError:
            raise RegistrarError(f"no gossip key in {key_file}: mount the balancer's volume of keys") from None
        read_keyring(key_file)
    except (RegistrarError, OSError) as error:
        log("registrar.failed", "error", reason=str(error))
        return 2
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: registrar.stop())
    return registrar.run()


if __name__ == "__main__":
    sys.exit(main())
