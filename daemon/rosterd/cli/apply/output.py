"""What `rosterd apply` prints."""

import json
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import click

from rosterd.cli.apply.diff import diff_of
from rosterd.cli.apply.edit import Change
from rosterd.errors import EditRefused

MAX_CAUSES: Final = 20


@dataclass(slots=True)
class Outcome:
    """What a run has found out so far. `kept_in` has the deleted files."""

    folder: Path
    is_dry_run: bool
    changes: Sequence[Change] = ()
    matches: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    servers: Mapping[str, Sequence[str]] | None = None
    kept_in: Path | None = None
    error: str | None = None

    def show(self, *, with_diff: bool, as_json: bool) -> None:
        diff = [line for change in self.changes for line in diff_of(change, self.folder)] if with_diff else []
        done = () if self.error else self.changes
        names = sorted(str(change.name) for change in done)
        deleted = sorted(str(change.name) for change in done if change.new is None)
        if as_json:
            files = {"changed": bool(names), "changes": names, "deleted": deleted}
            files |= {"kept_in": self.kept_in and str(self.kept_in), "diff": diff}
            rest = {"servers": self.servers, "matches": self.matches, "error": self.error}
            click.echo(json.dumps(files | rest, indent=2))
        elif lines := diff if self.error else [*diff, *self._summary(sorted({*names} - {*deleted}), deleted)]:
            click.echo("\n".join(lines).encode(errors="surrogateescape"))

    def _summary(self, written: Sequence[str], deleted: Sequence[str]) -> list[str]:
        lines = [f"would {verb}: {each}" for verb, servers in (self.servers or {}).items() for each in servers]
        if written:
            lines.append(f"{'valid, and not installed' if self.is_dry_run else 'installed'}: {', '.join(written)}")
        if deleted and self.is_dry_run:
            lines.append(f"valid, and not deleted: {', '.join(deleted)}")
        elif deleted:
            lines.append(f"deleted, and kept in {self.kept_in}: {', '.join(deleted)}")
        return lines if self.changes else [f"{self.folder} has these files already"]


def refuse(causes: Mapping[str, str], allowed: Collection[str]) -> None:
    """Raise `EditRefused` for the causes whose names the operator has not given to `--allow-down`."""
    if left := {name: cause for name, cause in causes.items() if name not in allowed}:
        shown = list(left)[:MAX_CAUSES]
        more = [f"and {len(left) - len(shown)} more"] if len(left) > len(shown) else []
        options = " ".join(f"--allow-down {shlex.quote(name)}" for name in shown)
        remedy = f"correct the edit, or add {options} if you mean it"
        raise EditRefused("\n".join([*(left[name] for name in shown), *more, remedy]))


def in_words(error: BaseException) -> str:
    match error:
        case KeyboardInterrupt():
            return "interrupted"
        case OSError(filename=str(file)):
            return f"{file}: {error.strerror}"
        case BlockingIOError():
            return "another `rosterd apply` is running: wait for its end"
    return str(error)


def warn(text: str) -> None:
    click.echo(f"rosterd: warning: {text}", err=True)
