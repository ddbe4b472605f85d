"""The kinds of HAProxy in the contract tests: fakes of some versions, a simulated one, and a real one."""

import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, TypeAlias

from rosterd.proxy.socket import HAProxySocket
from testbed.haproxy_process import HAProxyProcess, running_haproxy
from tests.simulation.direct_socket import DirectSocket
from tests.simulation.haproxy import SimulatedHAProxy
from tests.support.haproxy_fake import HAProxyFake

Subject: TypeAlias = HAProxyFake | HAProxyProcess

KINDS: Final = ("fake 2.6", "fake 3.0", "fake 3.2", "simulated", "real")


@asynccontextmanager
async def subject(kind: str, directory: Path, *lines: str) -> AsyncIterator[Subject]:
    """Start a HAProxy with the structure `first` and no servers; a real one has these lines in its backend `nodes`."""
    if kind == "real":
        with running_haproxy(directory, *lines) as process:
            yield process
        return
    if kind == "simulated":
        yield simulated(directory, {})
        return
    fake = HAProxyFake(directory, kind.removeprefix("fake "))
    fake.config.write_text(fake.text("first"), encoding="utf-8")
    await fake.start()
    yield fake
    await fake.stop()


def simulated(directory: Path, failures: Mapping[str, str]) -> SimulatedHAProxy:
    """Return a simulated HAProxy with the real clock; `failures` has the check status of each failing server."""
    haproxy = SimulatedHAProxy(directory, failures)
    haproxy.clock = time.monotonic
    haproxy.config.write_text(haproxy.text("first"), encoding="utf-8")
    haproxy.restart()
    return haproxy


def socket_of(haproxy: Subject, path: Path, deadline_s: float) -> HAProxySocket:
    """Return a client for the socket at a path; the simulated HAProxy needs no connection."""
    if isinstance(haproxy, SimulatedHAProxy):
        return DirectSocket(path, deadline_s, haproxy)
    return HAProxySocket(path, deadline_s)
