"""What each command declares about itself. The session takes every step that follows from it. Pure.

The declarations stand apart from the commands, since the login begins before a command's module is loaded.
"""

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Final


class Option(StrEnum):
    """A common option that a command may not follow. -f and --verbose mean the same for every command."""

    NAME = "-p"
    ON = "--on"
    ENV_FILE = "--env-file"
    """Every command reads it to find the project and its hosts. That is not enough for one that starts a process."""
    PROFILE = "--profile"


class Reads(Enum):
    """How much of the Compose file a command needs."""

    WHOLE_FILE = auto()
    """All of it, with its variables and secrets."""
    TARGETS = auto()
    """Only the project's name and its hosts."""
    TARGETS_IF_POSSIBLE = auto()
    """The same, but with -p and --on, a broken file does not block the command."""
    TARGETS_UNLESS_ON = auto()
    """The same, but with --on, the file is not read at all."""


class Connects(Enum):
    """Which of the hosts that the file or --on names have to respond."""

    ALL = auto()
    ANY = auto()
    """The status, the logs and a shell are needed most while a host is down."""


class Search(Enum):
    """Which further hosts a survey looks for. The records on the named hosts lead to them."""

    NONE = auto()
    BALANCER = auto()
    """Those with a balancer, if no named host has one."""
    PLACED = auto()
    """Those on which the last release has placed the project."""
    PLACED_AND_RETURNED = auto()
    """Also those that were lost with containers on them, and are back. None may go on serving an old version."""
    EVERY_TRACE = auto()
    """Every host that may still have anything of the project, and its balancers."""


class Recovery(Enum):
    """When a command ends the release of a run that has died."""

    NEVER = auto()
    BEFORE_PLAN = auto()
    """The plan starts from a project that is whole."""
    AFTER_AGREEMENT = auto()
    """Nothing changes until the user has agreed to the plan."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Needs:
    """The declaration of one command."""

    acts_on: str
    """Completes the sentence "It acts on ...". `{project}` stands for the project's name."""
    follows: Collection[Option]
    """The options that do all that they suggest. For each other one that is given, the user gets a note."""
    reads: Reads
    connects: Connects
    search: Search = Search.NONE
    recovery: Recovery = Recovery.NEVER
    reads_external: bool = False
    """It deletes volumes or networks, so it has to know which ones the file calls external."""
    compares_file: bool = False
    """It applies nothing of the file, but reads all of it if it can, in order to name the edits that wait."""
    on_replaces_all_hosts: bool = False
    """Otherwise --on replaces only `x-rosterd.hosts`, and the balancers and the hosts of single services stay."""
    logs_in_early: bool = True
    """False if the command connects by itself, or chooses among the named hosts, or first checks what it was given."""


# --- the commands ----------------------------------------------------------------------------------------------------

SETUP: Final = Needs(
    acts_on="the hosts and the balancers, which all projects share",
    follows=(Option.ON, Option.ENV_FILE, Option.PROFILE),
    reads=Reads.TARGETS,
    connects=Connects.ALL,
    logs_in_early=False,
)

PASSWD: Final = Needs(
    acts_on="a file of the balancers, which all projects share",
    follows=(Option.ON, Option.ENV_FILE),
    reads=Reads.TARGETS,
    connects=Connects.ALL,
    logs_in_early=False,
)

DEPLOY: Final = Needs(
    acts_on="the services of {project} in this checkout",
    follows=tuple(Option),
    reads=Reads.WHOLE_FILE,
    connects=Connects.ALL,
    search=Search.PLACED_AND_RETURNED,
    recovery=Recovery.BEFORE_PLAN,
)

ROLLBACK: Final = Needs(
    acts_on="all sites and workers of {project}",
    follows=(Option.NAME, Option.ON),
    reads=Reads.TARGETS,
    connects=Connects.ALL,
    search=Search.PLACED_AND_RETURNED,
    recovery=Recovery.BEFORE_PLAN,
)

RESTART: Final = Needs(
    acts_on="the released services of {project}, on all its hosts",
    follows=(Option.NAME,),
    compares_file=True,
    reads=Reads.TARGETS_IF_POSSIBLE,
    connects=Connects.ALL,
    search=Search.PLACED_AND_RETURNED,
    recovery=Recovery.BEFORE_PLAN,
)

HISTORY: Final = Needs(
    acts_on="all releases of {project}",
    follows=(Option.NAME, Option.ON, Option.ENV_FILE),
    reads=Reads.TARGETS,
    connects=Connects.ANY,
)

PS: Final = Needs(
    acts_on="the containers of {project} on all its hosts",
    follows=(Option.NAME, Option.ENV_FILE),
    reads=Reads.TARGETS_IF_POSSIBLE,
    connects=Connects.ANY,
    search=Search.PLACED,
)

LOGS: Final = Needs(
    acts_on="the containers that {project} has, or has had",
    follows=(Option.NAME, Option.ON, Option.ENV_FILE),
    reads=Reads.TARGETS_IF_POSSIBLE,
    connects=Connects.ANY,
)

EXEC: Final = Needs(
    acts_on="a released service of {project}",
    follows=(Option.NAME, Option.ON),
    reads=Reads.TARGETS_IF_POSSIBLE,
    connects=Connects.ANY,
    search=Search.PLACED,
)

DOWN: Final = Needs(
    acts_on="all of {project}, on all its hosts",
    follows=(Option.NAME, Option.ENV_FILE),
    reads=Reads.TARGETS_IF_POSSIBLE,
    connects=Connects.ANY,
    search=Search.EVERY_TRACE,
    # Otherwise the next deploy would start the old version, in order to undo that release.
    recovery=Recovery.AFTER_AGREEMENT,
    reads_external=True,
    logs_in_early=False,
)

SNAPSHOTS: Final = Needs(
    acts_on="all snapshots of {project}",
    follows=(Option.NAME, Option.ON, Option.ENV_FILE),
    reads=Reads.TARGETS,
    connects=Connects.ANY,
    on_replaces_all_hosts=True,
)

RESTORE_SNAPSHOT: Final = Needs(
    acts_on="the data of one site of {project}",
    follows=(Option.NAME, Option.ON, Option.ENV_FILE),
    reads=Reads.TARGETS,
    connects=Connects.ALL,
    search=Search.BALANCER,
    # A recovery would start containers, on the very data that is to be replaced.
    recovery=Recovery.NEVER,
    on_replaces_all_hosts=True,
)

STATUS: Final = Needs(
    acts_on="the balancer, and all released services of the project",
    follows=(Option.NAME, Option.ON, Option.ENV_FILE),
    reads=Reads.TARGETS,
    connects=Connects.ANY,
    on_replaces_all_hosts=True,
)

MAINTENANCE: Final = Needs(
    acts_on="one site, on all balancers",
    follows=(Option.NAME, Option.ENV_FILE),
    reads=Reads.TARGETS,
    connects=Connects.ANY,
    on_replaces_all_hosts=True,
)

_REACH_ALL_BALANCERS: Final = ("drain", "maint", "ready", "weight", "watch", "forget", "keys")
"""--on only chooses the balancer that passes these on."""
RUN_ON_EACH_BALANCER: Final = ("reload", "notify")
_ARCHIVED: Final = "a balancer's key, certificates and sites, for all projects, and on no project's data"


def for_balancer_command(name: str, arguments: Collection[str] = ()) -> Needs:
    """Return the declaration of a command that a balancer carries out. With --on, it asks no other balancer."""
    if name in _REACH_ALL_BALANCERS and "--local" not in arguments:
        acts_on = "the whole cluster, for all projects and on all balancers"
        follows = [Option.ENV_FILE]
    elif name in RUN_ON_EACH_BALANCER:
        acts_on = "whole balancers, with all their projects"
        follows = [Option.ENV_FILE, Option.ON]
    else:
        acts_on = "a whole balancer, with all its projects"
        follows = [Option.ENV_FILE, Option.ON]
    return Needs(
        acts_on=acts_on,
        follows=follows,
        reads=Reads.TARGETS,
        connects=Connects.ANY,
        on_replaces_all_hosts=True,
    )


def for_host_command(name: str) -> Needs:
    """Return the declaration of a command that `rosterd-host` carries out."""
    return Needs(
        acts_on=_ARCHIVED if name in ("backup", "restore") else "a whole host, with all its projects",
        follows=(Option.ON, Option.ENV_FILE),
        reads=Reads.TARGETS_UNLESS_ON,
        connects=Connects.ANY,
        on_replaces_all_hosts=True,
        logs_in_early=False,
    )
