"""The running balancer: has its daemon load the files, and waits for HAProxy's health checks."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from rosterd.admin.client import ask
from rosterd.cli.apply import serving
from rosterd.cli.queries import AdminAddress, admin_of
from rosterd.cli.reload import request_reload
from rosterd.errors import DaemonUnreachable, EditRefused, ProxyError, ProxyGarbled, SettingsError
from rosterd.escaping import escaped
from rosterd.proxy.process import listening_process
from rosterd.proxy.runtime_api.stats import SHOW_TRAFFIC
from rosterd.proxy.socket import HAProxySocket
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema

POLL_S: Final = 0.1
RESPONSE_S: Final = 10.0
DAEMON_STARTS_S: Final = 30.0
EARLY_S: Final = 5.0
"""The time that name servers and agent checks get after a reload."""


class Daemon:
    """The daemon of a settings file. It keeps its admin address until a restart, whatever an edit says."""

    def __init__(self, settings_file: Path) -> None:
        self._settings_file = settings_file
        self._addresses: dict[AdminAddress, None] = {}

    def status(self) -> schema.Status:
        """Return the status, from any address that the settings have had. Raises `DaemonUnreachable`."""
        with suppress(SettingsError):
            self._addresses[admin_of(self._settings_file)] = None
        cause = "its settings are not valid"
        for address in self._addresses:
            try:
                return cast("schema.Status", ask(address, "/v1/status?limit=1"))
            except DaemonUnreachable as error:
                cause = str(error)
        raise DaemonUnreachable(cause)

    def load_files(self, within_s: float) -> schema.Status:
        """Return the status once HAProxy has all files. Raises a `RosterdError` with the reason why it has not."""
        self._wait_for_start(min(within_s, DAEMON_STARTS_S))
        status = request_reload(self.status, within_s, if_changed=True)
        if error := status["blueprint"]["error"]:
            raise EditRefused(f"the daemon rejects the files: {escaped(error.replace(chr(10), '; '))}")
        return status

    def _wait_for_start(self, within_s: float) -> None:
        """Wait for a daemon that an upgrade restarts, or that could not start with the files before."""
        give_up_at = time.monotonic() + within_s
        while True:
            try:
                self.status()
            except DaemonUnreachable as error:
                if time.monotonic() > give_up_at:
                    remedy = f"start it, or see `{advice.journal('rosterd')}`"
                    raise EditRefused(f"HAProxy runs, but the daemon does not respond ({error}): {remedy}") from None
                time.sleep(POLL_S)
            else:
                return


class Worker(NamedTuple):
    pid: int
    backends: serving.Backends


class Verdict(NamedTuple):
    """`down` has the cause for each backend. The `unproven` ones take requests, but no check has had a result."""

    down: Mapping[str, str]
    unproven: Collection[str]
    backends: serving.Backends


@dataclass(frozen=True, slots=True)
class HAProxy:
    """rosterd's HAProxy. The admin API lacks the checks of backends that are no service, so this asks its socket."""

    runtime_socket: Path

    def runs(self) -> bool:
        return listening_process(self.runtime_socket) is not None

    def worker(self) -> Worker:
        """Return the worker with its servers. Raises `ProxyError`."""
        response = asyncio.run(HAProxySocket(self.runtime_socket, RESPONSE_S).ask(f"show info;{SHOW_TRAFFIC}"))
        info, mark, rows = response.partition("# pxname")
        if not (pid := re.search(r"(?m)^Pid: ([0-9]+)$", info)):
            raise ProxyGarbled("HAProxy's answer to 'show info' has no process id")
        return Worker(int(pid[1]), serving.backends_in(mark + rows))

    def verdict(self, before: Worker, pid: int | None, exempt: Collection[str], within_s: float) -> Verdict:
        """Wait until each backend that served before has passed a check, or one is down. `pid` is the new worker's."""
        began_at = time.monotonic()
        passed = set(exempt)
        while True:
            waited_s = time.monotonic() - began_at
            if worker := self._new_worker(before.pid, pid):
                backends = serving.at_stake(before.backends, worker.backends, passed)
                passed.update(name for name, servers in backends.items() if any(each.is_proven for each in servers))
                open_ones = {name: servers for name, servers in backends.items() if name not in passed}
                if verdict := _verdict_on(open_ones, waited_s, within_s):
                    return verdict
            elif waited_s > within_s:
                raise EditRefused(f"HAProxy does not respond at {self.runtime_socket}")
            time.sleep(POLL_S)

    def revive(self, before: Worker, verdict: Verdict) -> None:
        """Set the servers up that only the edit's check has taken down. Otherwise they would wait for `rise` checks."""
        socket = HAProxySocket(self.runtime_socket, RESPONSE_S)
        with suppress(ProxyError):
            for backend in verdict.down:
                for server in serving.lost_by_check(before.backends[backend], verdict.backends[backend]):
                    asyncio.run(socket.ask(f"set server {backend}/{server} health up"))

    def _new_worker(self, old_pid: int, new_pid: int | None) -> Worker | None:
        """Return None for a worker that is replaced, which may still take a connection, or if none responds."""
        try:
            worker = self.worker()
        except ProxyError:
            return None
        return None if worker.pid == old_pid != new_pid else worker


def _verdict_on(backends: serving.Backends, waited_s: float, within_s: float) -> Verdict | None:
    """Return None while checks are awaited."""
    down = [name for name, servers in backends.items() if serving.is_down(servers, is_early=waited_s < EARLY_S)]
    if backends and not down:
        if waited_s < within_s:
            return None
        down = [name for name, servers in backends.items() if not any(each.serves for each in servers)]
    return Verdict({name: serving.why_down(backends[name]) for name in down}, backends.keys() - down, backends)
