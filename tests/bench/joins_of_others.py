"""Joins without rosterd among the same number of servers, for comparison in `scale`.

The time starts when the list of servers is complete, and ends when the proxy reports that it uses the new server. So
the figures contain neither a program that follows the members nor a health check, only the proxy itself.
"""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING

from tests.bench.children import WEB_PORT
from tests.bench.figures import Figures, spread
from tests.bench.place import id_of, timed, until_weight
from tests.bench.played_agent import web_name
from tests.bench.watcher import Row
from tests.support.loopback import free_address

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.bench.contenders.driven import DrivenByFile
    from tests.bench.scenarios.scenario import Bench
    from tests.support.haproxy_process import HAProxyProcess

_PAUSE_S = 0.1
_FILES_APART_S = 0.3
"""Time in which old workers of nginx can end."""


def by_hand(haproxy: HAProxyProcess, addresses: Iterable[str]) -> Figures:
    """Add servers over HAProxy's runtime socket, with one request for each.

    HAProxy treats them as up before a check.
    """
    took = []
    for address in addresses:
        name = f"nodes/{web_name(address)}"
        server = f"{address}:{WEB_PORT} check inter 2s weight 100 id {id_of(web_name(address))}"
        line = f"add server {name} {server};enable health {name};enable server {name}"
        took.append(timed(partial(haproxy.ask, line), partial(until_weight, haproxy, web_name(address), 100)))
        time.sleep(_PAUSE_S)
    return spread(took, 0.5, 0.99, prefix="by_hand_")


def by_file(bench: Bench, proxy: DrivenByFile, servers: int) -> Figures:
    """Add servers one by one to a proxy that reads them from a file."""
    proxy.servers = tuple(_row(free_address(WEB_PORT)) for _ in range(servers))
    took = []
    try:
        proxy.launch()
        for _ in range(bench.of(100 if servers >= 10_000 else 21, 2)):  # enough for a p99
            proxy.servers = (*proxy.servers, _row(free_address(WEB_PORT)))
            text = proxy.text()
            took.append(timed(partial(proxy.take, text), proxy.wait_in_force))
            time.sleep(_FILES_APART_S)
    finally:
        proxy.stop()
    return spread(took, 0.5, 0.99, prefix="join_")


def _row(address: str) -> Row:
    return Row(web_name(address), address, "alive", {"role": "backend"})
