"""The conditions of `rosterd init --swap`, which replaces a HAProxy that serves clients with its own file.

Before the swap, the old HAProxy must be able to start again, and each service must have a server. After it, each
service must have a server that passes its check. A refusal undoes `init`, and so brings the old HAProxy back.
"""

import asyncio
import subprocess
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

import psutil

from rosterd.errors import ProxyError, SetupRefused
from rosterd.model import Running
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.config_text.proxies import Proxy, proxies_in
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.settings import ProxySettings, ServiceSettings

FIRST_CHECKS_S: Final = 15.0
"""A server whose check has no result after this time counts as healthy, as it does for HAProxy."""

FILE_FOLLOWS_S: Final = 5.0
"""The daemon's file may lack a member that has only just joined."""

POLL_S: Final = 0.1

_OF_MASTER: Final = ("HAPROXY_MWORKER", "HAPROXY_PROCESSES", "HAPROXY_STARTUPLOGS", "NOTIFY_SOCKET")


@dataclass(frozen=True, slots=True)
class Swap:
    """`required` are the services that must have a server."""

    proxy: ProxySettings
    required: tuple[str, ...]

    def require_servers(self) -> None:
        """Raise `SetupRefused` unless the daemon's file has a server for each service."""
        give_up_at = time.monotonic() + FILE_FOLLOWS_S
        while empty := without_server(self.required, self.proxy.config_file.read_text("utf-8", "replace")):
            if time.monotonic() > give_up_at:
                raise SetupRefused(
                    f"{', '.join(empty)} would have no server, so your HAProxy stays: join its machines after "
                    "`rosterd init --prepare`, keep its old `server` lines in the template, or add --allow-empty"
                )
            time.sleep(POLL_S)

    def require_health(self) -> None:
        """Wait for the first health checks of the new HAProxy. Raises `SetupRefused` if a service is down."""
        socket = HAProxySocket(self.proxy.runtime_socket, self.proxy.socket_timeout_s)
        give_up_at = time.monotonic() + FIRST_CHECKS_S
        while True:
            try:
                running = asyncio.run(observe(socket))
            except ProxyError as error:
                if time.monotonic() > give_up_at:
                    raise SetupRefused(f"the new HAProxy does not respond: {error}") from error
            else:
                if self._is_healthy(running) or time.monotonic() > give_up_at:
                    return
            time.sleep(POLL_S)

    def _is_healthy(self, running: Running) -> bool:
        """Return False while first checks are pending. Raises `SetupRefused` if a service is down."""
        serving = {
            name: [server for server in running.backends.get(name, {}).values() if server.serves]
            for name in self.required
        }
        if down := [name for name, servers in serving.items() if not servers]:
            raise SetupRefused(
                f"no server of {', '.join(down)} has passed the new HAProxy's health check: compare the service's port "
                "and check with your old file, or add --allow-empty"
            )
        return all(any(each.checked and not each.check_failure for each in servers) for servers in serving.values())


def needing_servers(services: Iterable[ServiceSettings]) -> tuple[str, ...]:
    return tuple(each.name for each in services if each.needs_server)


def without_server(services: Sequence[str], text: str) -> list[str]:
    """Return the services to whose section a configuration gives no server that takes requests."""
    with_server = {each.name for each in proxies_in(text) if _has_server(each)}
    return [name for name in services if name not in with_server]


def _has_server(proxy: Proxy) -> bool:
    lines = (*proxy.all("server"), *proxy.all("server-template"))
    usable = (each for each in lines if not proxy.has_flag(each, "disabled") and proxy.value_of(each, "weight") != "0")
    return any(line.words[1] != WAIT_SERVER for line in usable)


def require_way_back(old: psutil.Process) -> None:
    """Raise `SetupRefused` if the files of a running HAProxy have changed so that it could not start again."""
    words = old.cmdline()
    files = [word for pair in pairwise(words) if pair[0] == "-f" for word in pair]
    peer = [word for pair in pairwise(words) if pair[0] == "-L" for word in pair]
    command = [words[0], "-c", *files, *peer]
    # A master that has executed itself again has variables such as HAPROXY_MWORKER_WAIT_ONLY, with which -c fails.
    environ = {name: value for name, value in old.environ().items() if not name.startswith(_OF_MASTER)}
    done = subprocess.run(command, env=environ, cwd="/", capture_output=True, text=True, check=False)  # noqa: S603
    if done.returncode != 0:
        raise SetupRefused(
            f"your HAProxy could not start again if the new one failed: correct what `{' '.join(command)}` reports"
        )
