"""Static servers that a tool has moved with `set server … addr … port …`, and the text that keeps them there. Pure.

A state file restores no address of a line with a literal one. A command after the reload comes too late: the server
would get requests at its former address, or, in maintenance until then, lose its sticky clients to a backup.
So the text that HAProxy loads has the new address.

A move lasts until the line's own address or port is edited. If any edit of the line ended it, so would a rollback of
that edit, and writes would return to a former leader.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from rosterd.model import Address, ServerKey
from rosterd.proxy.config_text.environment import Environment, expanded, expanded_words
from rosterd.proxy.config_text.lines import ConfigLine, section_texts, server_names, template_numbers
from rosterd.proxy.config_text.server_definitions import PORTS, Configuration, Endpoint, ServerDefinition
from rosterd.proxy.runtime_api.servers_state import health_rows

_PORT = re.compile(r":([-+]?\d*)$")


class Move(NamedTuple):
    """Where a server is now. `port` is None if it is still that of the line."""

    address: Address
    port: int | None


Moves: TypeAlias = Mapping[ServerKey, Move]


def moves_to_keep(servers_state: str, old: Configuration, new: Configuration, static: Collection[ServerKey]) -> Moves:
    """Return the `static` servers of a worker that has loaded `old`, and that are not where both texts put them."""
    moves = {}
    for shown in health_rows(servers_state, also=static):
        if shown.key not in static or shown.key not in old.servers or shown.address is None or shown.has_host_name:
            continue
        written = _literal_endpoint((*old.servers[shown.key], *new.servers[shown.key]))
        if written is None:
            continue
        has_other_port = shown.port % PORTS != written.port
        if has_other_port or shown.address != written.address:
            port = shown.port if shown.port < PORTS else shown.port % PORTS - PORTS  # an offset is shown unsigned
            moves[shown.key] = Move(shown.address, port if has_other_port else None)
    return moves


def with_moves(text: str, environment: Environment, moves: Moves) -> str:
    """Return the configuration with these servers where they are now."""
    backends = {backend for backend, _ in moves}
    lines = text.split("\n")
    for number, section in section_texts(text):
        backend = expanded(section.head.name, environment)
        if not section.head.has_servers or backend not in backends:
            continue
        for line in section.lines(number):
            names = server_names(tuple(expanded_words(line.words, environment)))
            of_line = [moves.get((backend, name)) for name in names]
            if any(of_line):
                lines[line.number - 1] = "\n".join(_moved_lines(line, of_line, environment))
    return "\n".join(lines)


def _literal_endpoint(lines: Sequence[ServerDefinition]) -> Endpoint | None:
    """Return the address and port that all these lines spell out; None if they do not."""
    endpoint = lines[0].endpoint
    agree = all(each.endpoint == endpoint and not each.has_variable_endpoint for each in lines)
    return endpoint if agree and endpoint and endpoint.address else None


def _moved_lines(line: ConfigLine, moves: Sequence[Move | None], environment: Environment) -> Iterator[str]:
    """Yield a line for each server. Those of a `server-template` no longer share their address."""
    if line.words[0] == "server":
        names = [line.written[1]]
        at = 2
    else:
        names = [f"{line.written[1]}{number}" for number in template_numbers(expanded(line.words[2], environment))]
        at = 3
    for name, move in zip(names, moves, strict=True):
        endpoint = _moved_endpoint(line.words[at], move) if move else line.written[at]
        yield " ".join(("    server", name, endpoint, *line.written[at + 1 :]))


def _moved_endpoint(word: str, move: Move) -> str:
    """Keep what HAProxy does not show: a prefix such as `quic4@`, and whether the port is an offset."""
    prefix, at, rest = word.rpartition("@")
    prefix = re.sub("[46]", str(move.address.version), prefix)
    host = f"[{move.address}]" if move.address.version == 6 else str(move.address)
    found = _PORT.search(rest)
    port = found[1] if found else ""
    if move.port is not None:
        is_offset = port.startswith(("+", "-")) or move.port <= 0
        port = f"{move.port:+}" if is_offset else str(move.port)
    return f"{prefix}{at}{host}:{port}" if port else f"{prefix}{at}{host}"
