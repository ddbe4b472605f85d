"""Options of `make fresh`, from the environment."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum


class OptionsRefusedError(Exception):
    """A variable has an unknown value. The text lists the valid ones."""


@dataclass(frozen=True, slots=True)
class Distro:
    """A Debian release, by its usual name and by the name of its suite on a mirror."""

    name: str
    suite: str


class User(Enum):
    """The user that runs the commands."""

    ROOT = "root"
    SUDO = "sudo"
    """An ordinary user that may use sudo without a password."""


class Command(Enum):
    """A command of the README."""

    DEMO = "demo"
    TEST = "test"
    UNIT = "unit"
    """The shorter part of `test`, for CI."""

    @property
    def line(self) -> str:
        """The command line."""
        return {Command.DEMO: "make demo", Command.TEST: "make test", Command.UNIT: "make unit"}[self]

    @property
    def deadline_s(self) -> float:
        """The timeout of the command, which includes its setup."""
        return {Command.DEMO: 900.0, Command.TEST: 3600.0, Command.UNIT: 1800.0}[self]


README = (Command.DEMO, Command.TEST)
"""The first two commands in the README."""

DISTROS = (Distro("12", "bookworm"), Distro("13", "trixie"), Distro("testing", "testing"))


@dataclass(frozen=True, slots=True)
class Options:
    """The options `DISTROS`, `SUITES` and `AS` are lists separated by blanks or commas.

    `JOBS` is the number of parallel runs.
    """

    distros: tuple[Distro, ...] = DISTROS
    commands: tuple[Command, ...] = README
    users: tuple[User, ...] = tuple(User)
    jobs: int = 1

    @classmethod
    def read(cls, environ: Mapping[str, str]) -> Options:
        """Read the variables. An empty one is ignored.

        Raises:
            OptionsRefusedError: a variable has an unknown value.
        """
        distros = {name: distro for distro in DISTROS for name in (distro.name, distro.suite)}
        jobs = environ.get("JOBS", "").strip() or "1"
        if not jobs.isdecimal() or not 1 <= int(jobs) <= 8:
            raise OptionsRefusedError(f"JOBS={jobs}: a number from 1 to 8")
        return cls(
            distros=_chosen("DISTROS", environ, distros) or DISTROS,
            commands=_chosen("SUITES", environ, {one.value: one for one in Command}) or README,
            users=_chosen("AS", environ, {one.value: one for one in User}) or tuple(User),
            jobs=int(jobs),
        )


def _chosen[Choice](key: str, environ: Mapping[str, str], known: Mapping[str, Choice]) -> tuple[Choice, ...]:
    words = environ.get(key, "").replace(",", " ").split()
    unknown = [word for word in words if word not in known]
    if unknown:
        raise OptionsRefusedError(f"{key}={environ[key]}: there is no {unknown[0]!r}; there are: {', '.join(known)}")
    return tuple(dict.fromkeys(known[word] for word in words))
