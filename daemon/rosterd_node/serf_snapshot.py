"""Reads Serf's snapshot of the members that a node's last agent knew, and starts a new one for the next agent.

Serf never gets the old snapshot: it would take its own last name for another member, join itself, and stay alone.
The old members are carried over in comments, which count if the next agent ends before it has met anyone.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from rosterd_node.files import write_durably
from rosterd_node.shared.endpoints import is_address, split_endpoint

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

CARRIED_OVER = "# earlier"


def last_members(snapshot: str) -> dict[str, str]:
    """Return the gossip endpoints of the members that were alive at the end of a snapshot, by their names."""
    alive: dict[str, str] = {}
    earlier: dict[str, str] = {}
    has_met_others = False
    for line in snapshot.splitlines():
        kind, _, rest = line.partition(": ")
        name, _, endpoint = rest.rpartition(" ")
        if kind == "not-alive":
            alive.pop(rest, None)
        elif kind == "alive" and _is_whole(endpoint):
            alive[name] = endpoint
            has_met_others = has_met_others or len(alive) > 1
        elif kind == CARRIED_OVER and _is_whole(endpoint):
            earlier[name] = endpoint
    return alive if has_met_others else earlier


def _is_whole(endpoint: str) -> bool:
    """Return False for the rest of a line that a crash or a full disk has cut short."""
    host, port = split_endpoint(endpoint, 0)
    return is_address(host) and port != 0


def read(path: Path) -> dict[str, str]:
    """Return the last members of a snapshot; none if it cannot be read."""
    try:
        return last_members(path.read_text(encoding="utf-8", errors="replace"))
    except OSError:
        return {}


def renew(path: Path, members: Mapping[str, str]) -> bool:
    """Start a snapshot that carries these members over. Return False if that fails, since Serf would not start."""
    lines = [f"{CARRIED_OVER}: {name} {endpoint}\n" for name, endpoint in members.items()]
    try:
        write_durably(path, "".join(lines))
    except OSError as error:
        sys.stderr.write(
            f"serf agent: cannot write {path} ({error.strerror}), so the next start will not know today's members: "
            "set SERF_SNAPSHOT_FILE to a file in a writable folder\n"
        )
        return False
    return True
