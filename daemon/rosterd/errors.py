"""All exceptions of the project, and the exit code of each branch, which docs/reference/exit-codes.md lists.

Raise the narrowest class. Its text names the key, file, member or address, and the remedy if there is one. Adapters
convert the exceptions of libraries to these classes, so that `except RosterdError` is enough everywhere else.
"""

from typing import ClassVar, Self


class RosterdError(Exception):
    """The base class of all exceptions that this project raises on purpose."""

    exit_code: ClassVar[int] = 1

    for_log: str = ""
    """The text for the log and the API, where they must not get one that may quote a secret of the template."""

    def logged_as(self, text: str) -> Self:
        self.for_log = text
        return self


class RecordingError(RosterdError):
    """A recording cannot be made, read or replayed."""

    exit_code = 11


class SetupRefused(RosterdError):
    """`rosterd init` cannot make this machine a balancer or one of its steps failed; or no handover is possible."""

    exit_code = 12


class KeysError(RosterdError):
    """The gossip keys cannot be read or changed, here or on a member; the text has one line per member."""

    exit_code = 13


class AcmeError(RosterdError):
    """The ACME account key or the stored certificates cannot be read or written."""

    exit_code = 15


class EditRefused(RosterdError):
    """`rosterd apply` has not installed an edit, or has taken it back."""

    exit_code = 16


class SettingsError(RosterdError):
    """One or more settings are wrong."""

    exit_code = 3

    def __init__(self, problems: tuple[str, ...]) -> None:
        """Take all mistakes; each is a sentence that starts with its key or file."""
        super().__init__("\n".join(problems))
        self.problems = problems


class TemplateError(RosterdError):
    """The template cannot be read, compiled or rendered."""

    exit_code = 4


class RenderFailed(TemplateError):
    """The render process did not start, exited or timed out. The machine may be at fault, so it is retried."""


class MembersFileError(RosterdError):
    """A file of members is not what `rosterd members --json` prints."""

    exit_code = 8


class SerfError(RosterdError):
    """An error of the Serf agent. The daemon retries after each, except after `SerfAuthRefused` at start-up."""

    exit_code = 5


class SerfUnreachable(SerfError):
    """The agent does not respond, or the connection to it broke."""


class SerfOutOfStep(SerfError):
    """The agent sent bytes that do not match the protocol, or a reply to no request of the daemon."""


class SerfRefused(SerfError):
    """The agent answered a request with an error."""


class SerfAuthRefused(SerfError):
    """The agent rejects the auth key, or requires one and the settings have none."""


class ProxyError(RosterdError):
    """An error of HAProxy. The daemon retries, except after `ConfigRefused`, `StartRefused` and `ProxyDied`."""

    exit_code = 6


class ProxyUnreachable(ProxyError):
    """A HAProxy socket is absent, does not respond in time or breaks."""


class ProxyGarbled(ProxyError):
    """HAProxy's response cannot be parsed."""


class ProxyBinaryError(ProxyError):
    """The haproxy program is missing, cannot be run or does not end."""


class ConfigRefused(ProxyError):
    """`haproxy -c` rejected a configuration; the text is HAProxy's own message."""


class ConfigFileError(ProxyError):
    """The configuration file or its directory cannot be read or written."""


class ReloadPostponed(ProxyError):
    """A reload has to wait until old workers have ended."""


class ReloadFailed(ProxyError):
    """HAProxy did not complete a reload."""


class ReloadUnproven(ReloadFailed):
    """HAProxy neither confirmed nor refused a reload before the deadline."""


class StartRefused(ReloadFailed):
    """HAProxy's new worker could not start, and the reason is not an address in use, which may become free later."""


class ProxyDied(ReloadFailed):
    """HAProxy's master or its new worker ended when it loaded a configuration."""


class NodeError(RosterdError):
    """The base class of errors of nodes that a command changes; the text has one line per node."""

    exit_code = 10


class NodeUnknown(NodeError):
    """No alive node has this name, or several have it."""


class NodeIsLast(NodeError):
    """Without the node, a service would have no healthy server; nothing was changed."""


class NodeUnmoved(NodeError):
    """A node did not respond, refused, or does not show the requested state."""


class NodeInUse(NodeError):
    """A balancer still has requests on the node when the wait times out, or cannot report."""


class RollStopped(NodeError):
    """A rolling restart has stopped; the text gives the node's state, and how to resume."""


class TooLittleTraffic(RosterdError):
    """`rosterd watch` saw too few requests for a verdict."""

    exit_code = 14


class DaemonUnreachable(RosterdError):
    """No running daemon responds at the admin address, or it responds with an error."""

    exit_code = 7


class DaemonTooOld(RosterdError):
    """The daemon is of an earlier release, which lacks what a command needs."""

    exit_code = 7


class StateDirUnreadable(RosterdError):
    """`proxy.state_dir` has a newer or a damaged format version."""

    exit_code = 9


class AdminAddressTaken(RosterdError):
    """The admin address cannot be listened on."""

    exit_code = 9


class StateDirTaken(RosterdError):
    """Another daemon runs with the same `proxy.state_dir`, and so with the same HAProxy."""

    exit_code = 9
