"""What a command declares about itself. The session takes every step that follows from it. Pure."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum, StrEnum, auto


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
    on_replaces_all_hosts: bool = False
    """Otherwise --on replaces only `x-rosterd.hosts`, and the balancers and the hosts of single services stay."""
    accepts_empty_name: bool = False
    """As for Compose, `-p "$UNSET"` means the file's own project, which a preview's job must never reach.

    Only commands that have always accepted it, and that overwrite no data, go on after a warning.
    """
