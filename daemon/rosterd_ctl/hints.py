"""Commands for a remedy, which name their host and can be pasted on this machine. Pure."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

_PLACING: Final = ("deploy", "rollback")
_OF_PROJECT: Final = (
    *_PLACING,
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
_ADVISED: Final = re.compile(r"`rosterctl ([a-z][^`]*)`")


@dataclass(frozen=True, slots=True)
class Invocation:
    """How the user has chosen the project. Without that, advice about a preview would act on production."""

    command: str = ""
    options: Sequence[str] = ()
    hosts: Sequence[str] = ()

    def completed(self, message: str) -> str:
        return _ADVISED.sub(self._with_options, message)

    def _with_options(self, advised: re.Match[str]) -> str:
        command, *arguments = advised[1].split()
        if command not in _OF_PROJECT or not {"-p", "-f", "--env-file"}.isdisjoint(arguments):
            return advised[0]
        words = ["rosterctl", *self.options]
        if command in _PLACING and self.command not in _PLACING:
            # A release needs files and hosts that `exec` or `down` did not get. With fewer, it would do harm.
            if self.options:
                return f"`{shlex.join(words)} {advised[1]} YOUR-DEPLOY-OPTIONS`"
        elif "--on" not in arguments:
            words += (f"--on={host}" for host in self.hosts)
        return f"`{shlex.join(words)} {advised[1]}`"


def docker_on(url: str, *words: str) -> str:
    """`url` is as in x-rosterd.hosts: a URL, a context's name, or empty for this machine's engine."""
    if "://" in url:
        words = ("-H", url, *words)
    elif url:
        words = ("--context", url, *words)
    return f"`docker {shlex.join(words)}`"


def rosterctl_on(url: str, *words: str) -> str:
    return f"`rosterctl {shlex.join(words)}{on_option(url)}`"


def on_option(url: str) -> str:
    return f" --on {shlex.quote(url)}" if url else ""
