"""The rows of the server state file by which static servers keep their manual states over a reload. Pure.

The new worker reads the file before it takes a request, so a disabled server gets none in between. An edit of the
server's own line ends the state.

Sources: HAProxy's management guide, "show servers state"; `src/server_state.c`.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import NamedTuple

from rosterd.model import ServerKey
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.config_text.lines import may_be_named, section_texts, server_names
from rosterd.proxy.config_text.state_file import content_of, rows_in
from rosterd.proxy.config_text.state_rows import (
    ADMIN_FIELD,
    AGENT_FIELD,
    BACKEND_FIELD,
    CONFIGURED,
    DISABLED_BY_LINE,
    ENABLED,
    FORCED_DRAIN,
    FORCED_MAINT,
    HEALTHY,
    INITIAL_WEIGHT_FIELD,
    PORT_FIELD,
    SERVER_FIELD,
    WEIGHT_FIELD,
    OpState,
    StateRow,
)

_NOT_READY = re.compile(r"\n(\d++ \S++ \d++ \S++ \S++ \d++ [1-9].*)")
"""A row with any bit in `srv_admin_state`. The others, possibly thousands, are not split."""

_AS_ITS_LINE_SAYS = (0, DISABLED_BY_LINE | FORCED_MAINT)


class ManualRow(NamedTuple):
    """A server whose state differs from that of its line. An `enable server` for a `disabled` line counts too."""

    key: ServerKey
    port: str
    initial_weight: str
    admin_bits: int
    agent_bits: int


def manual_rows(servers_state: str, members: Container[ServerKey]) -> Iterator[ManualRow]:
    """Yield the rows for the manual states in a worker's `show servers state`.

    The configuration has the states of `members`. Their row only keeps an agent check off, which would end that state.
    """
    for words in map(str.split, _NOT_READY.findall(servers_state)):
        key = words[BACKEND_FIELD], words[SERVER_FIELD]
        admin_bits = int(words[ADMIN_FIELD]) & (FORCED_MAINT | FORCED_DRAIN | DISABLED_BY_LINE)
        agent_bits = int(words[AGENT_FIELD]) & (CONFIGURED | ENABLED)
        if agent_bits & ENABLED or key[1] == WAIT_SERVER:
            continue  # an agent check sets the same bits as a command
        row = ManualRow(key, words[PORT_FIELD], words[INITIAL_WEIGHT_FIELD], admin_bits, agent_bits)
        if key not in members and admin_bits not in _AS_ITS_LINE_SAYS:
            yield row
        elif key in members and agent_bits and admin_bits & FORCED_MAINT and words[WEIGHT_FIELD] != "0":
            yield row._replace(admin_bits=0)


def unedited(rows: Sequence[ManualRow], old_text: str, new_text: str) -> list[ManualRow]:
    """Return the rows of the servers whose line has the same words in both texts."""
    if not rows:
        return []
    backends = {row.key[0] for row in rows}
    old, new = _server_lines(old_text, backends), _server_lines(new_text, backends)
    kept = (row for row in rows if row.key in new and new[row.key] == old.get(row.key))
    return [row._replace(port=_port_in(new[row.key]) or row.port) for row in kept]


def with_manual_states(content: str, manual: Sequence[ManualRow]) -> str:
    """Return the content of a state file with these states. A server keeps the health of a row that it has already."""
    if not manual:
        return content
    rows = rows_in(content)
    for each in manual:
        words = rows.setdefault(each.key, StateRow(*each.key, each.port, OpState.RUNNING, HEALTHY).line.split())
        words[ADMIN_FIELD], words[AGENT_FIELD] = str(each.admin_bits), str(each.agent_bits)
        # HAProxy drops the drain of a row whose initial weight is 0. The server gets the weight of its line.
        words[WEIGHT_FIELD] = words[INITIAL_WEIGHT_FIELD] = each.initial_weight
    return content_of(rows)


def _server_lines(text: str, backends: set[str]) -> Mapping[ServerKey, list[Sequence[str]]]:
    """Return the words of the lines that define each server of these backends. With `.if` there may be several."""
    found: dict[ServerKey, list[Sequence[str]]] = {}
    for _, section in section_texts(text):
        meant = [name for name in backends if section.head.has_servers and may_be_named(section.head.name, name)]
        for line in section.lines() if meant else ():
            for key in ((backend, name) for backend in meant for name in server_names(line.words)):
                found.setdefault(key, []).append(line.words)
    return found


def _port_in(lines: Sequence[Sequence[str]]) -> str:
    """Return the port of a single `server` line; empty if it is not literal. A command may have set another."""
    match lines:
        case [["server", _, endpoint, *_]] if ":" in endpoint and (port := endpoint.rpartition(":")[2]).isdecimal():
            return port
        case _:
            return ""
