"""The commands that messages advise, as values. In a text, each is formatted so that it can be pasted on this machine.

f"{name} is not running: {rosterctl('restart', name)} starts it"
"""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

_PLACING_COMMANDS: Final = ("deploy", "rollback")
"""These decide from their options where the project runs."""
PROJECT_COMMANDS: Final = (
    *_PLACING_COMMANDS,
    "restart",
    "history",
    "ps",
    "logs",
    "exec",
    "run",
    "down",
    "snapshots",
    "restore-snapshot",
)


@dataclass(frozen=True, slots=True)
class Invocation:
    """The command that is running, with the options by which the user has chosen the project and its hosts."""

    command: str = ""
    options: Sequence[str] = ()
    hosts: Sequence[str] = ()


_invocation = Invocation()


def set_invocation(invocation: Invocation) -> None:
    """Have all later hints repeat these options. Without them, advice about a preview would act on production."""
    global _invocation  # noqa: PLW0603  a process has one command line, and any of its threads may give advice
    _invocation = invocation


@dataclass(frozen=True, slots=True)
class Hint:
    """A command line. Make it text only when a message is written, since it then gets the user's options."""

    program: str
    arguments: tuple[str, ...]

    def __str__(self) -> str:
        return f"`{format_hint(self, _invocation)}`"


def rosterctl(*arguments: str) -> Hint:
    """Return a command of rosterctl."""
    return Hint("rosterctl", arguments)


def rosterctl_on(url: str, *arguments: str) -> Hint:
    """Return a command of rosterctl for one host. An empty `url` is this machine's engine."""
    return rosterctl(*arguments, "--on", url) if url else rosterctl(*arguments)


def stop_job(url: str, container: str, other_project: str = "") -> Hint:
    """Return the command that ends a container of `run`. No option may follow the container's name."""
    project = ["-p", other_project] if other_project else []
    host = ["--on", url] if url else []
    return rosterctl("run", *project, *host, "--stop", container)


def docker_on(url: str, *arguments: str) -> Hint:
    """Return a command of Docker for one host. `url` is a URL, a context's name, or empty for this machine."""
    if "://" in url:
        return Hint("docker", ("-H", url, *arguments))
    if url:
        return Hint("docker", ("--context", url, *arguments))
    return Hint("docker", arguments)


def on_option(url: str) -> str:
    """Return the end of a command line that names a host, for the messages of `rosterd-host`."""
    return f" --on {shlex.quote(url)}" if url else ""


def format_hint(hint: Hint, invocation: Invocation) -> str:
    """Return the line for a shell. A command for the project gets the options of `invocation`."""
    if hint.program != "rosterctl" or not _is_for_chosen_project(hint.arguments):
        return shlex.join([hint.program, *hint.arguments])
    options = list(invocation.options)
    arguments = list(hint.arguments)
    lacks_deploy_options = arguments[0] in _PLACING_COMMANDS and invocation.command not in _PLACING_COMMANDS
    if lacks_deploy_options:
        # A release needs files and hosts that `exec` or `down` did not get. With fewer, it would do harm.
        if options:
            arguments.append("YOUR-DEPLOY-OPTIONS")
    elif "--on" not in arguments:
        options += [f"--on={host}" for host in invocation.hosts]
    return shlex.join(["rosterctl", *options, *arguments])


def _is_for_chosen_project(arguments: Sequence[str]) -> bool:
    names_other_project = not {"-p", "-f", "--env-file"}.isdisjoint(arguments)
    return arguments[0] in PROJECT_COMMANDS and not names_other_project
