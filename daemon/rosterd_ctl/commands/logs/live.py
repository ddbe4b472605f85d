"""Reads the log of a container that exists."""

import subprocess
import threading
from collections.abc import Callable, Iterator

from rosterd_ctl.commands.logs.choice import Choice
from rosterd_ctl.commands.logs.lines import Line, parse_lines
from rosterd_ctl.console import printable
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import open_process
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container


class LiveLog:
    """It repeats no line, also across the container's restarts."""

    def __init__(self, host: Host, container: Container, choice: Choice) -> None:
        self.host = host
        self._container = container
        self._choice = choice
        self._source = f"{container.name}@{host.name}"
        self._read_until = ""
        self._has_failed = False
        self.warning = ""
        self._follower: threading.Thread | None = None
        self._write_error: Exception | None = None

    def last_lines(self) -> list[Line]:
        """Return the chosen lines so far. If Docker has not delivered them all, this sets `warning`."""
        if self._choice.tail == 0:
            list(self._lines("--tail=1"))  # to learn where the new lines begin, by the host's clock
            return []
        lines = list(self._lines(f"--tail={self._choice.tail or 'all'}"))
        if self._has_failed:
            reason = next((line.text for line in reversed(lines) if line.text), "docker logs has failed")
            gap = f"lacks its lines after {self._read_until}" if self._read_until else "cannot be read"
            self.warning = f"the log of {self._source} {gap}: {printable(reason)}"
        return lines

    def follow(self, show: Callable[[Line], None], *, is_running: bool) -> None:
        if self._write_error:
            raise self._write_error
        if self._follower is None or (is_running and not self._follower.is_alive()):
            self._follower = threading.Thread(target=self._show_new, args=(show,), daemon=True)
            self._follower.start()

    def _show_new(self, show: Callable[[Line], None]) -> None:
        for line in self._lines("--follow"):
            try:
                show(line)
            except (BrokenPipeError, CtlError) as error:
                self._write_error = error
                return

    def _lines(self, option: str) -> Iterator[Line]:
        period = [f"--since={max(self._read_until, self._choice.since)}", f"--until={self._choice.until}"]
        command = ["docker", "logs", "--timestamps", option, *period, self._container.id]
        with open_process(
            command, self.host.engine.environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
        ) as docker:
            for line in parse_lines(docker.stdout or (), self._source, self._read_until):
                self._read_until = max(self._read_until, line.stamp)
                yield line
        self._has_failed = docker.returncode != 0
