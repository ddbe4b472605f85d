"""Options of `make bench`, from the environment. Pure: the environment is an argument.

| variable | meaning |
|---|---|
| `SCENARIO` | words separated by commas, such as `join,crash`; by default all but those that run on request |
| `CONTENDER` | names separated by commas; by default all but those that run on request |
| `BENCH_REPORT` | a file for the figures as JSON |
| `BENCH_QUICK` | `1` for a smoke run: a few seconds each, figures that prove nothing |
| `BENCH_RATE` | requests a second of `live`, instead of its default |
| `BENCH_RELEASE` | commits to measure beside the tree, separated by commas; `deploy:COMMIT` is for one scenario |
"""

from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from tools.bench.report import OURS

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

_EARLIER_NAMES = {"cost": "scale"}


class WrongUsage(Exception):
    """A variable has an invalid value."""


@dataclass(frozen=True, slots=True)
class Options:
    """The scenarios and contenders to run, and the file for the results."""

    scenarios: frozenset[str]
    contenders: frozenset[str]
    report: Path | None
    quick: bool
    rate: int | None = None
    releases: Mapping[str, Sequence[str]] = field(default_factory=dict)


def options_of(
    environ: Mapping[str, str],
    scenarios: Collection[str],
    contenders: Collection[str],
    on_request: Collection[str] = (),
    with_releases: Collection[str] = (),
) -> Options:
    """Read the options. `scenarios` and `contenders` are the valid names; those `on_request` are no default.

    `with_releases` are the scenarios that can measure an earlier release.

    Raises:
        WrongUsage: a value is invalid. The text has the variable and the valid values.
    """
    quick = environ.get("BENCH_QUICK", "")
    if quick not in {"", "0", "1"}:
        raise WrongUsage(f"BENCH_QUICK={quick}: may be 1")
    rate = environ.get("BENCH_RATE", "")
    if rate and not (rate.isdecimal() and int(rate)):
        raise WrongUsage(f"BENCH_RATE={rate}: may be a number of requests a second, from 1")
    report = environ.get("BENCH_REPORT", "")
    chosen_scenarios = _chosen(environ, "SCENARIO", scenarios, on_request)
    chosen_contenders = _chosen(environ, "CONTENDER", contenders, on_request)
    of_rosterd = chosen_scenarios if OURS in chosen_contenders else frozenset()
    return Options(
        scenarios=chosen_scenarios,
        contenders=chosen_contenders,
        report=Path(report) if report else None,
        quick=quick == "1",
        rate=int(rate) if rate else None,
        releases=_releases(environ.get("BENCH_RELEASE", ""), with_releases, of_rosterd),
    )


def _releases(given: str, possible: Collection[str], chosen: Collection[str]) -> dict[str, list[str]]:
    """Return the commits for each scenario. Raises WrongUsage for a commit that nothing would measure."""
    releases: dict[str, list[str]] = {}
    for entry in given.replace(",", " ").split():
        named, _, commit = entry.rpartition(":")
        words = [word for word in possible if word in chosen and named in ("", word)]
        if not words:
            raise WrongUsage(f"BENCH_RELEASE={entry}: needs a run of {OURS} in the scenario {' or '.join(possible)}")
        for word in words:
            releases.setdefault(word, []).append(commit)
    return releases


def _chosen(
    environ: Mapping[str, str], variable: str, choice: Collection[str], on_request: Collection[str]
) -> frozenset[str]:
    given = frozenset(word.strip() for word in environ.get(variable, "").split(",")) - {""}
    given = frozenset(_EARLIER_NAMES.get(word, word) for word in given)
    unknown = sorted(given - set(choice))
    if unknown:
        raise WrongUsage(f"{variable}={','.join(unknown)}: may be any of {', '.join(choice)}")
    return given or frozenset(choice).difference(on_request)
