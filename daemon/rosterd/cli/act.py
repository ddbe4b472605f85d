"""Announces to all balancers what an operator has done: see `serf.act_event`."""

from __future__ import annotations

import os
import pwd
import sys

from rosterd.cli.node_use import AgentAccess
from rosterd.errors import SerfError
from rosterd.serf.act_event import EVENT, Act, payload_of
from rosterd.serf.rpc_call import send_event


async def announce_act(agent: AgentAccess, act: str, reason: str) -> None:
    """Send the event. The act is done in any case, so a failure is only a warning."""
    try:
        await send_event(agent.address, agent.auth_key, EVENT, lambda node: payload_of(Act(act, _user(), node, reason)))
    except SerfError as error:
        sys.stderr.write(f"warning: this command is missing from the audit log: {error}\n")


def _user() -> str:
    """Return the name of the user that ran the command, also behind sudo."""
    if name := os.environ.get("SUDO_USER"):
        return name
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return f"user {os.getuid()}"
