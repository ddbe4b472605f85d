"""The request counters of each server, from HAProxy's `show stat`. No I/O.

They count from the start of the current worker, unless `proxy.keep_counters` is set.
"""

from __future__ import annotations

from collections.abc import Iterator

from rosterd.model import ServerKey
from rosterd.proxy.runtime_api.answer_text import number
from rosterd.proxy.runtime_api.show_stat import SHOW_SERVER_STAT, stat_rows
from rosterd.weights.ejection import Counters

_COLUMNS = ("stot", "eresp", "cli_abrt", "hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx", "hrsp_other", "hrsp_5xx")


def counters_in(text: str) -> Iterator[tuple[ServerKey, Counters]]:
    """Yield the counters of each server in a response to `SHOW_SERVER_STAT`. Servers of TCP services have no statuses.

    Raises `ProxyGarbled`, possibly after some servers: the caller must discard those.
    """
    for service, server, *cells in stat_rows(
        SHOW_SERVER_STAT, text, texts=("pxname", "svname", *_COLUMNS), numbers=("scur",)
    ):
        sent, broken, aborted, *statuses, active = (number(SHOW_SERVER_STAT, cell or "0") for cell in cells)
        yield (service, server), Counters(sent, sum(statuses), statuses[-1], broken, aborted, active)
