"""Entry point of `make bench`; `options` lists the variables.

Exit codes: 0 if everything possible was measured, 1 if a run failed or reached its time limit (its row has the
reason), 2 for wrong usage, 130 if it was interrupted. A missed goal or a worse ratio is no failure.
"""

import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from itertools import chain, groupby
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from rich.console import Console

from testbed.haproxy_process import BINARY
from testbed.versions import first_line, serf_in_path
from tools.bench.figures import NOT_MEASURED, Figures
from tools.bench.goals import print_goals
from tools.bench.machine import ABOUT, SPEED, hardware, slowdown, speed
from tools.bench.options import Options, WrongUsage, options_of
from tools.bench.page import published
from tools.bench.programs import Missing
from tools.bench.regressions import print_regressions
from tools.bench.report import Report, as_json, print_report
from tools.bench.scenarios import ON_REQUEST, SCENARIOS
from tools.bench.scenarios.scenario import Bench
from tools.bench.time_limit import OutOfTime, time_limit

if TYPE_CHECKING:
    from types import FrameType

    from tools.bench.scenarios.scenario import Scenario

BROKE = "broke: "
_WIDTH = 130
"""Width of lines in a file."""


def main(console: Console) -> int:
    """Run the chosen scenarios, and return the exit code."""
    try:
        options = options_of(
            os.environ,
            dict.fromkeys(word for scenario in SCENARIOS for word in scenario.words),
            dict.fromkeys(name for scenario in SCENARIOS for name in scenario.runs),
            ON_REQUEST,
            [scenario.words[0] for scenario in SCENARIOS if scenario.takes_releases],
        )
        require_commits(options)
    except WrongUsage as error:
        console.print(f"bench: {error}", highlight=False)
        return 2
    earlier = published()  # this run may overwrite it
    report: Report = {ABOUT: about(options)}
    # The path is short, because the directory has sockets, whose paths are limited to 107 bytes.
    directory = Path(tempfile.mkdtemp(prefix="bench-", dir="/tmp"))

    def log(text: str) -> None:
        console.print(f"    {text}", highlight=False, markup=False)

    begin = time.monotonic()
    try:
        run_all(options, Bench(directory, options.quick, log, options.rate, options.releases), report, console)
    except KeyboardInterrupt:
        console.print("bench: interrupted; what was measured until then:")
        return 130
    finally:
        shutil.rmtree(directory, ignore_errors=True)
        report[ABOUT]["run"]["took_s"] = round(time.monotonic() - begin)
        save(options, report)
        print_report(console, report)
        print_goals(console, report)
        if not options.quick:
            print_regressions(console, report, earlier)
    return int(any(is_broken(figures) for contenders in report.values() for figures in contenders.values()))


def require_commits(options: Options) -> None:
    """Raise WrongUsage if the clone lacks a release, so that a long run does not fail in its middle."""
    for commit in chain.from_iterable(options.releases.values()):
        command = ["git", "cat-file", "-e", f"{commit}^{{commit}}"]
        if subprocess.run(command, capture_output=True, check=False).returncode:
            raise WrongUsage(f"BENCH_RELEASE={commit}: no such commit here; tests/compat/releases.py has the releases")


def run_all(options: Options, bench: Bench, report: Report, console: Console) -> None:
    """Run each chosen scenario with each chosen contender. The report's file is written after each run."""
    for all_words, scenarios in groupby(SCENARIOS, attrgetter("words")):
        words = options.scenarios.intersection(all_words)
        if not words:
            continue
        begin, before = time.monotonic(), speed("before")
        limit_factor = slowdown(float(before["python_before_s"]))
        for scenario in scenarios:
            for contender in filter(options.contenders.__contains__, scenario.runs):
                console.print(f"{time.strftime('%X')} [bold]{', '.join(scenario.results)}[/bold]: {contender}")
                for key, figures in measured(bench, scenario, contender, limit_factor).items():
                    name, _, version = key.partition("/")
                    if name.partition("_")[0] in words:
                        report.setdefault(name, {})[version or contender] = figures
                save(options, report)
        conditions = before | speed("after") | {"took_s": round(time.monotonic() - begin)}
        report[ABOUT] |= dict.fromkeys((f"{SPEED}{word}" for word in sorted(words)), conditions)


def measured(bench: Bench, scenario: Scenario, contender: str, limit_factor: float = 1.0) -> dict[str, Figures]:
    """Run a scenario with a contender. If it is not possible, fails or takes too long, the result has the reason."""
    reason = scenario.without.get(contender)
    if not reason:
        versions = 1 + len(bench.releases.get(scenario.words[0], ()))
        try:
            with time_limit(versions * scenario.limit_s * limit_factor):
                return scenario.runs[contender](bench)
        except OutOfTime as error:
            bench.log(traceback.format_exc())
            reason = f"{BROKE}{error}"
        except Missing as error:
            reason = str(error)
        except Exception as error:  # noqa: BLE001  one failed contender must not prevent the results of the others
            bench.log(traceback.format_exc())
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


def save(options: Options, report: Report) -> None:
    """Write the figures to the report's file, if there is one."""
    if options.report is not None:
        options.report.write_text(as_json(report), encoding="utf-8")


def _interrupt(_number: int, _frame: FrameType | None) -> NoReturn:
    """Handle a signal like Ctrl-C, so that all started processes are stopped."""
    raise KeyboardInterrupt


if __name__ == "__main__":
    if sys.argv[1:]:
        Console(stderr=True).print("bench: takes no arguments; tools/bench/options.py lists its variables")
        sys.exit(2)
    # The handlers are set explicitly, because a script may have started the benchmark with SIGINT ignored.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _interrupt)
    sys.exit(main(Console(width=None if sys.stdout.isatty() else _WIDTH)))
