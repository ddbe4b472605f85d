"""A project's lock on one host. It is the container of `rosterd_node.lock.warden`, which has the protocol."""

from __future__ import annotations

import contextlib
import inspect
import json
import secrets
import threading
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import asdict
from typing import Any, Final

from docker.errors import APIError

from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.remote.conversation import Conversation
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import AGENT, Host
from rosterd_ctl.remote.running import lock_name, project_folder
from rosterd_ctl.remote.ssh import ENGINE_SOCKET
from rosterd_node.lock import log_keeper, warden
from rosterd_node.lock.protocol import HISTORY
from rosterd_node.lock.snapshots import FOLDER, RESTORING, Copy, Label
from rosterd_node.lock.swap import Swap

OWNER: Final = "org.rosterd.owner"
RUN: Final = "org.rosterd.run"
WARDEN_MODULE: Final = "rosterd_node.registrar.guard"
"""The name that hosts of every release have."""
WARDEN_IN_IMAGE: Final = "/opt/rosterd/daemon/rosterd_node/registrar/guard.py"
SIGN_OF_LIFE_S: Final = 2.0
FREED_WITHIN_S: Final = 10.0
"""The guard of a run that has just ended may still be at work."""


class CopyFailed(CtlError):
    """The live data is whole all the same."""


class Lock:
    def __init__(self, host: Host, conversation: Conversation) -> None:
        self.host, self._conversation = host, conversation
        self._speaking = threading.RLock()
        self._swaps: dict[str, Swap] = {}
        self._last_words = ""
        self._result: dict[str, Any] = {}
        self.keeps_ledger = False

    def _send(self, **message: object) -> None:
        """Raises CtlError if the lock is lost."""
        with self._speaking:
            self._conversation.send(f"{json.dumps(message)}\n".encode())
            if complaint := self.await_answer():
                raise CtlError(f"the lock on {self.host.name} is lost: {complaint}")

    def await_answer(self) -> str:
        """Return nothing, or the last words of a guard that has ended."""
        while line := self._conversation.receive():
            if line.strip() == warden.OK.encode():
                return ""
            if line.strip() == warden.KEEPS_LEDGER.encode():
                self.keeps_ledger = True
            elif line.startswith(b"{") and line.endswith(b"\n"):
                self._result = json.loads(line)
            elif line.strip():
                self._last_words = line.decode(errors="replace").strip()
        _, error = self._conversation.close()
        return self._last_words or error or "the connection has ended"

    def require_held(self) -> None:
        """Return once the warden has responded, which it does only while no snapshot is half restored."""
        self._send()

    def write_records(self, *, history: str, ledger: str) -> None:
        """Store the texts of the project's history and ledger on the host."""
        self._send(history=history, ledger=ledger)

    def prune_shipped(self, kept_digests: Collection[str]) -> None:
        """Delete the shipped files that have none of these digests, unless a container has them."""
        self._send(shipped=sorted(kept_digests))

    def open_swap(self, key: str, swap: Swap) -> None:
        """Have the host revert a swap if this run dies. It replaces an earlier swap with the same key."""
        with self._speaking:
            self._swaps.pop(key, None)
            if swap.old:
                self._swaps[key] = swap
            self._send(swaps=[asdict(each) for each in self._swaps.values()])

    def close_swap(self, key: str) -> None:
        """Have the host leave a swap as it is, even if this run dies."""
        self.open_swap(key, Swap({}, []))

    def list_snapshots(self) -> list[Copy]:
        """Return the project's snapshots on the host, the newest last."""
        return self._order("list")

    def require_snapshot_room(self, sources: Collection[str]) -> None:
        """Raise CopyFailed unless the host has room for a snapshot of these volumes and paths."""
        self._order("measure", sources=sorted(sources))

    def take_snapshot(self, sources: Sequence[str], label: Label) -> Copy:
        """Copy volumes and paths to which no running container can write. Raises CopyFailed."""
        return self._order("take", sources=sources, label=asdict(label))[-1]

    def restore_snapshot(self, copy: Copy, aside: Label) -> Copy:
        """Copy a snapshot back, and return the new snapshot of the data that it has replaced. Raises CopyFailed."""
        return self._order("restore", sources=copy.sources, number=copy.number, label=asdict(aside))[-1]

    def _order(self, action: str, **order: object) -> list[Copy]:
        if not self.keeps_ledger:
            raise Refused(f"rosterd on {self.host.name} is too old for snapshots: run {rosterctl('setup')}")
        with self._speaking:
            self._send(snapshot={"action": action, **order})
            if error := self._result["error"]:
                raise CopyFailed(f"{self.host.name} cannot copy the data for a snapshot: {error}")
            return [Copy(**fields) for fields in self._result["copies"]]

    def keep_log(self, container: str) -> None:
        with ignore_failure("a missing log is reported when it is read", CtlError):
            self._send(keep_log=container)

    def show_life(self, until: threading.Event) -> None:
        with ignore_failure("the next message finds the lock lost", CtlError):
            while not until.wait(SIGN_OF_LIFE_S):
                self._send()


@contextlib.contextmanager
def locked(host: Host, project: str, person: str) -> Iterator[Lock]:
    """Raises Refused."""
    name, folder, run = lock_name(project), project_folder(project), secrets.token_hex(8)
    _await_free(host, name, project)
    command = [f"--name={name}", f"--label={OWNER}={person}", "--restart=always"]
    command += ["--network=none", "--userns=host", "--cap-drop=ALL", "--cap-add=DAC_OVERRIDE", "--log-driver=none"]
    command += [
        f"--label={RUN}={run}",
        "--security-opt=label=disable",
        f"--volume={ENGINE_SOCKET}:{ENGINE_SOCKET}",
        f"--volume={folder}:{folder}",
    ]
    command += ["--stop-signal=KILL", "--entrypoint=python", host.image, "-m", WARDEN_MODULE, folder]
    with contextlib.closing(host.engine.run_attached(command, FREED_WITHIN_S)) as conversation:
        lock, is_over = Lock(host, conversation), threading.Event()
        if complaint := lock.await_answer():
            raise _refusal(host, name, run, complaint)
        if not lock.keeps_ledger:
            print_message(f"warning: rosterd on {host.name} is too old to record volumes: run {rosterctl('setup')}")
        try:
            threading.Thread(target=lock.show_life, args=(is_over,), daemon=True).start()
            with _log_keeper(lock, project) as keep_log:
                host.log_keepers.append(keep_log)
                yield lock
        finally:
            host.log_keepers.clear()
            is_over.set()


@contextlib.contextmanager
def _log_keeper(lock: Lock, project: str) -> Iterator[Callable[[str], None]]:
    """The guard of 0.5.0 keeps no logs, but its container has all that our keeper needs."""
    if lock.keeps_ledger:
        yield lock.keep_log
        return

    def keep_log(container: str) -> None:
        with speaking:
            keeper.send(f"{container}\n".encode())
            keeper.receive()

    speaking = threading.Lock()
    command = ["python", "-c", inspect.getsource(log_keeper), f"{project_folder(project)}/{HISTORY}"]
    with contextlib.closing(lock.host.engine.converse(lock_name(project), command)) as keeper:
        yield keep_log
        keep_log("")  # returns when the keeper has finished


def _await_free(host: Host, name: str, project: str) -> None:
    give_up_at = time.monotonic() + FREED_WITHIN_S
    while container := host.engine.container(name):
        if time.monotonic() < give_up_at:
            time.sleep(0.2)
        elif container["State"]["Running"] and _is_restoring(host, project):
            raise Refused(
                f"{host.name} is restoring a snapshot of {project}, and tries until that succeeds: wait for the end. "
                "If it does not come, make room on that host's disk, and stop any container that has the data"
            )
        elif container["State"]["Running"]:
            raise Refused(
                f"{project} is being released by {container['Config']['Labels'].get(OWNER)}: wait for the end. "
                f"A run that has died loses its lock within {warden.SILENCE_S:g} s"
            )
        else:  # its run has died between creating and starting it
            host.engine.api.remove_container(container["Id"])


def _is_restoring(host: Host, project: str) -> bool:
    """Newer engines read no file of the guard itself, whose socket is mounted through a link."""
    folder = project_folder(project)
    with host.engine.mounted(host.image, folder) as window:
        return host.engine.read(window, f"{folder}/{FOLDER}/{RESTORING}") is not None


def _refusal(host: Host, name: str, run: str, complaint: str) -> Refused:
    container = host.engine.container(name)
    if container and container["Config"]["Labels"].get(RUN) != run:
        return Refused("another release of this project has just begun: wait for its end")
    with ignore_failure("the refusal says enough", APIError):
        if container:
            host.engine.api.remove_container(container["Id"], force=True)
        if host.engine.read(AGENT, WARDEN_IN_IMAGE) is None:
            return Refused(f"rosterd on {host.name} is older than rosterctl: run {rosterctl('setup')}")
    return Refused(f"cannot take the lock on {host.name}: {complaint}")
