"""Reads the demo's options from the environment."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping


class OptionsRefusedError(Exception):
    """A variable has a value that the demo cannot use."""


@dataclass(frozen=True, slots=True)
class Options:
    """The variables DEMO (a mode by name), DEMO_STAY (leave the cluster up), DEMO_REPORT (a file for the report)."""

    mode: str | None = None
    stay: bool = False
    report: Path | None = None

    @classmethod
    def read(cls, environ: Mapping[str, str]) -> Options:
        """Read the variables. An empty one counts as missing, and `DEMO_STAY=0` means no.

        Raises:
            OptionsRefusedError: the report's file cannot be written. This is checked before the demo runs.
        """
        report = environ.get("DEMO_REPORT")
        if report and not Path(report).absolute().parent.is_dir():
            raise OptionsRefusedError(f"DEMO_REPORT={report}: there is no directory {Path(report).absolute().parent}")
        return cls(
            mode=environ.get("DEMO", "").strip() or None,
            stay=environ.get("DEMO_STAY", "") not in {"", "0"},
            report=Path(report) if report else None,
        )
