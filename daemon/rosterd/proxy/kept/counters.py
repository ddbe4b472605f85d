"""Keeps HAProxy's counters over a reload (`proxy.keep_counters`).

They go through `stats-file`, in which a new worker finds them by `guid`. HAProxy 3.3 has `shm-stats-file` for this, but
with it 3.4.7 loses the totals of backends. The file is emptied after the reload, so that a later start reads nothing.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import structlog

from rosterd.errors import ConfigFileError, ProxyError, ProxyGarbled
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import Processes, by_master
from rosterd.proxy.runtime_api.responses import last_line

log = structlog.get_logger(__name__)

DUMP_COUNTERS = "dump stats-file"
_FIRST_WORD = "#fe"


@asynccontextmanager
async def kept_counters(master: Master, file: ConfigFile, processes: Processes, text: str) -> AsyncIterator[None]:
    """Let a reload to `text` start with the running worker's counters; `processes` are those before the reload."""
    if not file.reads_counters(text) or not processes.workers:
        yield
        return
    try:
        counters = await master.socket.ask(by_master(DUMP_COUNTERS, processes.workers[0].pid))
        if not counters.startswith(_FIRST_WORD):
            raise ProxyGarbled(f"HAProxy's answer to '{DUMP_COUNTERS}' has no counters: {last_line(counters)[:200]!r}")
        file.write_counters(counters)
    except ProxyError as error:
        log.warning("reload.counters_lost", error=str(error), effect="HAProxy's counters begin at zero")
    try:
        yield
    finally:
        try:
            file.write_counters("")
        except ConfigFileError as error:
            log.warning("reload.counters_lost", error=str(error), effect="the next start of HAProxy continues them")
