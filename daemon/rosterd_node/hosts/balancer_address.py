"""Starts a host's balancer at the address that the host's agent uses, and restarts it when that changes.

The container's variables have the host's own address. Only a program with the Docker socket could change them, and
the agent has none.
"""

from __future__ import annotations

import os
import subprocess
from typing import TYPE_CHECKING

from rosterd_node.hosts import config
from rosterd_node.hosts.address_note import last_used
from rosterd_node.serf_agent import is_own

if TYPE_CHECKING:
    from pathlib import Path

# A note for another own address is for this container's successor, which must find it running.
_WATCH = """
note=$1 own=$2 in_use=$3 noted=$4 container=$5
while sleep 2; do
    read -r its_own its_in_use <"$note" || continue
    [ "$its_own" = "$own" ] && [ "$its_in_use" != "$noted" ] || continue
    noted=$its_in_use
    [ "$noted" = "$in_use" ] || { kill "$container"; exit; }
done 2>/dev/null
"""


def variables_for(address: str) -> dict[str, str]:
    agent = f"{address}:{config.GOSSIP_PORT}"
    return {"NODE_HOST": address, "SERF_JOIN": agent, "ROSTERD_SERF__SEEDS": agent}


def follow_agent(own: str, note: Path) -> dict[str, str]:
    """Return the variables for this start. This process gets SIGTERM when they are out of date."""
    noted = last_used(own, note)
    in_use = own if is_own(own) else noted
    subprocess.Popen(["/bin/sh", "-c", _WATCH, "sh", note, own, in_use, noted, str(os.getpid())])  # noqa: S603
    return variables_for(in_use)
