"""What an edit of a static server's line has ended, so that undoing the edit brings it back. Pure.

An edit of the line wins over what a tool has set on the socket. But an edit that is taken back must leave no trace:
otherwise a mistyped port would send the writes to a former leader for good.

An edit of `disabled` or `weight` says what state the operator wants. So it is never an undo, and after it no undo
brings a weight or a manual state back.
"""

from collections.abc import Collection, Container, Mapping
from typing import Final, NamedTuple, TypeAlias

from rosterd.model import ServerKey
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.kept.addresses import Move, Moves, moves_to_keep
from rosterd.proxy.kept.server_rows import has_own_state, is_unedited
from rosterd.proxy.runtime_api.servers_state import HealthRow, health_rows

UNDO_WITHIN_S: Final = 300.0
"""Longer than the verdict of `rosterd apply` takes. A later return to the line is an edit like any other."""


class Ended(NamedTuple):
    """`before` has the line from before the edit. `state` is None if no weight or manual state was set."""

    before: Configuration
    move: Move | None
    state: HealthRow | None
    at: float


EndedByEdits: TypeAlias = Mapping[ServerKey, Ended]


class Undone(NamedTuple):
    """What a reload brings back, and what the next one may."""

    moves: Moves
    states: Collection[HealthRow]
    ended: EndedByEdits


def undone_edits(  # noqa: PLR0913  keyword-only facts of the reload
    earlier: EndedByEdits,
    servers_state: str,
    old: Configuration,
    new: Configuration,
    *,
    members: Container[ServerKey],
    kept: Container[ServerKey],
    now: float,
) -> Undone:
    """Judge the reload from `old` to `new`, which itself keeps the moves of the `kept` servers."""
    recent = {key: each for key, each in earlier.items() if now < each.at + UNDO_WITHIN_S}
    keys = (key for key in old.servers.keys() | recent.keys() if key not in members)
    edited = {key for key in keys if not is_unedited(key, old, new)}
    if not edited:
        return Undone({}, (), recent)
    moves = moves_to_keep(servers_state, old, old, edited)
    states = {row.key: row for row in health_rows(servers_state, edited) if row.key in edited and has_own_state(row)}

    restated = {key for key in edited if _changes_state(key, old, new)}
    recent = {key: each._replace(state=None) if key in restated else each for key, each in recent.items()}

    undone = {key: each for key, each in recent.items() if key in edited and is_unedited(key, each.before, new)}
    # What a tool has set since the edit is newer than what is remembered.
    back = {key: moves.get(key, each.move) for key, each in undone.items() if each.move}
    back_states = [each.state for key, each in undone.items() if each.state and key not in states]

    ended = {key: each for key, each in recent.items() if key not in undone}
    for key in (moves.keys() | states.keys()) - undone.keys():
        move = moves.get(key)
        is_ended = move is not None and key not in kept and not _spells_out(new, key, move)
        ended[key] = Ended(old, move if is_ended else None, None if key in restated else states.get(key), now)
    return Undone(back, back_states, ended)


def _changes_state(key: ServerKey, old: Configuration, new: Configuration) -> bool:
    """Return whether both configurations have the server, and differ in its `disabled` or `weight`."""
    before, after = (
        {(line.options.disabled, line.options.weight) for line in config.servers.get(key, ())} for config in (old, new)
    )
    return bool(before and after) and before != after


def _spells_out(config: Configuration, key: ServerKey, move: Move) -> bool:
    """An edit that writes the move into the line ends nothing, so a return to the former line is a failback."""
    endpoints = (each.endpoint for each in config.servers.get(key, ()))
    return any(each and each.address == move.address and move.port in (None, each.port) for each in endpoints)
