"""Which error a refused command is. No I/O, no clock."""

from serf_rpc.errors import AuthRefused, AuthRequired, CommandRefused, KeysRefused
from serf_rpc.messages import Refused
from serf_rpc.protocol import AUTH_REQUIRED
from serf_rpc.requests import Command


def refusal(refused: Refused) -> CommandRefused | AuthRefused:
    """Return the error that a refused command is."""
    if refused.command is Command.AUTH:
        return AuthRefused(refused.reason)
    if refused.reason == AUTH_REQUIRED:
        return AuthRequired(refused.reason)
    if refused.keys is not None:
        return KeysRefused(refused.command.value, refused.reason, refused.keys)
    return CommandRefused(refused.command.value, refused.reason)
