"""Reads the request counters of the servers of some services, and stick tables that count requests."""

import re
from collections.abc import Collection, Iterator
from typing import Final

from rosterd.model.counters import BACKEND, Reading
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.responses import garbled, last_line
from rosterd.proxy.runtime_api.stats import SHOW_SERVER_STAT, counters_in
from rosterd.proxy.socket import HAProxySocket
from rosterd.system.event_loop import in_slices

MAX_SINGLE_QUESTIONS: Final = 20
"""For more services, one question for all is faster."""

_PID: Final = re.compile(r"(?m)^Pid: (\d+)$")
_TABLE: Final = re.compile(r"(?m)^# table: ([^,]+),.*\n((?:0x.*\n)*)")
_ENTRY: Final = re.compile(r"(?m)^0x\w+: key=(\S+) .*\bconn_cnt=(\d+)")


async def read_counters(
    socket: HAProxySocket, services: Collection[str], tables: Collection[str] = (), *, with_backends: bool = False
) -> Reading:
    """Raises `ProxyUnreachable` or `ProxyGarbled`. A table that the template lacks is left out.

    The tables are read last, so they have at least the requests that the counters have.
    """
    kinds = 6 if with_backends else 4  # 2 stands for backends, and 4 for servers
    stats = [f"show stat {service} {kinds} -1" for service in services]
    if len(stats) > MAX_SINGLE_QUESTIONS and not with_backends:
        stats = [SHOW_SERVER_STAT]
    answer = await socket.ask(";".join(("show info", *stats, *(f"show table {table}" for table in tables))))
    info, *parts = answer.split("\n\n", len(stats) + 1)
    if not (pid := _PID.search(info)) or len(parts) <= len(stats):
        raise garbled("show info", last_line(answer))
    *of_stats, of_tables = parts
    rows = await in_slices(counters_in("".join(f"{part}\n\n" for part in of_stats))) if stats else []
    counters = {key: each for key, each in rows if key[1] != WAIT_SERVER}
    of_services = {}
    if with_backends:
        counters = {key: row for key, row in counters.items() if key[1] != BACKEND}
        of_services = {key: row for key, row in rows if key not in counters}
    return Reading(int(pid[1]), counters, dict(_tables_in(of_tables)), of_services)


def _tables_in(text: str) -> Iterator[tuple[str, dict[str, int]]]:
    for name, entries in _TABLE.findall(text):
        yield name, {key: int(count) for key, count in _ENTRY.findall(entries)}
