"""Carries the servers' health, the manual states of static servers, and HAProxy's counters over a reload.

Each goes through a file that is written just before the reload and emptied right after it, so that a later start of
HAProxy reads nothing stale. If that fails, the reload goes ahead: a configuration that never takes effect is worse than
a server that has to fail its check again.

Counters (`proxy.keep_counters`) use `stats-file`, in which a new worker finds them by `guid`. HAProxy 3.3 has
`shm-stats-file` for this, but with it 3.4.7 loses the totals of backends.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Container, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from rosterd.errors import ConfigFileError, ProxyError, ProxyGarbled
from rosterd.model import RunningServer, ServerKey
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.manual_rows import ManualRow, manual_rows, unedited, with_manual_states
from rosterd.proxy.config_text.state_file import (
    NO_HEALTH,
    kept_hosts,
    known_down,
    new_server_rows,
    reads_server_state,
    servers_in,
    with_addresses,
)
from rosterd.proxy.referenced_files.references import without_copies
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import Processes, by_master
from rosterd.proxy.runtime_api.responses import last_line
from rosterd.proxy.runtime_api.servers_state import parse_servers_state
from rosterd.system.event_loop import in_thread
from rosterd.system.resolver import addresses_of

log = structlog.get_logger(__name__)

RESOLVE_WITHIN_S = 1.0
SHOW_BACKENDS = "show backend"
"""Unlike the servers' state, it names the backends without servers."""


@dataclass(frozen=True, slots=True)
class LastState:
    """The old worker's servers just before a reload, and how many of them the reload keeps down.

    `backends` is None if it did not respond. It is newer than the last poll, which came before the validation.
    """

    backends: Mapping[str, Mapping[str, RunningServer]] | None
    kept_down: int


@dataclass(frozen=True, slots=True)
class StaticLines:
    """What tells the unedited static servers of a reload: the text that HAProxy runs, and the members' servers."""

    running_text: str
    members: Container[ServerKey]

    def manual_rows(self, servers_state: str, text: str) -> Sequence[ManualRow]:
        """Return the manual states that a reload to `text` keeps."""
        rows = list(manual_rows(servers_state, self.members))
        return unedited(rows, without_copies(self.running_text), without_copies(text))


@asynccontextmanager
async def kept_health(
    master: Master, file: ConfigFile, processes: Processes, text: str, static: StaticLines
) -> AsyncIterator[LastState]:
    """Let a reload to `text` start with the running worker's health results; yields that worker's last state.

    `processes` are HAProxy's processes before the reload.
    """
    is_read = reads_server_state(text, str(file.server_state))
    down, new, backends = NO_HEALTH, "", None
    manual: Sequence[ManualRow] = ()
    hosts = await in_thread(text.count("\n"), partial(kept_hosts, text)) if is_read else {}
    resolved = await addresses_of(set(hosts.values()), RESOLVE_WITHIN_S)  # first, so that the health is fresh
    try:
        if processes.workers:
            names = await master.socket.ask(by_master(SHOW_BACKENDS, processes.workers[0].pid))
            servers_state = await master.servers_state(processes.workers[0])
            read = partial(_read, servers_state, names, text if is_read else None)
            work = max(servers_state.count("\n"), text.count("\n"))
            backends, down, new = await in_thread(work, read)
            manual = await in_thread(work, partial(static.manual_rows, servers_state, text))
    except ProxyError as error:
        _log_loss(error)
    if not is_read:
        yield LastState(backends, 0)
        return
    content = with_manual_states(with_addresses(down + new, backends or {}, hosts, resolved), manual)
    try:
        yield LastState(backends, servers_in(down) if _write(file, content) else 0)
    finally:
        _write(file, NO_HEALTH)


def _read(
    servers_state: str, names: str, text: str | None
) -> tuple[Mapping[str, Mapping[str, RunningServer]], str, str]:
    """Return the servers, and for a reload to `text` the state file's content and further rows for new servers."""
    backends = parse_servers_state(servers_state)
    if text is None:
        return backends, NO_HEALTH, ""
    with_empty = {name: backends.get(name, {}) for name in (*backends, *names.splitlines()[1:])}
    return backends, known_down(servers_state, text), new_server_rows(with_empty, text)


def _write(file: ConfigFile, content: str) -> bool:
    try:
        file.write_server_state(content)
    except ConfigFileError as error:
        _log_loss(error)
        return False
    return True


def _log_loss(error: ProxyError) -> None:
    log.warning(
        "reload.health_lost",
        error=str(error),
        effect="servers that are down may get requests until their first check after the reload has failed, "
        "and static servers lose their manual states",
    )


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
