"""Reads the request counters of the servers of some services."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from rosterd.model import ServerKey
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.responses import garbled, last_line
from rosterd.proxy.runtime_api.stats import counters_in
from rosterd.proxy.socket import HAProxySocket
from rosterd.system.event_loop import in_slices
from rosterd.weights.ejection import Counters

_PID = re.compile(r"(?m)^Pid: (\d+)$")


async def read_counters(socket: HAProxySocket, services: Collection[str]) -> tuple[int, Mapping[ServerKey, Counters]]:
    """Return the worker's pid, and its counters. Raises `ProxyUnreachable` or `ProxyGarbled`."""
    answer = await socket.ask(";".join(("show info", *(f"show stat {service} 4 -1" for service in services))))
    info, _, tables = answer.partition("\n\n")
    if not (pid := _PID.search(info)):
        raise garbled("show info", last_line(info))
    rows = await in_slices(counters_in(tables)) if services else []
    return int(pid[1]), {key: counters for key, counters in rows if key[1] != WAIT_SERVER}
