"""Options of `make soak`, from the environment. Pure: the environment and a random seed are arguments.

| variable | meaning |
|---|---|
| `MINUTES` | duration in minutes, also with a fraction; default 10 |
| `TURNS` | end after this number of turns, even if time is left; default no limit |
| `SOAK_SEED` | the seed of the schedule, also as `FAULT_SEED`; by default a new one for each run |
| `FAULTS` | names separated by commas, such as `daemon-killed,disk-full`; default all |
| `SOAK_REPORT` | a file for the figures as JSON |
| `SOAK_PLOTS` | the directory for the plot; empty for none. Default `.run/soak`, or none with `FAULTS` |
"""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

PLOTS = Path(__file__).resolve().parents[2] / ".run" / "soak"
PICTURE = "soak.png"
LONGEST_MIN = 24 * 60.0
_USUAL_MIN = "10"


class WrongUsage(Exception):
    """A variable has an invalid value."""


@dataclass(frozen=True, slots=True)
class Options:
    """Duration, seed, faults, and the files for the results."""

    minutes: float
    max_turns: int | None
    seed: int
    faults: frozenset[str]
    report: Path | None
    plots: Path | None


def options_of(environ: Mapping[str, str], faults: Collection[str], fresh_seed: int) -> Options:
    """Read the options. `faults` are the known names, and `fresh_seed` is the default seed.

    Raises:
        WrongUsage: a value is invalid. The text has the variable and the valid values.
    """
    chosen = frozenset(word.strip() for word in environ.get("FAULTS", "").split(",")) - {""}
    if unknown := sorted(chosen - set(faults)):
        raise WrongUsage(f"FAULTS={','.join(unknown)}: may be any of {', '.join(faults)}")
    report, plots = environ.get("SOAK_REPORT", ""), environ.get("SOAK_PLOTS", "" if chosen else str(PLOTS))
    return Options(
        minutes=_minutes(environ.get("MINUTES") or _USUAL_MIN),
        max_turns=_max_turns(environ.get("TURNS", "")),
        seed=_seed(environ, fresh_seed),
        faults=chosen or frozenset(faults),
        report=Path(report) if report else None,
        plots=Path(plots) if plots else None,
    )


def _minutes(text: str) -> float:
    try:
        minutes = float(text)
    except ValueError:
        minutes = 0.0
    if not 0 < minutes <= LONGEST_MIN:
        raise WrongUsage(f"MINUTES={text}: may be a number over 0, up to {LONGEST_MIN:g}")
    return minutes


def _max_turns(text: str) -> int | None:
    if not text:
        return None
    if not (text.isascii() and text.isdecimal()) or int(text) == 0:
        raise WrongUsage(f"TURNS={text}: may be a whole number from 1")
    return int(text)


def _seed(environ: Mapping[str, str], fresh_seed: int) -> int:
    for variable in ("SOAK_SEED", "FAULT_SEED"):
        text = environ.get(variable, "")
        if text.isascii() and text.isdecimal():
            return int(text)
        if text:
            raise WrongUsage(f"{variable}={text}: may be a whole number from 0")
    return fresh_seed
