"""Makes the report of `make mutants`: a table of modules, the mutants that no test noticed, and the exit code."""

import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

EQUIVALENT: Final = Path(__file__).with_name("mutants.toml")

MIN_NOTICED: Final = 0.95
NOTICED: Final = frozenset({"killed", "timeout", "segfault"})
UNNOTICED: Final = frozenset({"survived", "no tests"})
"""Results in mutmut's terms. A mutant with another one was not tried."""

HEAD: Final = f"{'module':44} {'tried':>7} {'noticed':>7}"


@dataclass(frozen=True, slots=True)
class Mutant:
    """A small change of a module: `place` is its file and line, and `status` the result in mutmut's terms."""

    module: str
    place: str
    before: str
    after: str
    status: str

    @property
    def is_equivalent(self) -> bool:
        """True if the change is listed as one after which the program does the same."""
        return (self.module, self.before, self.after) in _EQUIVALENT


def equivalents() -> Sequence[dict[str, str]]:
    """Read the changes after which the program does the same: `module`, `before`, `after` and the `reason`."""
    entries: list[dict[str, str]] = tomllib.loads(EQUIVALENT.read_text(encoding="utf-8"))["equivalent"]
    return entries


_EQUIVALENT: Final = frozenset((entry["module"], entry["before"], entry["after"]) for entry in equivalents())


def noticed(mutants: Sequence[Mutant]) -> int:
    """Count the mutants that a test noticed."""
    return sum(mutant.status in NOTICED for mutant in mutants)


def report(mutants: Sequence[Mutant]) -> str:
    """Return the table of modules, and each mutant that was not noticed with its place and its change."""
    modules = sorted({mutant.module for mutant in mutants})
    rows = [HEAD, *(_row(name, [mutant for mutant in mutants if mutant.module == name]) for name in modules)]
    rows.append(_row("all", mutants))
    for mutant in mutants:
        if mutant.status not in NOTICED:
            rows += ["", f"{mutant.place}: {mutant.status}", f"  - {mutant.before}", f"  + {mutant.after}"]
    return "\n".join(rows)


def _row(name: str, mutants: Sequence[Mutant]) -> str:
    share = f"{noticed(mutants) / len(mutants):7.1%}" if mutants else ""
    return f"{name:44} {len(mutants):7} {noticed(mutants):7} {share}".rstrip()


def exit_code(mutants: Sequence[Mutant]) -> int:
    """Return 0 if enough mutants were noticed, 1 if not, and 2 without a valid result: none or not all were tried."""
    if not mutants or any(mutant.status not in NOTICED | UNNOTICED for mutant in mutants):
        return 2
    return int(noticed(mutants) < MIN_NOTICED * len(mutants))
