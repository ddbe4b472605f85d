"""HAProxy's master CLI: commands and parsers, versions, messages, and the sessions of old workers."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TypeAlias

from rosterd.proxy.runtime_api.responses import check_ending, garbled, last_line, number


@dataclass(frozen=True, slots=True)
class Messages:
    """HAProxy's alerts and warnings without their prefixes; one message may have several lines."""

    alerts: tuple[str, ...]
    warnings: tuple[str, ...]


_MESSAGE = re.compile(r"\[(?P<level>[A-Z]+)\]\s+\(\d+\) : (?:config : )?(?P<text>.*)")

# Messages that follow the important message and add no information.
_SUMMARIES = (
    "Error(s) found in configuration file",
    "Fatal errors found in configuration",
    "Loading failure!",
    "[haproxy.main()] Some protocols failed to start their listeners! Exiting.",
    "Former worker",
    "exit-on-failure: killing every processes with SIG",
    "Fatal error(s) found, exiting.",
    # Only 2.6 warns of this; a start without the file is correct.
    "config: Can't open global server state file",
)


def parse_messages(text: str) -> Messages:
    """Parse the alerts and warnings on HAProxy's standard error, or in the response to a failed `reload`.

    An indented line continues the previous message; other lines without a level are dropped. Never raises.
    """
    found: list[tuple[str, str]] = []
    for line in text.splitlines():
        if match := _MESSAGE.fullmatch(line):
            found.append((match["level"], match["text"].strip()))
        elif found and line.startswith((" ", "\t")):
            level, said = found[-1]
            found[-1] = (level, f"{said}\n{line.strip(' |')}")
    kept = [(level, said) for level, said in found if not said.startswith(_SUMMARIES)]
    return Messages(
        alerts=tuple(said for level, said in kept if level in {"ALERT", "EMERG"}),
        warnings=tuple(said for level, said in kept if level == "WARNING"),
    )


# Differences between versions, verified on 2.6.12, 2.8.25, 3.0.11, 3.2.26 and 3.4.7. An option that is in no table is
# sent; if HAProxy refuses it, the daemon reloads.

Version: TypeAlias = tuple[int, int]

OLDEST: Version = (2, 6)

_REFUSED_BY_ADD_SERVER = frozenset(
    {
        "cc",
        "log-bufsize",
        "log-proto",
        "max-reuse",
        "namespace",
        "no-agent-check",
        "no-check",
        "no-check-reuse-pool",
        "no-check-send-proxy",
        "no-check-ssl",
        "no-send-proxy-v2-ssl",
        "no-send-proxy-v2-ssl-cn",
        "no-ssl",
        "non-stick",
        "quic-cc-algo",
        "redir",
        "socks4",
        "ssl-reuse",
        "stick",
        "tcp-md5sig",
        "tcp-ut",
    }
)
"""Options of a server line that no version accepts at run time."""

_ADD_SERVER_SINCE: Mapping[str, Version] = {"cookie": (2, 8)}
"""Options that older versions accept only in the file."""

DYNAMIC_COOKIE_SINCE: Version = (2, 8)
"""In older versions, a server that is added at run time gets no cookie from `cookie NAME dynamic`, so its clients lose
their persistence."""

STREAM_REUSE_SINCE: Version = (2, 8)
"""In older versions, a server that is added at run time has `max-reuse 0`, which no command can change. Each request by
HTTP/2 or FastCGI then opens a connection."""

DEFAULTS_SINCE: Mapping[str, Version] = {"sni-auto": (3, 3), "check-sni-auto": (3, 3)}
"""Options that are the default since that version, and that `add server` then refuses."""


RANDOM_BY_DEFAULT_SINCE: Version = (3, 3)
"""In older versions, a backend without `balance` uses round robin."""

BACKENDS_SINCE: Version = (3, 4)
"""Older versions make and remove no backend at run time."""

CHROOT_AUTO_SINCE: Version = (3, 4)
"""In older versions, `chroot auto` names a directory `auto`."""

CHROOT_NEEDS_RIGHT_BEFORE: Version = (3, 3)
"""In older versions, a `chroot` without the right to it ends HAProxy; since then it is a warning."""


RELOAD_ANSWERS_SINCE: Version = (2, 7)
"""Older versions respond to `reload` at once with an empty text, or not at all."""


def version_of(text: str) -> Version:
    """Return the version in a text such as `2.6.12-1+deb12u4` as (2, 6); the oldest supported one if it has none."""
    found = re.match(r"(\d+)\.(\d+)", text)
    return (int(found[1]), int(found[2])) if found else OLDEST


def crashes_on_deletion_in_check(version: Version) -> bool:
    """True if `del server` ends the worker while a check of that server has a connection with ALPN."""
    return (3, 0) <= version < (3, 4)


def is_refused_by_add_server(option: str, version: Version) -> bool:
    """True if this version accepts the option only in the file."""
    return option in _REFUSED_BY_ADD_SERVER or version < _ADD_SERVER_SINCE.get(option, OLDEST)


# Source: HAProxy's management guide, "Master CLI".

SHOW_PROC = "show proc"
RELOAD = "reload"


def by_master(question: str, pid: int) -> str:
    """Prefix each command so that the master forwards it to this worker."""
    return ";".join(f"@!{pid} {command}" for command in question.split(";"))


@dataclass(frozen=True, slots=True)
class Worker:
    """A worker process; `reloads` is the number of reloads since its start."""

    pid: int
    reloads: int


@dataclass(frozen=True, slots=True)
class Processes:
    """HAProxy's processes, from `show proc`. `failed` is the number of failed reloads since the last successful one."""

    master_pid: int
    reloads: int
    failed: int
    workers: tuple[Worker, ...]
    old_workers: tuple[Worker, ...]
    version: Version = OLDEST
    """The master's version; the oldest supported one if `show proc` does not name it."""


_PROC_ROW = re.compile(
    r"(?P<pid>\d+)\s+(?P<type>\S+)\s+(?P<reloads>\d+)(?:\s+\[failed: (?P<failed>\d+)\])?\s(?P<rest>.*)"
)


def parse_proc(text: str) -> Processes:
    """Parse `show proc`: the master, then sections for workers, old workers and programs."""
    check_ending(SHOW_PROC, text)
    section = ""
    rows: dict[str, list[re.Match[str]]] = {}
    for line in text.splitlines():
        if line.startswith("#"):
            section = line.strip("# ")
        elif line:
            rows.setdefault(section, []).append(_proc_row(line))
    masters = [row for section_rows in rows.values() for row in section_rows if row["type"] == "master"]
    if len(masters) != 1:
        raise garbled(SHOW_PROC, last_line(text))
    failed = int(masters[0]["failed"] or 0)
    workers = tuple(_workers(rows.get("workers", [])))
    old_workers = tuple(_workers(rows.get("old workers", [])))
    if failed and not workers:
        workers, old_workers = _still_serving(old_workers)
    return Processes(
        master_pid=int(masters[0]["pid"]),
        reloads=int(masters[0]["reloads"]),
        failed=failed,
        workers=workers,
        old_workers=old_workers,
        version=version_of(masters[0]["rest"].rstrip().rpartition(" ")[2]),
    )


def _still_serving(listed_as_old: tuple[Worker, ...]) -> tuple[tuple[Worker, ...], tuple[Worker, ...]]:
    """Return the serving worker and the old workers after a failed reload of HAProxy 3.2 or newer.

    These versions list the serving worker among the old workers; it is the newest of them.
    """
    newest_first = sorted(listed_as_old, key=lambda worker: worker.reloads)
    return tuple(newest_first[:1]), tuple(newest_first[1:])


def _proc_row(line: str) -> re.Match[str]:
    row = _PROC_ROW.fullmatch(line)
    if row is None:
        raise garbled(SHOW_PROC, line)
    return row


def _workers(rows: list[re.Match[str]]) -> Iterator[Worker]:
    return (Worker(int(row["pid"]), int(row["reloads"])) for row in rows if row["type"] == "worker")


class ReloadOutcome(Enum):
    """What the response to `reload` proves."""

    LOADED = "loaded"
    FAILED = "failed"
    UNKNOWN = "unknown"
    """HAProxy 2.6: the response is empty, and only `show proc` shows the result."""
    BUSY = "busy"
    """HAProxy still loads its file for an earlier reload, and has not started another."""


@dataclass(frozen=True, slots=True)
class ReloadAnswer:
    """The response to `reload`, with HAProxy's startup messages."""

    outcome: ReloadOutcome
    messages: Messages


def parse_reload(text: str) -> ReloadAnswer:
    """Parse `Success=1` or `Success=0`, `--` and the startup log; or an empty response."""
    first, _, rest = text.strip().partition("\n")
    if not first:
        return ReloadAnswer(ReloadOutcome.UNKNOWN, Messages((), ()))
    outcome = {"Success=1": ReloadOutcome.LOADED, "Success=0": ReloadOutcome.FAILED}.get(first.strip())
    if outcome is None:
        raise garbled(RELOAD, first)
    if outcome is ReloadOutcome.FAILED and _BUSY in rest:
        outcome = ReloadOutcome.BUSY
    return ReloadAnswer(outcome, parse_messages(rest))


_BUSY = "Another reload is still in progress"


# A session is a request, or a connection of a TCP service. An old worker ends with its last connection.

SHOW_SESSIONS = "show sess"
SHOW_OLD_WORKER = f"show info;{SHOW_SESSIONS}"

_SESSION = re.compile(r"(?m)^(0x[0-9a-f]+): proto=\S+ src=(\S*) fe=(\S+) be=(\S+) srv=(\S+) .*? age=(\S*)")
_CONNECTIONS = re.compile(r"(?m)^CurrConns: (.*)$")
_NONE = ("<NONE>", "<none>")

_UNITS = {"d": 86400, "h": 3600, "m": 60, "s": 1}
_PARTS_OF_AGE = re.compile(r"(\d+)([dhms])")


@dataclass(frozen=True, slots=True)
class Session:
    """A session of a service; `server` is empty while it has none. `id` is HAProxy's own, for `shutdown session`."""

    id: str
    client: str
    service: str
    server: str
    age_s: int
    frontend: str = field(default="", compare=False)

    @property
    def connection(self) -> str:
        """Equal for the streams of one client connection. The hop of a waiting request has a connection of its own."""
        return self.id if self.frontend.endswith(":wait") or self.client.startswith("unix") else self.client


@dataclass(frozen=True, slots=True)
class OldWorker:
    """A worker that finishes its connections, idle ones included.

    `since` is when it was first seen as an old one, in monotonic seconds. `connections` and `sessions` are None if the
    worker does not answer.
    """

    pid: int
    since: float
    connections: int | None
    sessions: tuple[Session, ...] | None


def connections_in(text: str) -> int:
    """Return the client connections in a response to `SHOW_OLD_WORKER`. Raises `ProxyGarbled`."""
    found = _CONNECTIONS.search(text)
    return number(SHOW_OLD_WORKER, found[1] if found else "")


def sessions_in(text: str) -> Iterator[Session]:
    """Yield the sessions in a response to `SHOW_SESSIONS`, except those on HAProxy's own sockets."""
    for found in _SESSION.finditer(text):
        session, client, frontend, service, server, age = found.groups()
        if service not in _NONE:
            yield Session(session, client, service, "" if server in _NONE else server, _seconds(age), frontend)


def _seconds(age: str) -> int:
    """Return the seconds in an age such as `1h05m`."""
    return sum(int(count) * _UNITS[unit] for count, unit in _PARTS_OF_AGE.findall(age))
