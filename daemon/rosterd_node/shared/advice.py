"""The commands that messages advise, as values. In a text, each is spelled for the set-up in use.

f"run `{advice.rosterd('forget', name)}`"
"""

from __future__ import annotations

import shlex
from enum import Enum, auto
from typing import NamedTuple

from rosterd_node.shared.setups import Setup, in_use

_ON_HOST = ("--on", "ssh://HOST")
"""A host does not know the URL by which rosterctl reaches it."""

_SUPERVISED_LOGS = {"haproxy": "haproxy stderr", "rosterd-agent": "serf"}
"""The arguments of `supervisorctl tail` in an operator's own image, by the program's unit."""


class Place(Enum):
    SHELL = auto()
    BALANCER = auto()
    """Where the daemon runs, which may be a container."""
    JOURNAL = auto()
    """A balancer's container has one log in its place, for all programs."""


class Command(NamedTuple):
    """`for_rosterctl` are the arguments with which rosterctl does the same; empty if it cannot."""

    words: tuple[str, ...]
    for_rosterctl: tuple[str, ...]
    place: Place = Place.SHELL

    def __str__(self) -> str:
        return spell(self, in_use())


def spell(command: Command, setup: Setup) -> str:
    """Return a line for the operator's shell."""
    if setup is Setup.ROSTERCTL and command.for_rosterctl:
        return shlex.join(("rosterctl", *command.for_rosterctl))
    line = shlex.join(command.words)
    if setup is Setup.MACHINE or command.place is Place.SHELL:
        return line
    if setup in (Setup.CONTAINER, Setup.OWN_IMAGE):
        return _log_in_own_container(command.words[-1], setup) if command.place is Place.JOURNAL else line
    docker, balancer = ("docker compose", "balancer") if setup is Setup.SIDECARS else ("docker", "rosterd-balancer")
    if command.place is Place.JOURNAL:
        return f"{docker} logs {balancer}"
    return f"{docker} exec {balancer} {line}"


def _log_in_own_container(unit: str, setup: Setup) -> str:
    """Return the command that shows a program's log. Only the operator knows the container's name."""
    if setup is Setup.OWN_IMAGE and unit in _SUPERVISED_LOGS:
        return f"docker exec CONTAINER supervisorctl tail {_SUPERVISED_LOGS[unit]}"
    return "docker logs CONTAINER"


def rosterd(*arguments: str) -> Command:
    if arguments[:2] == ("reload", "--allow-down"):  # `setup` has taken the held edit back, and must send it again
        return Command(("rosterd", *arguments), ("setup", *arguments[1:]), Place.BALANCER)
    return Command(("rosterd", *arguments), arguments, Place.BALANCER)


def on_host(*arguments: str) -> Command:
    return Command(("rosterd-host", *arguments), (*arguments, *_ON_HOST))


def passwd(path: str) -> Command:
    """With rosterctl, it is the project's copy of the file. A balancer's container cannot write its own."""
    in_project = path.replace("/etc/rosterd/local/", "rosterd/", 1)
    return Command(("rosterd", "passwd", path, "USER"), ("passwd", in_project, "USER"))


def journal(unit: str) -> Command:
    return Command(("journalctl", "-u", unit), ("logs", "rosterd-balancer"), Place.JOURNAL)


def own_log(container: str) -> Command:
    return Command(("docker", "logs", container), ("logs", container))


def application_log(container: str, service: str) -> Command:
    """`service` is its Compose service. rosterctl does not know a container without one."""
    is_known = service and not service.startswith("-")  # a member's tag must not become an option
    return Command(("docker", "logs", container), ("logs", service) if is_known else ())


STATUS = rosterd("status")
OTHER_STATUS = Command(STATUS.words, ("status", *_ON_HOST), Place.BALANCER)
MEMBERS = rosterd("members")
EVENTS = rosterd("events")
EXPORT_KEY = rosterd("acme", "export-key")

AGENT_LOG = own_log("rosterd-agent")
BALANCER_LOG = own_log("rosterd-balancer")
REGISTRAR_LOG = own_log("rosterd-registrar")

INIT_HOST = Command(("rosterd-host", "init"), ("setup",))
UPDATE_HOST = Command(("rosterd-host", "up"), ("setup",))
REPLACE = Command(("./replace",), ("setup",))

DEPLOY = Command(("rosterd-deploy",), ("deploy",))
START_PROJECT = Command(("docker", "compose", "up", "-d"), ("deploy",))
CONTAINERS = Command(("docker", "ps", "--all"), ("ps",))
HEALTH_LOG = Command(("docker", "inspect"), ("logs",))
