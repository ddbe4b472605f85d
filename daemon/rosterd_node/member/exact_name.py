"""Decides whether a machine's agent has the node's name without a suffix. No I/O.

Serf lets an agent return under its name only at the same address. So the name belongs to the address of the join, and
a clone or a machine that has moved takes a suffix, as all other agents do.
"""

from __future__ import annotations

import json
from typing import NamedTuple

from rosterd_node.shared import advice

QUERY = "rosterd-name"
"""Asks a balancer which member has the Serf name in the payload."""

VARIABLE = "NODE_EXACT_NAME_AT"
"""The agent's setting with that address. Older releases ignore it, and keep its line."""

LOST_FILE = "name-lost"
"""Exists in the agent's directory if another machine took the name while this one was away."""

LOST_LINE = "[WARN] serf: minority in name conflict resolution"
"""Serf's only sign of that. It then exits with 0, as after a leave."""

REMEDY = (
    "once no other machine has that name, repeat the join command with --exact-name; "
    "on a clone, run `rosterd-node leave`, and join with another --name"
)


class Holder(NamedTuple):
    """The member that has a name, and has not left."""

    status: str
    address: str


def holder_in(response: str) -> Holder | None:
    """Parse a balancer's response; None if the name is free.

    Raises:
        ValueError: the response is invalid.
    """
    match json.loads(response):
        case {"status": str(status), "address": str(address)} if (status + address).isprintable():
            return Holder(status, address)
        case dict(fields) if not fields:
            return None
    raise ValueError("neither a member nor an empty object")


def refusal(name: str, holder: Holder) -> str:
    """Return why a join does not take the name of a member at another address, with the remedy."""
    fact = f"the name {name} belongs to the {holder.status} member at {holder.address}"
    if holder.status == "failed":
        forget = advice.rosterd("forget", name)
        return f"{fact}: if that machine is gone for good, run `{forget}` on a balancer, and try again"
    return f"{fact}: run `rosterd-node leave` here, and join with another --name"


def why_suffix(name: str, stored_address: str, address: str | None, *, is_lost: bool) -> str:
    """Return why an agent at `address` cannot have the exact name, with the remedy; empty if it can."""
    if address != stored_address:
        place = f"is at {address}" if address else "has no route to its seeds"
        cause = f"{name} joined at {stored_address}, and this machine {place}"
    elif is_lost:
        cause = f"another machine took the name {name} while this one was away"
    else:
        return ""
    return f"the name has a suffix, since {cause}: {REMEDY}"
