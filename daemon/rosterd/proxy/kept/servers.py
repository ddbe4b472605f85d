"""Keeps the state of servers over a reload. `server_rows` and `addresses` decide what that is.

It goes through HAProxy's server state file, and for a moved server through the configuration file. Both are written
just before the reload and put back right after it, so that a later start of HAProxy reads nothing stale.
"""

from collections.abc import AsyncIterator, Container, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import structlog

from rosterd.errors import ConfigFileError, ProxyError
from rosterd.model import RunningServer, ServerKey
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.environment import after_reload
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.config_text.state_file import NO_HEALTH, content_of, reads_server_state
from rosterd.proxy.kept.addresses import Moves, moves_to_keep, with_moves
from rosterd.proxy.kept.name_lookups import NameLookups
from rosterd.proxy.kept.old_process import Ask, read_environment, read_old_process, resolve_names
from rosterd.proxy.kept.reload_facts import ReloadFacts
from rosterd.proxy.kept.server_rows import KeptRows, kept_rows, with_down_rows, with_undone_states
from rosterd.proxy.kept.undone_edits import EndedByEdits, Undone, undone_edits
from rosterd.proxy.referenced_files.references import without_copies
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import Processes
from rosterd.proxy.runtime_api.servers_state import parse_servers_state
from rosterd.proxy.runtime_api.worker import MARK, SHOW_EXACT_INFO, parse_info, start_time, structure_of
from rosterd.system.event_loop import in_thread, to_its_end

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class LastState:
    """The old worker's servers just before a reload, and how many of them the reload keeps down.

    `backends` is None if it did not respond. It is newer than the last poll, which came before the validation.
    """

    backends: Mapping[str, Mapping[str, RunningServer]] | None
    kept_down: int
    ended: EndedByEdits = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ReloadContext:
    """What a reload knows besides its text: the text that HAProxy runs, what DNS answers, and earlier edits."""

    running_text: str
    facts: ReloadFacts
    lookups: NameLookups
    ended: EndedByEdits
    now: float


class _Handover(NamedTuple):
    """The rows for the state file, and the text to load, which has the `moves`."""

    state: KeptRows
    moves: Moves
    text: str
    ended: EndedByEdits


@asynccontextmanager
async def kept_servers(
    master: Master, file: ConfigFile, processes: Processes, text: str, context: ReloadContext
) -> AsyncIterator[LastState]:
    """Let a reload to `text` start with the state of the running worker's servers; yields that worker's last state.

    `processes` are HAProxy's processes before the reload. Raises `ConfigFileError` if a move cannot be kept.
    """
    is_read = reads_server_state(text, str(file.server_state))
    handover = None
    backends = None
    try:
        if processes.workers and is_read:
            handover = await _read_handover(partial(master.ask_worker, processes.workers[0]), file, text, context)
        elif processes.workers:
            servers_state = await master.servers_state(processes.workers[0])
            backends = await in_thread(servers_state.count("\n"), partial(parse_servers_state, servers_state))
    except ProxyError as error:
        _log_loss(error)
    if handover is None:
        if is_read:
            _write(file, NO_HEALTH)
        yield LastState(backends, 0)
        return
    rows, kept_down, backends = handover.state
    async with _moves_in_file(file, text, handover):
        try:
            is_written = _write(file, content_of(rows.values()))
            yield LastState(backends, kept_down if is_written else 0, handover.ended)
        finally:
            _write(file, NO_HEALTH)


async def _read_handover(ask: Ask, file: ConfigFile, text: str, context: ReloadContext) -> _Handover:
    facts = context.facts
    running_text = without_copies(context.running_text)
    new_text = without_copies(text)
    old = Configuration(running_text, await read_environment(ask, running_text, new_text))
    new = Configuration(new_text, after_reload(running_text, old.environment, new_text))
    resolved = await resolve_names(new, context.lookups, is_follow_up=facts.warm is not None)
    process = await read_old_process(ask, old, facts.polled)
    work = max(new_text.count("\n"), process.servers_state.count("\n"))

    static = frozenset() if facts.from_files else await in_thread(work, partial(_static, new, facts.members))
    moves = await in_thread(work, partial(moves_to_keep, process.servers_state, old, new, static)) if static else {}
    undone = Undone({}, (), {} if facts.from_files else context.ended)
    if facts.is_edit and not facts.from_files:
        judge = partial(undone_edits, context.ended, process.servers_state, old, new, members=facts.members)
        undone = await in_thread(work, partial(judge, kept=moves, now=context.now))
    if (moves or undone.ended or undone.moves) and not await _has_loaded(ask, file, running_text):
        moves, undone = {}, Undone({}, (), {})
    all_moves = {**undone.moves, **moves}
    if all_moves:  # to the rules for health and manual states, these servers then stay where their lines put them
        text = await in_thread(work, partial(with_moves, text, new.environment, all_moves))
        moved_old = await in_thread(work, partial(with_moves, running_text, old.environment, moves))
        new = Configuration(without_copies(text), new.environment)
        process = replace(process, config=Configuration(moved_old, old.environment))

    decide = partial(
        kept_rows, process, new, facts.members, resolved, facts.warm, keeping_weight=static, from_files=facts.from_files
    )
    state = with_undone_states(await in_thread(work, decide), undone.states, new)
    return _Handover(with_down_rows(state, facts.starting_down, new), all_moves, text, undone.ended)


def _static(config: Configuration, members: Container[ServerKey]) -> frozenset[ServerKey]:
    return frozenset(key for key in config.servers if key not in members and key[1] != WAIT_SERVER)


async def _has_loaded(ask: Ask, file: ConfigFile, text: str) -> bool:
    """Return whether the worker has started from `text`. Otherwise its addresses may be those of another file."""
    info = await ask(SHOW_EXACT_INFO)
    structure = structure_of(parse_info(info))
    started_at = start_time(info)
    edit = file.kept_edit
    is_hand_edit = edit is not None and started_at is not None and edit.since <= started_at <= edit.until
    return bool(structure) and f"{MARK}{structure}" in text and not is_hand_edit


@asynccontextmanager
async def _moves_in_file(file: ConfigFile, text: str, handover: _Handover) -> AsyncIterator[None]:
    if not handover.moves:
        yield
        return
    try:
        await to_its_end(partial(file.write, handover.text))
        yield
        log.info("reload.addresses_kept", servers=["/".join(key) for key in handover.moves])
    finally:
        with suppress(ConfigFileError):  # a later pass finds the difference, and writes the file
            await to_its_end(partial(file.write, text))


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
        "and static servers lose their manual states, and what else was set on the socket",
    )
