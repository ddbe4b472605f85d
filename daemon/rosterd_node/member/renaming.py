"""Gives a member its exact name, and says why it has not. exact_name.py has the rules.

Only a member can ask the balancers whether a name is free. So a new machine joins with a suffix first.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from rosterd_node.member import exact_name, machine
from rosterd_node.member.console import NotDoneError, say, wait
from rosterd_node.member.local_agent import AgentError
from rosterd_node.member.membership import NAME_LOST, SETTINGS, File, Member, with_exact_name

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

RESPONSE_WITHIN_S = 10.0
SEEN_WITHIN_S = 120.0
"""If the name's last holder has only just failed, Serf ignores the new address for a minute or so."""


def take_name() -> None:
    """Restart the agent under the node's name, unless it has that. Raises NotDoneError if the name is not free."""
    own = machine.local_agent().own()
    _rename(own)
    _report(own)


def try_name() -> bool:
    """Give a new member its exact name; or say why it keeps a suffix, and return False."""
    own = machine.local_agent().own()
    try:
        with undone_on_failure():
            _rename(own)
            _require_no_fixed_line(own)
    except NotDoneError as error:
        say(f"{own.node} has a suffix until you repeat this command with --exact-name, since {error}")
        return False
    _report(own)
    return True


def _rename(own: Member) -> None:
    _require_free(own)
    if own.name != own.node:
        _restart_with(with_exact_name(machine.read_own(SETTINGS), own.address), is_lost=False)
        if not wait(lambda: _is_seen(own), SEEN_WITHIN_S):
            raise NotDoneError(f"no balancer sees this machine as {own.node}: `journalctl -u {machine.UNIT}` says why")


def _report(own: Member) -> None:
    say(f"{own.node} keeps this name while its address is {own.address}")


def _require_no_fixed_line(own: Member) -> None:
    """A balancer skips a member whose name a `server` line of its template has."""
    for balancer, verdict in machine.local_agent().verdicts().items():
        if verdict.has_name_in_template:
            raise NotDoneError(f"the template of {balancer} has a server {own.node}")


@contextlib.contextmanager
def undone_on_failure() -> Iterator[None]:
    """Restart the agent with its present settings if the block has changed them, and fails."""
    settings = machine.read_own(SETTINGS)
    is_lost = NAME_LOST.exists()
    try:
        yield
    except BaseException:
        if (machine.read_own(SETTINGS), NAME_LOST.exists()) != (settings, is_lost):
            _restart_with(settings, is_lost=is_lost)
        raise


def name_note(own: Member, settings: Mapping[str, str]) -> str:
    """Return why a machine that has asked for its exact name runs with a suffix; empty in any other case."""
    stored_address = settings.get(exact_name.VARIABLE)
    if not stored_address or own.name == own.node:
        return ""
    reason = exact_name.why_suffix(own.node, stored_address, own.address, is_lost=NAME_LOST.exists())
    return reason or f"the name has a suffix until the agent's next start: run `systemctl restart {machine.UNIT}`"


def _require_free(own: Member) -> None:
    holders: list[exact_name.Holder | None] = []

    def has_response() -> bool:
        holders.extend(machine.local_agent().holders_of(own.node))
        return bool(holders)

    if not wait(has_response, RESPONSE_WITHIN_S):
        raise NotDoneError(
            f"no balancer says whether the name {own.node} is free: that needs a running rosterd 0.10.0 or newer "
            "there, and its gossip port open for UDP"
        )
    for holder in holders:
        if holder and holder.address != own.address:
            raise NotDoneError(exact_name.refusal(own.node, holder))


def _is_seen(own: Member) -> bool:
    try:
        return exact_name.Holder("alive", own.address) in machine.local_agent().holders_of(own.node)
    except AgentError:  # it is starting
        return False


def _restart_with(settings: str, *, is_lost: bool) -> None:
    machine.write([File(SETTINGS, settings)])
    if is_lost:
        machine.write([File(NAME_LOST, "")])
    else:
        NAME_LOST.unlink(missing_ok=True)
    machine.restart_agent()
