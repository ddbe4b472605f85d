"""Prints the findings of `rosterd check` as text or JSON, and gives the verdict."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from difflib import get_close_matches
from enum import Enum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from rosterd.config.review.failures import findings_of
from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind, Level
from rosterd.config.review.repeats import once_each, without_samples
from rosterd.errors import ProxyError

if TYPE_CHECKING:
    from rosterd.settings import Settings


class Harms(Enum):
    """When a harmful finding is an error."""

    NEVER = auto()
    IF_NEW = auto()
    ALWAYS = auto()


@dataclass(frozen=True, slots=True)
class Options:
    """The options of the command; `accepted` are ids."""

    is_strict: bool = False
    fails_on_warning: bool = False
    accepted: tuple[str, ...] = ()
    as_json: bool = False
    template_file: Path | None = None
    """It replaces `proxy.template_file`."""
    lacks_secrets: bool = False
    is_for_init: bool = False
    """`init` judges the ports itself, and removes the sockets of the HAProxy that it replaces."""
    harms: Harms = Harms.IF_NEW
    good_settings: Settings | None = None
    """Those of the last good files, if the files on disk no longer have them."""

    def level_of(self, finding: Finding) -> Level:
        """Return `ERROR` for a finding that fails the check with these options, and else `WARNING` or `NOTE`."""
        level = finding.kind.level
        if level in (Level.ERROR, Level.NOTE):
            return level
        fails = finding.harm or self.fails_on_warning or (self.is_strict and level is Level.OBSTACLE)
        return Level.ERROR if fails else Level.WARNING


def check_accepted(accepted: Iterable[str]) -> None:
    """Raise a usage error for the id of an error. An unknown id may be another release's, so it fails nothing."""
    levels = {kind.id: kind.level for kind in Kind}
    for given in accepted:
        if given not in levels:
            close = get_close_matches(given, levels, n=1)
            remedy = f"did you mean {close[0]}?" if close else "remove it"
            click.echo(f"rosterd: warning: --accept: no finding has the id {given!r}: {remedy}", err=True)
        elif levels[given] is Level.ERROR:
            raise click.UsageError(f"--accept: {given} ends the check, and cannot be accepted")


USUAL: Final = Options()


class Report:
    """The findings of one check. Text is printed at once, and JSON at the end."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self._findings: list[Finding] = []

    def add(self, findings: Iterable[Finding]) -> None:
        added = [each for each in without_samples(list(findings)) if each.kind.id not in self.options.accepted]
        self._findings += added
        if not self.options.as_json:
            for finding in once_each(added):
                _print(finding)

    @property
    def refusal(self) -> str:
        """What to do about the harmful findings that are errors; empty if there is none."""
        if harmful := [each for each in self._findings if each.harm]:
            return f"remove the causes of the errors above, or add {_accepting(harmful)}"
        return ""

    @property
    def cannot_start(self) -> bool:
        return any(each.kind.level is Level.OBSTACLE for each in self._findings)

    def end_with_error(self, error: Exception, settings_file: str, template_file: str) -> None:
        """Print the JSON, if that is wanted. The error's own text is printed as for any command."""
        if self.options.as_json:
            self._findings += findings_of(error, settings_file, template_file)
            self._print_json(has_passed=False)

    def end(self, template_file: Path) -> int:
        """Print the last line, which scripts read, or the JSON. Return the exit code."""
        failing = [each for each in self._findings if self.options.level_of(each) is Level.ERROR]
        if self.options.as_json:
            self._print_json(has_passed=not failing)
        elif self.cannot_start or failing:
            click.echo(f"rosterd: {self._verdict(failing)}", err=True)
        else:
            click.echo(f"settings, template {template_file} and the configuration made from them are valid")
        if self.cannot_start and self.options.is_strict:
            return ProxyError.exit_code
        return 1 if failing else 0

    def _verdict(self, failing: Iterable[Finding]) -> str:
        if self.cannot_start:
            return "HAProxy will not start until you remove the causes that are named first above"
        if self.options.fails_on_warning:
            return f"the warnings fail this check: remove their causes, or add {_accepting(failing)}"
        return self.refusal

    def _print_json(self, *, has_passed: bool) -> None:
        rows = [
            {
                "id": each.kind.id,
                "level": self.options.level_of(each).value,
                "place": each.place,
                "fact": each.fact,
                "remedy": each.remedy,
            }
            for each in self._findings
        ]
        click.echo(json.dumps({"passed": has_passed, "findings": rows}, indent=2))


def _accepting(findings: Iterable[Finding]) -> str:
    return " ".join(dict.fromkeys(f"--accept {each.kind.id}" for each in findings))


def _print(finding: Finding) -> None:
    text = f"{finding.fact}: {finding.remedy} [{finding.kind.id}]"
    level = "error" if finding.harm else "warning"
    if finding.kind.level is Level.NOTE:
        click.echo(f"note: {text}")
    elif finding.fact.startswith(f"{finding.place} "):
        click.echo(f"rosterd: {level}: {text}", err=True)
    else:
        click.echo(f"rosterd: {level}: {finding.place}: {text}", err=True)
