"""Everything that can go wrong with an agent, as one tree.

SerfRpcError
├── AgentUnreachable      no agent, a deadline passed, the connection broke
├── OutOfStep             bytes that do not fit the protocol, or no request
├── CommandRefused        the agent answered a command with an error
└── AuthRefused           the agent does not accept the auth key
└── AuthRequired      the agent wants an auth key, and there is none
"""

from serf_rpc.values import KeyReport


class SerfRpcError(Exception):
    """The root of what this package raises on purpose."""


class AgentUnreachable(SerfRpcError):
    """The agent does not answer in time, or the connection to it broke."""


class OutOfStep(SerfRpcError):
    """The agent sent what does not fit the protocol. The connection has no known position any more."""


class RecordsLost(SerfRpcError):
    """The records of a subscription came faster than they were read, and the subscription was ended."""


class CommandRefused(SerfRpcError):
    """The agent answered the command with an error; `reason` is the agent's text, printable and bounded."""

    def __init__(self, command: str, reason: str) -> None:
        """Take Serf's name of the command and the agent's text."""
        super().__init__(f"`{command}` was refused: {reason}")
        self.command = command
        self.reason = reason


class KeysRefused(CommandRefused):
    """Nodes refused a command about keys; `report` has the words of each."""

    def __init__(self, command: str, reason: str, report: KeyReport) -> None:
        """Take Serf's name of the command, the agent's text, and what the nodes said."""
        super().__init__(command, reason)
        self.report = report


class AuthRefused(SerfRpcError):
    """The agent does not accept the auth key; `reason` is the agent's text, printable and bounded."""

    def __init__(self, reason: str) -> None:
        """Take the agent's text."""
        super().__init__(f"the auth key was refused: {reason}")
        self.reason = reason


class AuthRequired(AuthRefused):
    """The agent wants an auth key, and the client has none."""

    def __init__(self, reason: str) -> None:
        """Take the agent's text."""
        super().__init__(reason)
        self.args = ("an auth key is required",)
