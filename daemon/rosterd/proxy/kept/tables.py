"""Takes out of the kept stick tables what a reload ends. `marks` and `deleted_servers` decide what that is.

| what | before the reload | after it |
|---|---|---|
| marks | nothing, since the old rules would write them again | the old worker, then the new one |
| the clients of a deleted server | the old worker; undone if the reload fails | the new worker, for any stragglers |

A reload that ends nothing asks nothing, and waits for nothing.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import batched
from typing import Final

import structlog

from rosterd.errors import ProxyError
from rosterd.model import AdminState
from rosterd.proxy.config_text.kept_tables import PEERS
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.kept.deleted_servers import Backends, Deleted, Renumbering, deleted_servers, renumbering, to_take_out
from rosterd.proxy.kept.marks import Mark, commands_to_end, ended_marks
from rosterd.proxy.kept.old_process import Ask
from rosterd.proxy.kept.reload_facts import ReloadFacts
from rosterd.proxy.referenced_files.references import without_copies
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import Processes, by_master
from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS, parse_servers_state
from rosterd.proxy.runtime_api.tables import SHOW_PEERS, Entry, awaits_tables, entries_in, show_table
from rosterd.system.event_loop import in_thread

log = structlog.get_logger(__name__)

ARRIVES_WITHIN_S: Final = 5.0
"""The tables take 20 ms to reach the new worker, and up to 3 s with 500,000 entries."""

_ENDS_WITHIN_S: Final = 0.2
"""An old worker without connections has ended by then. A question that reaches it during its end is never answered."""

_POLL_S: Final = 0.01
_COMMANDS_PER_LINE: Final = 40
"""A line must fit into HAProxy's buffer, also with the longest keys."""


@dataclass(frozen=True, slots=True)
class Ending:
    """What a reload ends, and the worker from which the tables come."""

    marks: Sequence[Mark] = ()
    deleted: Sequence[Deleted] = ()
    old_pid: int = 0
    old_servers: Backends = field(default_factory=dict)


@asynccontextmanager
async def kept_tables(
    master: Master, processes: Processes, running_text: str, text: str, facts: ReloadFacts
) -> AsyncIterator[Ending]:
    """Prepare the old worker's tables for the reload to `text`. Call `end_after` within the block, if it succeeds."""
    if not (processes.workers and (facts.is_edit or facts.from_files) and PEERS in running_text):
        yield Ending()
        return
    decide = partial(_ending, running_text, text, facts, processes.workers[0].pid)
    ending = await in_thread(text.count("\n"), decide)
    ask = _asking(master, ending.old_pid)
    undo: list[str] = []
    try:
        if ending.deleted:
            with _logging_failure():
                ending = replace(ending, old_servers=await _read_servers(ask))
                await _forget_clients(ask, ending, undo)
        yield ending
    except BaseException:
        with suppress(ProxyError):  # the reload's own failure is reported
            await _send(ask, undo)
        raise


async def end_after(master: Master, ending: Ending, new_pid: int) -> None:
    """End the marks, and the clients that a deleted server has won during the reload. A failure is logged."""
    if not (ending.marks or ending.deleted):
        return
    ask = _asking(master, new_pid)
    with _logging_failure():
        await _wait_for_tables(master, ending.old_pid, ask)
        await _end_marks_of_old_worker(master, ending)
        await _end_marks(ask, ending.marks)
        if ending.deleted:
            new_servers = await _read_servers(ask)
            for table in _tables_of(ending):
                await _send(ask, (await _plan_renumbering(ask, table, ending, new_servers)).commands)
        _log_ending(ending)


def _ending(running_text: str, text: str, facts: ReloadFacts, old_pid: int) -> Ending:
    old = Configuration(without_copies(running_text))
    new = Configuration(without_copies(text))
    marks = ended_marks(old.text, new.text, from_files=facts.from_files)
    return Ending(marks, deleted_servers(old, new, facts.members) if facts.is_edit else (), old_pid)


async def _forget_clients(ask: Ask, ending: Ending, undo: list[str]) -> None:
    """Make the old worker forget the clients of the deleted servers. Each step is added to `undo` before it is sent."""
    for server, state in to_take_out(ending.deleted, ending.old_servers):
        undo.append(_set_state(server, state))
        await ask(_set_state(server, AdminState.MAINT))
    for table in _tables_of(ending):
        planned = await _plan_renumbering(ask, table, ending, None)
        undo.extend(planned.undo)
        await _send(ask, planned.commands)


async def _plan_renumbering(ask: Ask, table: str, ending: Ending, new_servers: Backends | None) -> Renumbering:
    entries = await _read_entries(ask, show_table(table))
    return await in_thread(
        len(entries), partial(renumbering, table, entries, ending.deleted, ending.old_servers, new_servers)
    )


async def _end_marks_of_old_worker(master: Master, ending: Ending) -> None:
    """End the marks in an old worker that stays, since it passes an entry on again when one of its connections ends."""
    if not ending.marks:
        return
    with suppress(TimeoutError):
        async with asyncio.timeout(_ENDS_WITHIN_S):
            while await _is_running(master, ending.old_pid):  # noqa: ASYNC110  another process has no event
                await asyncio.sleep(_POLL_S)
            return
    with suppress(ProxyError):  # it may end at any moment
        await _end_marks(_asking(master, ending.old_pid), ending.marks)


async def _is_running(master: Master, old_pid: int) -> bool:
    return any(worker.pid == old_pid for worker in (await master.processes()).old_workers)


async def _end_marks(ask: Ask, marks: Sequence[Mark]) -> None:
    for mark in marks:
        entries = await _read_entries(ask, show_table(mark.table, if_set=mark.in_commands))
        await _send(ask, await in_thread(len(entries), partial(commands_to_end, mark, entries)))


async def _wait_for_tables(master: Master, old_pid: int, ask: Ask) -> None:
    """Wait until the new worker has the tables, or the old one has ended without passing them on."""
    with suppress(TimeoutError):
        async with asyncio.timeout(ARRIVES_WITHIN_S):
            is_old_running = True
            while awaits_tables(await ask(SHOW_PEERS)) and is_old_running:
                is_old_running = await _is_running(master, old_pid)
                await asyncio.sleep(_POLL_S)


async def _read_entries(ask: Ask, question: str) -> list[Entry]:
    response = await ask(question)
    return await in_thread(response.count("\n"), lambda: list(entries_in(response)))


async def _read_servers(ask: Ask) -> Backends:
    response = await ask(SHOW_SERVERS)
    return await in_thread(response.count("\n"), partial(parse_servers_state, response))


async def _send(ask: Ask, commands: Sequence[str]) -> None:
    for batch in batched(commands, _COMMANDS_PER_LINE, strict=False):
        await ask(";".join(batch))


def _asking(master: Master, pid: int) -> Ask:
    return lambda command: master.socket.ask(by_master(command, pid))


def _tables_of(ending: Ending) -> list[str]:
    return sorted({table for server in ending.deleted for table in server.tables})


def _set_state(server: Deleted, state: AdminState) -> str:
    return f"set server {server.backend}/{server.name} state {state.value}"


def _log_ending(ending: Ending) -> None:
    log.info(
        "reload.table_entries_ended",
        marks=[f"{mark.table}/{mark.shown_as}" for mark in ending.marks],
        servers=[f"{server.backend}/{server.name}" for server in ending.deleted if not server.successor],
    )


@contextmanager
def _logging_failure() -> Iterator[None]:
    try:
        yield
    except ProxyError as error:
        log.warning(
            "reload.table_entries_left",
            error=str(error),
            effect="a stick table may keep the marks of an edited rule, or the clients of a deleted server",
            remedy="send `clear table NAME` to HAProxy's socket",
        )
