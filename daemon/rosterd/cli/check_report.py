"""Prints the findings of `rosterd check` as text or JSON, and gives the verdict."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path
from typing import Final

import click

from rosterd.config.review.failures import findings_of
from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind, Level
from rosterd.errors import ProxyError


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

    def check_accepted(self) -> None:
        """Raise a usage error for an id that is unknown, or that of an error."""
        levels = {kind.id: kind.level for kind in Kind}
        for given in self.accepted:
            if given not in levels:
                close = get_close_matches(given, levels, n=1)
                remedy = f"did you mean {close[0]}?" if close else "each warning ends with its id"
                raise click.UsageError(f"--accept: no finding has the id {given!r}: {remedy}")
            if levels[given] is Level.ERROR:
                raise click.UsageError(f"--accept: {given} is an error: only warnings and notes can be accepted")

    def level_of(self, kind: Kind) -> Level:
        """Return `ERROR` for a kind that fails the check with these options, and else `WARNING` or `NOTE`."""
        if kind.level in (Level.ERROR, Level.NOTE):
            return kind.level
        fails = self.fails_on_warning or (self.is_strict and kind.level is Level.OBSTACLE)
        return Level.ERROR if fails else Level.WARNING


USUAL: Final = Options()


class Report:
    """The findings of one check. Text is printed at once, and JSON at the end."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self._findings: list[Finding] = []

    def add(self, findings: Iterable[Finding]) -> None:
        for finding in findings:
            if finding.kind.id in self.options.accepted:
                continue
            self._findings.append(finding)
            if not self.options.as_json:
                _print(finding)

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
        kinds = dict.fromkeys(finding.kind for finding in self._findings)
        failing = [kind.id for kind in kinds if self.options.level_of(kind) is Level.ERROR]
        if self.options.as_json:
            self._print_json(has_passed=not failing)
        elif self.cannot_start:
            verdict = "HAProxy will not start until you remove the causes that are named first above"
            click.echo(f"rosterd: {verdict}", err=True)
        elif failing:
            options = " ".join(f"--accept {each}" for each in failing)
            click.echo(f"rosterd: the warnings fail this check: remove their causes, or add {options}", err=True)
        else:
            click.echo(f"settings, template {template_file} and the configuration made from them are valid")
        if self.cannot_start and self.options.is_strict:
            return ProxyError.exit_code
        return 1 if failing else 0

    def _print_json(self, *, has_passed: bool) -> None:
        rows = [
            {
                "id": each.kind.id,
                "level": self.options.level_of(each.kind).value,
                "place": each.place,
                "fact": each.fact,
                "remedy": each.remedy,
            }
            for each in self._findings
        ]
        click.echo(json.dumps({"passed": has_passed, "findings": rows}, indent=2))


def _print(finding: Finding) -> None:
    text = f"{finding.fact}: {finding.remedy} [{finding.kind.id}]"
    if finding.kind.level is Level.NOTE:
        click.echo(f"note: {text}")
    elif finding.fact.startswith(f"{finding.place} "):
        click.echo(f"rosterd: warning: {text}", err=True)
    else:
        click.echo(f"rosterd: warning: {finding.place}: {text}", err=True)
