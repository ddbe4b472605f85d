"""The log of `--verbose`: what rosterctl runs, calls and sends, and the errors that it passes over.

The log cannot show a secret, because no function here writes a text that it is given, except for the name of a host and
a literal of our source. A command or a URL is looked up in the tables below, and the log gets the table's words. Of a
message it gets the name of the class, and of an error the class, the number and the place. Keep it so: add no
parameter for free text.
"""

import contextlib
import errno
import re
import sys
import time
import traceback
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePath
from typing import TYPE_CHECKING, Final, LiteralString

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger, Processor

_PROGRAMS: Final = (
    "docker build",
    "docker buildx version",
    "docker compose",
    "docker context inspect",
    "docker exec",
    "docker logs",
    "docker pull",
    "docker run",
    "docker save",
    "docker start",
    "docker",
    "git",
    "python -m rosterd_node.hosts.retire",
    "rosterd deploy-step",
    "rosterd members",
    "rosterd status",
    "rosterd",
    "sh",
)
"""A command is logged as the first of these with which it begins."""
_SCRIPT: Final = "rosterd-host"
_COMPOSE_COMMANDS: Final = ("build", "config", "run", "up", "version")

_METHODS: Final = ("DELETE", "GET", "HEAD", "POST", "PUT")
_RESOURCES: Final = ("_ping", "containers", "exec", "images", "info", "networks", "system", "version", "volumes")
_ACTIONS: Final = (
    *("archive", "changes", "connect", "create", "df", "disconnect", "exec", "history", "json", "kill", "load"),
    *("logs", "rename", "restart", "start", "stop", "tag", "update", "wait"),
)
_OWN_CONTAINERS: Final = ("rosterd-agent", "rosterd-balancer", "rosterd-registrar")
_CONTAINER_ID: Final = re.compile(r"[0-9a-f]{64}")
_HIDDEN: Final = "*"

_LOCAL: Final = "local"
_MAX_CAUSES: Final = 10


@dataclass(slots=True)
class Outcome:
    """The block of a step sets `code` to its exit code or HTTP status."""

    code: int | None = None


class _State:
    def __init__(self) -> None:
        self.logger: FilteringBoundLogger | None = None
        self.engine_urls: dict[str, str] = {}
        """The user's name for each value of DOCKER_HOST, which may be the socket of a tunnel."""


_state: Final = _State()


class _StandardError:
    def info(self, line: str) -> None:
        with contextlib.suppress(OSError):  # the terminal may be gone, and an undo has to go on
            sys.stderr.write(f"{line}\n")


def enable() -> None:
    """Write the log to standard error from now on."""
    import structlog  # noqa: PLC0415  it would slow the start of every command down

    processors: list[Processor] = [
        structlog.processors.TimeStamper(fmt="iso", utc=True, key="time"),
        structlog.processors.LogfmtRenderer(key_order=["time", "event", "host"], drop_missing=True),
    ]
    _state.logger = structlog.wrap_logger(_StandardError(), processors=processors).bind()


def disable() -> None:
    _state.logger = None


def is_enabled() -> bool:
    return _state.logger is not None


def register_engine(docker_host: str, url: str) -> None:
    """Note that a program with this DOCKER_HOST reaches the host that the user calls `url`."""
    _state.engine_urls[docker_host] = url


# --- steps ---------------------------------------------------------------------------------------------------------


@contextlib.contextmanager
def program(command: Sequence[str], environ: Mapping[str, str] | None) -> Iterator[Outcome]:
    """Log the start and the end of a program of this machine. Its host is the engine that `environ` leads to."""
    name = _command_name(command)
    url = _state.engine_urls.get((environ or {}).get("DOCKER_HOST", ""), "")
    _write("program.started", host=_host_name(url), command=name)
    with _step("program.ended", url, "exit_code", command=name) as outcome:
        yield outcome


@contextlib.contextmanager
def ssh(url: str, purpose: LiteralString) -> Iterator[Outcome]:
    """Log the start and the end of a run of `ssh`."""
    _write("ssh.started", host=_host_name(url), purpose=purpose)
    with _step("ssh.ended", url, "exit_code", purpose=purpose) as outcome:
        yield outcome


def loading() -> contextlib.AbstractContextManager[Outcome]:
    """Log the loading of rosterctl's own code."""
    return _step("modules.loaded", "", "code")


def engine_call(url: str, method: str | None, path: str) -> contextlib.AbstractContextManager[Outcome]:
    """Log a request to an engine's API."""
    return _step("engine.call", url, "status", call=f"{_known(method, _METHODS)} {_route(path)}")


def engine_exec(url: str, container: str, command: Sequence[str]) -> contextlib.AbstractContextManager[Outcome]:
    """Log a command that runs in a container through the API."""
    return _step("engine.exec", url, "exit_code", container=_container_name(container), command=_command_name(command))


def message(event: LiteralString, url: str, kind: type) -> contextlib.AbstractContextManager[Outcome]:
    """Log a message to a lock or a balancer, by its class."""
    return _step(event, url, "code", message=kind.__name__)


@contextlib.contextmanager
def _step(event: str, url: str, code_key: str, **fields: str) -> Iterator[Outcome]:
    """Write one line when the block has ended, however it ends."""
    outcome = Outcome()
    began_at = time.monotonic()
    error_name = None
    try:
        yield outcome
    except BaseException as error:
        error_name = _error_name(error)
        raise
    finally:
        duration_s = f"{time.monotonic() - began_at:.3f}"
        code = {} if outcome.code is None else {code_key: int(outcome.code)}
        _write(event, host=_host_name(url), **fields, **code, duration_s=duration_s, error=error_name)


# --- errors --------------------------------------------------------------------------------------------------------


def ignored_error(reason: LiteralString, error: BaseException) -> None:
    """Log an error after which the command goes on."""
    _write("error.ignored", reason=reason, error=_error_name(error), at=_stack(error))


def reported_error(error: BaseException) -> None:
    """Log an error whose text the user gets, or that is unexpected."""
    _write("error.reported", error=_error_name(error), at=_stack(error))


def causes(error: BaseException) -> list[BaseException]:
    """Return an error and those that have led to it, the first cause last."""
    chain = [error]
    while len(chain) < _MAX_CAUSES and (cause := chain[-1].__cause__ or chain[-1].__context__):
        chain.append(cause)
    return chain


def _error_name(error: BaseException) -> str:
    """Return the classes of an error and of its causes, such as `ConnectionError<ConnectionResetError(ECONNRESET)`."""
    names = []
    for cause in causes(error):
        name = type(cause).__name__
        status = getattr(cause, "status_code", None)
        if isinstance(status, int):
            name += f"({status})"
        elif isinstance(cause, OSError) and isinstance(cause.errno, int) and cause.errno in errno.errorcode:
            name += f"({errno.errorcode[cause.errno]})"
        names.append(name)
    return "<".join(names)


def _stack(error: BaseException) -> str:
    """Return the lines of our packages through which an error has come, the innermost first."""
    places = []
    for frame, line in traceback.walk_tb(error.__traceback__):
        if str(frame.f_globals.get("__name__")).startswith("rosterd"):
            path = PurePath(frame.f_code.co_filename)
            places.append(f"{path.parent.name}/{path.name}:{line}")
    return "<".join(reversed(places))


# --- from any text to a known word ---------------------------------------------------------------------------------


def _known(word: str | None, table: Sequence[str]) -> str:
    return next((entry for entry in table if entry == word), _HIDDEN)


def _command_name(command: Sequence[str]) -> str:
    """Return a command's program and subcommand, without any option or argument."""
    if any(word.endswith(f"/{_SCRIPT}") for word in command[:2]):
        return _SCRIPT
    for name in _PROGRAMS:
        words = name.split()
        if list(command[: len(words)]) != words:
            continue
        if name == "docker compose":  # its options come before its command
            first = next((word for word in command if word in _COMPOSE_COMMANDS), None)
            return f"{name} {_known(first, _COMPOSE_COMMANDS)}"
        return name
    return _HIDDEN


def _route(path: str) -> str:
    """Return a path of the API without its version and its query, and with `*` for each name that a user chooses."""
    resource, *rest = re.sub(r"^/v[\d.]+/", "/", path.partition("?")[0]).removeprefix("/").split("/")
    action = rest.pop() if rest and rest[-1] in _ACTIONS else None
    parts = [_known(resource, _RESOURCES)]
    if rest:
        parts.append(_container_name(rest[0]) if resource == "containers" else _HIDDEN)
    if action:
        parts.append(_known(action, _ACTIONS))
    return "/" + "/".join(parts)


def _container_name(reference: str) -> str:
    """Return the short form of an id, which the engine has chosen, or the name of one of rosterd's own containers."""
    if _CONTAINER_ID.fullmatch(reference):
        return reference[:12]
    if reference.startswith("rosterd-lock-"):
        return f"rosterd-lock-{_HIDDEN}"
    return _known(reference, _OWN_CONTAINERS)


def _host_name(url: str) -> str:
    """Return the name of a Docker context, or the host and port of a URL, without a user or a password."""
    if not url or url.startswith("unix://"):
        return _LOCAL
    after_login = url.rpartition("@")[2] if "@" in url else url.rpartition("://")[2]
    match = re.match(r"(\[[\da-fA-F:.]+\]|[\w.+-]+)(:\d+)?", after_login)
    return match[0] if match else _HIDDEN


def _write(event: str, **fields: str | int | None) -> None:
    if _state.logger is not None:
        _state.logger.info(event, **{key: value for key, value in fields.items() if value is not None})
