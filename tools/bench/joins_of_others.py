"""Joins without rosterd among the same number of servers, for comparison in `scale`.

The time starts when the list of servers is complete, and ends when the proxy reports that it uses the new server. So
the figures contain neither a program that follows the members nor a health check, only the proxy itself.
"""

import time
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING

from testbed.loopback import free_address
from testbed.slow_process import slowed
from tools.bench.children import WEB_PORT
from tools.bench.figures import Figures, spread
from tools.bench.place import timed
from tools.bench.played_agent import web_name
from tools.bench.watcher import Row

if TYPE_CHECKING:
    from tools.bench.contenders.driven import DrivenByFile


def by_file(proxy: DrivenByFile, servers: int, joins: int, share: float | None = None) -> Figures:
    """Add servers one by one to a proxy that reads them from a file. With a `share`, the proxy is slowed down to it."""
    proxy.servers = tuple(_row(free_address(WEB_PORT)) for _ in range(servers))
    took = []
    with ExitStack() as stack:
        stack.callback(proxy.stop)
        proxy.launch()
        proxy.wait_in_force()
        if share is not None:
            stack.enter_context(slowed(proxy.loader_pid(), share))
        for _ in range(joins):
            time.sleep(proxy.files_apart_s)
            proxy.servers = (*proxy.servers, _row(free_address(WEB_PORT)))
            text = proxy.text()
            took.append(timed(partial(proxy.take, text), proxy.wait_in_force))
    return spread(took, 0.5, 0.99, prefix="join_")


def _row(address: str) -> Row:
    return Row(web_name(address), address, "alive", {"role": "backend"})
