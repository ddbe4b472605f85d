"""The tree of the project's exceptions, and the exit code of each branch.

    RosterdError
    ├── SettingsError          a settings file or variable is wrong: every mistake, each with its key
    ├── TemplateError          the template cannot be read, compiled or rendered: file and line
    │   └── RenderFailed       the machine had no process, memory or time for it       retryable
    ├── MembersFileError       the file given to `render --members` is not a member list
    ├── RecordingError         a recording cannot be made, read or replayed
    ├── SerfError
    │   ├── SerfUnreachable    no agent, a deadline passed, the connection broke       retryable
    │   ├── SerfOutOfStep      bytes that do not match the protocol or the request     retryable
    │   ├── SerfRefused        the agent answered a request with an error              retryable
    │   └── SerfAuthRefused    the agent requires another auth key                     fatal at start
    ├── ProxyError
    │   ├── ProxyUnreachable   a HAProxy socket is absent, hangs or breaks             retryable
    │   ├── ProxyGarbled       HAProxy's answer cannot be parsed                       retryable
    │   ├── ProxyBinaryError   the `haproxy` program is missing, hangs or cannot run   retryable
    │   ├── ConfigRefused      `haproxy -c` refused a configuration                    not by itself
    │   ├── ConfigFileError    the file or its directory cannot be written             retryable
    │   ├── ReloadPostponed    too many old workers are alive for another reload      retryable
    │   └── ReloadFailed       HAProxy refused to reload and kept its old worker      retryable
    │       ├── ReloadUnproven HAProxy did not prove a reload before the deadline      retryable
    │       ├── StartRefused   HAProxy's new worker cannot start with a configuration   not by itself
    │       └── ProxyDied      HAProxy ended when it loaded a configuration           not by itself
    ├── NodeError
    │   ├── NodeIsLast         without the node, a service would have no server that answers
    │   ├── NodeUnknown        no alive node, or several, have the name that a command was given
    │   ├── NodeUnmoved        a node does not have the requested state
    │   ├── NodeInUse          a balancer still has requests of the node, or does not say whether it has
    │   └── RollStopped        a roll has stopped at a node
    ├── KeysError              members do not have the same gossip key, or cannot get a new one
    ├── SetupRefused           `rosterd init` cannot make this machine a balancer
    ├── DaemonUnreachable      no daemon answers at the admin address, or it answers with an error
    ├── DaemonTooOld           the daemon is of an earlier release, which lacks what a command needs
    ├── StateDirUnreadable     the state directory has a newer or a damaged format version
    ├── AdminAddressTaken      the admin address cannot be listened on
    └── StateDirTaken          another daemon runs with the same directory

Rules: raise the narrowest class; the text names the key, file, member or address, and the remedy if there is one.
Adapters convert the exceptions of libraries to these classes, so that `except RosterdError` is enough everywhere else.
`exit_code` is the exit code of the command line; docs/exit-codes.md lists the codes, and a test compares them.
"""

from __future__ import annotations

from typing import ClassVar


class RosterdError(Exception):
    """The base class of all exceptions that this project raises on purpose."""

    exit_code: ClassVar[int] = 1


class RecordingError(RosterdError):
    """A recording cannot be made, read or replayed."""

    exit_code = 11


class SetupRefused(RosterdError):
    """`rosterd init` cannot make this machine a balancer or one of its steps failed; or no handover is possible."""

    exit_code = 12


class KeysError(RosterdError):
    """The gossip keys cannot be read or changed, here or on a member; the text has one line per member."""

    exit_code = 13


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
    """The process that renders did not start, ended or did not answer in time: that may be the machine's fault."""


class MembersFileError(RosterdError):
    """A file of members is not what `rosterd members --json` prints."""

    exit_code = 8


class SerfError(RosterdError):
    """The base class of errors of the Serf agent."""

    exit_code = 5


class SerfUnreachable(SerfError):
    """The agent does not answer, or the connection to it broke."""


class SerfOutOfStep(SerfError):
    """The agent sent bytes that do not match the protocol, or a reply to no request of the daemon."""


class SerfRefused(SerfError):
    """The agent answered a request with an error."""


class SerfAuthRefused(SerfError):
    """The agent rejects the auth key, or requires one and the settings have none."""


class ProxyError(RosterdError):
    """The base class of errors of HAProxy."""

    exit_code = 6


class ProxyUnreachable(ProxyError):
    """A HAProxy socket is absent, does not answer in time or breaks."""


class ProxyGarbled(ProxyError):
    """HAProxy's answer cannot be parsed."""


class ProxyBinaryError(ProxyError):
    """The haproxy program is missing, cannot be run or does not end."""


class ConfigRefused(ProxyError):
    """`haproxy -c` rejected a configuration; the text is HAProxy's own message."""


class ConfigFileError(ProxyError):
    """The configuration file or its directory cannot be read or written."""


class ReloadPostponed(ProxyError):
    """A reload has to wait until old workers have ended."""


class ReloadFailed(ProxyError):
    """HAProxy did not complete a requested reload."""


class ReloadUnproven(ReloadFailed):
    """HAProxy neither proved nor refused a reload before the deadline."""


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
    """Without the node, a service would have no server that answers; nothing was changed."""


class NodeUnmoved(NodeError):
    """A node did not answer, refused, or does not show the requested state."""


class NodeInUse(NodeError):
    """A balancer still has requests of the node when the time to wait is over, or does not say whether it has."""


class RollStopped(NodeError):
    """A roll has stopped at a node; the text says in which state the node is, and how to go on."""


class DaemonUnreachable(RosterdError):
    """No running daemon answers at the admin address, or it answers with an error."""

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
