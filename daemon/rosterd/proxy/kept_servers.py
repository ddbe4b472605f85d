"""Carries the state of servers over a reload. `config_text/carried_state` decides what that is.

It goes through HAProxy's server state file, which is written just before the reload and emptied right after it, so
that a later start of HAProxy reads nothing stale.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Container, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from rosterd.errors import ConfigFileError, ProxyError
from rosterd.model import RunningServer, ServerKey
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.carried_state import CarriedState
from rosterd.proxy.config_text.environment import after_reload
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.config_text.state_file import NO_HEALTH, content_of, reads_server_state
from rosterd.proxy.name_lookups import NameLookups
from rosterd.proxy.old_process import read_carried_state, read_environment
from rosterd.proxy.referenced_files.references import without_copies
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import Processes, Worker
from rosterd.proxy.runtime_api.servers_state import parse_servers_state
from rosterd.system.event_loop import in_thread

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class LastState:
    """The old worker's servers just before a reload, and how many of them the reload keeps down.

    `backends` is None if it did not respond. It is newer than the last poll, which came before the validation.
    """

    backends: Mapping[str, Mapping[str, RunningServer]] | None
    kept_down: int


@dataclass(frozen=True, slots=True)
class ReloadContext:
    """What a reload knows besides its text: the text that HAProxy runs, the members' servers, and what DNS answers.

    `polled` are HAProxy's servers at the last poll. Only a follow-up reload has `warm`: the servers whose `slowstart`
    it ends. With `from_files`, it drops the weights and addresses that were set on the socket.
    """

    running_text: str
    members: Container[ServerKey]
    polled: Mapping[str, Mapping[str, RunningServer]]
    lookups: NameLookups
    warm: Container[ServerKey] | None
    from_files: bool


@asynccontextmanager
async def kept_servers(
    master: Master, file: ConfigFile, processes: Processes, text: str, context: ReloadContext
) -> AsyncIterator[LastState]:
    """Let a reload to `text` start with the running worker's health results; yields that worker's last state.

    `processes` are HAProxy's processes before the reload.
    """
    is_read = reads_server_state(text, str(file.server_state))
    content = NO_HEALTH
    kept_down = 0
    backends = None
    try:
        if processes.workers and is_read:
            rows, kept_down, backends = await _carried_state(master, processes.workers[0], text, context)
            content = content_of(rows.values())
        elif processes.workers:
            servers_state = await master.servers_state(processes.workers[0])
            backends = await in_thread(servers_state.count("\n"), partial(parse_servers_state, servers_state))
    except ProxyError as error:
        _log_loss(error)
    if not is_read:
        yield LastState(backends, 0)
        return
    try:
        yield LastState(backends, kept_down if _write(file, content) else 0)
    finally:
        _write(file, NO_HEALTH)


async def _carried_state(master: Master, worker: Worker, text: str, context: ReloadContext) -> CarriedState:
    ask = partial(master.ask_worker, worker)
    running_text = without_copies(context.running_text)
    new_text = without_copies(text)
    old = Configuration(running_text, await read_environment(ask, running_text, new_text))
    new = Configuration(new_text, after_reload(running_text, old.environment, new_text))
    return await read_carried_state(
        ask, old, new, context.members, lookups=context.lookups, warm=context.warm, polled=context.polled
    )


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
