"""`rosterctl logs`: the logs of a project's containers on all hosts."""

from __future__ import annotations

import contextlib
import re
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Final

import click

from rosterd_ctl.console import harmless
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.project.checkout import Targets
from rosterd_ctl.remote.hosts import BALANCER, Host, reachable
from rosterd_ctl.remote.running import Container, container_in

OWN_CONTAINERS: Final = (BALANCER, "rosterd-agent", "rosterd-registrar")
LOOK_AGAIN_S: Final = 2.0
_STAMP: Final = re.compile(r"[\d-]{10}T[\d:.]+Z")


def show_logs(targets: Targets, services: Sequence[str], tail: int, *, follow: bool) -> None:
    """Print the last lines of all containers in the order of their times, and then the new ones as they come."""

    def containers() -> list[tuple[Host, Container]]:
        found = []
        for host in hosts:
            own = (host.engine.container(name) for name in services if name in OWN_CONTAINERS)
            found += [(host, container_in(each)) for each in own if each]
            if not services or set(services) - set(OWN_CONTAINERS):
                found += [
                    (host, each)
                    for each in host.containers(targets.project)
                    if not services or each.service in services
                ]
        return found

    with contextlib.ExitStack() as stack:
        hosts = reachable(targets.urls, stack)
        logs = {container.id: _Log(host, container) for host, container in containers()}
        known = {name for each in logs.values() for name in (each.container.service, each.container.name)}
        if not logs or set(services) - known:
            missing = min(set(services) - known, default=targets.name)
            raise Refused(f"{missing} has no container on these hosts: `rosterctl deploy --dry-run` lists the services")
        for _, line in sorted(line for each in logs.values() for line in each.last_lines(tail)):
            click.echo(line)
        while follow:
            for host, container in containers():
                logs.setdefault(container.id, _Log(host, container)).follow(is_running=container.is_running)
            time.sleep(LOOK_AGAIN_S)


class _Log:
    """Reads one container's log without repeating a line, also across its restarts."""

    def __init__(self, host: Host, container: Container) -> None:
        self.container, self._host = container, host
        self._read_until = ""
        self._follower: threading.Thread | None = None
        self._write_error: Exception | None = None

    def last_lines(self, count: int) -> list[tuple[str, str]]:
        return list(self._lines(f"--tail={count}"))

    def follow(self, *, is_running: bool) -> None:
        if self._write_error:
            raise self._write_error
        if self._follower is None or (is_running and not self._follower.is_alive()):
            self._follower = threading.Thread(target=self._print_new, daemon=True)
            self._follower.start()

    def _print_new(self) -> None:
        for _, line in self._lines("--follow", f"--since={self._read_until}"):
            try:
                click.echo(line)
            except (BrokenPipeError, CtlError) as error:
                self._write_error = error
                return

    def _lines(self, *options: str) -> Iterator[tuple[str, str]]:
        command, seen = ["docker", "logs", "--timestamps", *options, self.container.id], self._read_until
        environ = self._host.engine.environ
        with subprocess.Popen(
            command, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
        ) as docker:
            for line in docker.stdout or ():
                stamp, _, text = line.rstrip().partition(" ")
                if not _STAMP.fullmatch(stamp):  # a message of Docker, or the rest of a line
                    stamp, text = self._read_until, line.rstrip()
                elif stamp <= seen:
                    continue
                self._read_until = max(self._read_until, stamp)
                yield stamp, f"{self.container.name}@{self._host.name} | {harmless(click.unstyle(text))}"
