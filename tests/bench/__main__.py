"""Entry point of `make bench`; `options` lists the variables.

Exit codes: 0 if everything possible was measured, 1 if a run failed (its row has the reason), 2 for wrong usage, 130 if
it was interrupted.
"""

from __future__ import annotations

import os
import platform
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from rich.console import Console

from tests.bench.contenders import CONTENDERS
from tests.bench.figures import NOT_MEASURED, Figures
from tests.bench.machine import ABOUT, SPEED, hardware, speed
from tests.bench.options import Options, WrongUsage, options_of
from tests.bench.report import Report, as_json, print_report
from tests.bench.scenarios import SCENARIOS
from tests.bench.scenarios.scenario import Bench
from tests.support.haproxy_process import BINARY
from tests.support.versions import first_line, serf_in_path

if TYPE_CHECKING:
    from types import FrameType

    from tests.bench.contenders.contender import Contender
    from tests.bench.scenarios.scenario import Scenario

BROKE = "broke: "
_WIDTH = 130
"""Width of lines in a file."""


def main(console: Console) -> int:
    """Run the chosen scenarios, and return the exit code."""
    try:
        options = options_of(
            os.environ,
            [word for scenario in SCENARIOS for word in scenario.words],
            [contender.name for contender in CONTENDERS],
        )
    except WrongUsage as error:
        console.print(f"bench: {error}", highlight=False)
        return 2
    report: Report = {ABOUT: about(options)}
    # The path is short, because the directory has sockets, whose paths are limited to 107 bytes.
    directory = Path(tempfile.mkdtemp(prefix="bench-", dir="/tmp"))
    try:
        run_all(
            options,
            Bench(directory, options.quick, lambda text: console.print(f"    {text}", highlight=False), options.rate),
            report,
            console,
        )
    except KeyboardInterrupt:
        console.print("bench: interrupted; what was measured until then:")
        write_report(options, report, console)
        return 130
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    write_report(options, report, console)
    return int(any(is_broken(figures) for contenders in report.values() for figures in contenders.values()))


def run_all(options: Options, bench: Bench, report: Report, console: Console) -> None:
    """Run each chosen scenario with each chosen contender, and fill the report."""
    for scenario in SCENARIOS:
        words = options.scenarios.intersection(scenario.words)
        before = speed("before") if words else {}
        for contender in CONTENDERS if words else ():
            if contender.name in options.contenders and (not contender.only_in or words & contender.only_in):
                console.print(f"{time.strftime('%X')} [bold]{', '.join(scenario.words)}[/bold]: {contender.name}")
                for name, figures in measured(bench, scenario, contender).items():
                    if name.partition("_")[0] in words:
                        report.setdefault(name, {})[contender.name] = figures
        if words:
            report[ABOUT] |= dict.fromkeys((f"{SPEED}{word}" for word in sorted(words)), before | speed("after"))


def measured(bench: Bench, scenario: Scenario, contender: type[Contender]) -> dict[str, Figures]:
    """Run a scenario with a contender. If it is not possible or fails, the result has the reason."""
    reason = scenario.without.get(contender.name) or contender.missing()
    if not reason:
        try:
            return scenario.run(bench, contender)
        except Exception as error:  # noqa: BLE001  one failed contender must not prevent the results of the others
            reason = f"{BROKE}{type(error).__name__}: {error}"
    bench.log(reason)
    return {name: {NOT_MEASURED: reason} for name in scenario.results}


def is_broken(figures: Figures) -> bool:
    """Return True if a run failed, as opposed to one that was not possible."""
    return str(figures.get(NOT_MEASURED, "")).startswith(BROKE)


def about(options: Options) -> dict[str, Figures]:
    """Return the versions, the machine, and whether this is a smoke run."""
    return {
        "run": {"quick": options.quick, "commit": first_line("git", "describe", "--always", "--dirty")},
        "machine": hardware(),
        "python": {"version": platform.python_version()},
        "haproxy": {"version": first_line(BINARY, "-v")},
        "serf": {"version": serf_in_path()},
    }


def write_report(options: Options, report: Report, console: Console) -> None:
    """Print the figures, and write them to the report file."""
    print_report(console, report)
    if options.report is not None:
        options.report.write_text(as_json(report), encoding="utf-8")


def _interrupt(_number: int, _frame: FrameType | None) -> NoReturn:
    """Handle a signal like Ctrl-C, so that all started processes are stopped."""
    raise KeyboardInterrupt


if __name__ == "__main__":
    # The handlers are set explicitly, because a script may have started the benchmark with SIGINT ignored.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _interrupt)
    sys.exit(main(Console(width=None if sys.stdout.isatty() else _WIDTH)))
