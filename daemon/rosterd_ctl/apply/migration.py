"""Shows a migration while it runs. rosterctl never stops one half way, so it may outlast its release."""

from __future__ import annotations

import shlex
import time
from collections.abc import Collection, Sequence
from typing import Final

from docker.errors import APIError

from rosterd_ctl.console import print_message
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container

LINES_AT_ONCE: Final = 200
REMIND_S: Final = 15.0


class RunningMigration:
    def __init__(self, host: Host, container: Container) -> None:
        self._host, self._container = host, container
        self._shown_until = ""
        self._began_at = self._reminded_at = time.monotonic()

    def __str__(self) -> str:
        """Say that it runs, and how to stop it."""
        url, docker = self._host.url, ["docker"]
        if url:
            docker += ["-H" if "://" in url else "--context", url]
        stop = shlex.join([*docker, "stop", self._container.name])
        return f"the migration {self._container.service} still runs on {self._host.name}: to stop it, run `{stop}`"

    def show_progress(self) -> None:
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
        while (found := self._host.engine.container(self._container.id)) and found["State"]["Running"]:
            self.show_progress()
            time.sleep(1)


def running_migrations(hosts: Sequence[Host], project: str, names: Collection[str]) -> list[RunningMigration]:
    found = ((host, container) for host in hosts for name in names for container in host.containers(project, name))
    return [RunningMigration(host, container) for host, container in found if container.is_running]
