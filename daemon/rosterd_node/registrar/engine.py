"""What both kinds of registrar need of Docker: its events, which wake their loop, and the ports of images."""

from __future__ import annotations

import contextlib
import queue
import threading
import time
from dataclasses import asdict
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NamedTuple

from rosterd_node.json_log import log
from rosterd_node.registrar.containers import LIST_NOW, exposed_ports, is_stop_signal
from rosterd_node.registrar.docker_reader import DockerReader, status_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping

    import docker

    from rosterd_node.registrar.findings import Finding

EVENT_FILTERS = {
    "event": ["start", "kill", "die", "destroy", "rename", "connect", "disconnect", "health_status", "exec_create"]
}
PASS_INTERVAL_S = 2.0
DEFAULT_STOP_TIMEOUT_S = 10
KILLED_WITHIN_S = 3.0
MAX_STOPPED = 1000


class Exit(NamedTuple):
    """The end of one run of a container."""

    at_ns: int
    code: int | None


class Engine:
    """Runs a pass after each event. `own_id` is the registrar's container."""

    def __init__(self, api: DockerReader | docker.APIClient, own_id: str = "") -> None:
        self._api = api
        self._own_id = own_id
        self._wake: queue.SimpleQueue[None] = queue.SimpleQueue()  # unlike an Event, safe in a signal handler
        self._stopping_until: dict[str, float] = {}
        self.stopped: Collection[str] = ()
        """The latest containers to have got their stop signal since their start. Each change makes a new value."""
        self.listed_early: set[str] = set()
        """The containers that have got `LIST_NOW` since their start."""
        self.exits: dict[str, Exit] = {}
        """The last exit of each container that still exists."""
        self._reported: Collection[Finding] = ()
        self._exit_code: int | None = None

    def follow(self, events: Iterable[Mapping[str, Any]], one_pass: Callable[[], None]) -> int:
        """Run passes until `stop`, or until the engine ends its events; return the exit code."""
        threading.Thread(target=self._read, args=(events,), daemon=True).start()
        while self._exit_code is None:
            try:
                one_pass()
            except OSError as error:
                log("registrar.pass_failed", "warning", reason=str(error))
            with contextlib.suppress(queue.Empty):
                self._wake.get(timeout=PASS_INTERVAL_S)
                while True:
                    self._wake.get_nowait()
        return self._exit_code

    def wake(self) -> None:
        self._wake.put(None)

    def stop(self, exit_code: int = 0) -> None:
        self._exit_code = exit_code
        self.wake()

    def note_exit(self, event: Mapping[str, Any]) -> None:
        code = event["Actor"].get("Attributes", {}).get("exitCode", "")
        self.exits[event["Actor"]["ID"]] = Exit(event.get("timeNano", 0), int(code) if code.isdecimal() else None)

    def is_stopping(self, container: str) -> bool:
        """Return True from the moment at which `docker stop` begins, unless the container outlives its stop timeout."""
        return self._stopping_until.get(container, 0.0) > time.monotonic()

    def exposed_ports(self, container: str) -> tuple[int, ...]:
        """Return the ports of its image. If that has none or is gone, those of the container, as from `expose`."""
        try:
            described = self._api.inspect_container(container)
        except OSError as error:
            if status_of(error) != HTTPStatus.NOT_FOUND:
                raise
            return ()
        try:
            image = self._api.inspect_image(described["Image"])
        except OSError as error:
            if status_of(error) is None:
                raise
            image = described
        return exposed_ports(image) or exposed_ports(described)

    def report(self, found: Iterable[Finding]) -> None:
        """Log the findings that the last pass did not have."""
        present = dict.fromkeys(found)
        for finding in present:
            if finding not in self._reported:
                log(**asdict(finding))
        self._reported = present

    def _read(self, events: Iterable[Mapping[str, Any]]) -> None:
        try:
            for event in events:
                container = event["Actor"]["ID"]
                if event["Action"] == "kill":
                    self._note_signal(container, event["Actor"]["Attributes"].get("signal", ""))
                elif event["Action"] == "start":
                    self._stopping_until.pop(container, None)
                    self.stopped = tuple(each for each in self.stopped if each != container)
                elif event["Action"] == "die":
                    self.listed_early.discard(container)
                    self.note_exit(event)
                elif event["Action"] == "destroy":
                    self.exits.pop(container, None)
                elif event["Action"].split() == ["exec_create:", LIST_NOW]:
                    self.listed_early.add(container)
                elif event["Action"].startswith("exec_create"):  # as for each of Docker's own probes
                    continue
                self.wake()
        finally:
            # A restarted engine has a new socket, which only a new start of this container mounts.
            log("registrar.engine_lost", "error")
            self.stop(1)

    def _note_signal(self, container: str, number: str) -> None:
        with contextlib.suppress(OSError):
            config = self._api.inspect_container(container)["Config"]
            if container != self._own_id and is_stop_signal(number, config.get("StopSignal")):
                timeout_s = max(config.get("StopTimeout") or 0, DEFAULT_STOP_TIMEOUT_S)
                now = time.monotonic()
                pending = {one: until for one, until in self._stopping_until.items() if until > now}
                self._stopping_until = pending | {container: now + timeout_s + KILLED_WITHIN_S}
                self.stopped = (container, *self.stopped)[:MAX_STOPPED]
