"""Shows a migration while it runs. rosterctl never stops one half way, so it may outlast its release."""

import time
from collections.abc import Collection, Sequence
from typing import Final

from docker.errors import APIError

from rosterd_ctl.apply.verify import Fault
from rosterd_ctl.console import print_message
from rosterd_ctl.hints import docker_on
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container
from rosterd_ctl.waiting import wait_until

LINES_AT_ONCE: Final = 200
REMIND_S: Final = 15.0


class RunningMigration:
    def __init__(self, host: Host, container: Container) -> None:
        self._host = host
        self._container = container
        self._shown_until = ""
        self._began_at = self._reminded_at = time.monotonic()

    @property
    def fault(self) -> Fault:
        """That it still runs, with the command that stops it."""
        stop = docker_on(self._host.url, "stop", self._container.name)
        return Fault(self._container.service, f"still runs on {self._host.name}", stop)

    def __str__(self) -> str:
        return f"the migration {self.fault.state}: to stop it, run {self.fault.command}"

    def show_progress(self) -> None:
        """Print the new lines of its log, and now and then how to stop it."""
        with ignore_failure("not every log driver can be read", APIError):
            log = self._host.engine.api.logs(self._container.id, timestamps=True, tail=LINES_AT_ONCE)
            self._show_new(log.decode(errors="replace").split("\n"))
        now = time.monotonic()
        if now >= self._reminded_at + REMIND_S:
            print_message(f"after {now - self._began_at:.0f} s, {self}")
            self._reminded_at = now

    def _show_new(self, lines: Sequence[str]) -> None:
        shown = self._shown_until
        for line in lines:
            stamp, _, text = line.partition(" ")
            if stamp > shown:
                print_message(f"{self._container.service} | {text.rstrip()}")
                self._shown_until = max(self._shown_until, stamp)

    def await_end(self) -> None:
        print_message(f"waiting, since {self}")
        wait_until(self._has_ended, limit_s=None, poll_s=1.0)

    def _has_ended(self) -> bool:
        inspected = self._host.engine.container(self._container.id)
        if not inspected or not inspected["State"]["Running"]:
            return True
        self.show_progress()
        return False


def running_migrations(hosts: Sequence[Host], project: str, names: Collection[str]) -> list[RunningMigration]:
    """Return the running containers of these services."""
    running = []
    for host in hosts:
        for name in names:
            containers = host.containers(project, name)
            running += [RunningMigration(host, container) for container in containers if container.is_running]
    return running
