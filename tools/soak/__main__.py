"""Entry point of `make soak`; `options` lists the variables.

Exit codes: 0 if everything recovered, no request failed without an excuse and no process remained; 1 otherwise; 2 for
wrong usage or if the soak cannot run on this machine; 130 if it was interrupted.
"""

import asyncio
import importlib
import importlib.util
import os
import platform
import random
import shutil
import signal
import sys
import tempfile
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from compose.commands import ClusterError
from demo.local.network import NoNetworkError
from demo.waiting import WaitedInVainError
from testbed.versions import first_line, serf_in_path
from tools.soak.faults import FAULTS
from tools.soak.load import RATE
from tools.soak.options import Options, WrongUsage, options_of
from tools.soak.place import WEB_NODES, Place, can_mount
from tools.soak.report import as_json, print_report, report_of
from tools.soak.runner import Runner, RunRecord, bugs_in
from tools.soak.schedule import turns

if TYPE_CHECKING:
    from collections.abc import Coroutine, Sequence

    from tools.soak.faults.fault import Fault
    from tools.soak.report import Report

_WIDTH = 130
"""Width of lines in a file."""
_SEEDS = 1_000_000
_SLACK_S = 1800.0
"""Additional running time of the load generator, because the last turn is always finished."""
_MOST_BUGS = 20
INTERRUPTED = 130


def main(console: Console) -> int:
    """Run the soak, and return the exit code."""
    try:
        fresh = random.SystemRandom().randrange(_SEEDS)
        options = options_of(os.environ, [kind.name for kind in FAULTS], fresh)
    except WrongUsage as error:
        console.print(f"soak: {error}", highlight=False, markup=False)
        return 2
    kinds = possible(options, console)
    # The path is short, because the directory has sockets, whose paths are limited to 107 bytes.
    directory = Path(tempfile.mkdtemp(prefix="soak-", dir="/tmp"))
    what = f"{options.minutes:g} minutes, SOAK_SEED={options.seed}, {len(kinds)} faults, in {directory}"
    console.print(f"soak: {what}", highlight=False)
    record = RunRecord()
    try:
        interrupted = asyncio.run(_until_signal(play(options, kinds, directory / "c", record, console)))
    except (ClusterError, NoNetworkError, WaitedInVainError) as error:
        console.print(f"soak: cannot run: {error}", highlight=False, markup=False)
        return 2
    record.problems += problems_in(logs_in(directory))
    report = report_of(about(options), kinds, record)
    write_report(options, report, console)
    if report["ok"]:
        shutil.rmtree(directory, ignore_errors=True)
    else:
        console.print(f"soak: the logs are kept in {directory}", highlight=False)
    if interrupted:
        console.print("soak: interrupted; this is what happened until then")
        return INTERRUPTED
    draw(options, report, console)
    return 0 if report["ok"] else 1


def possible(options: Options, console: Console) -> list[type[Fault]]:
    """Return the chosen faults that are possible on this machine."""
    chosen = [kind for kind in FAULTS if kind.name in options.faults]
    left_out = [kind for kind in chosen if kind.needs_disk and not can_mount()]
    for kind in left_out:
        console.print(
            f"soak: without {kind.name}: it needs a separate disk, which only root may mount", highlight=False
        )
    return [kind for kind in chosen if kind not in left_out]


async def play(
    options: Options, kinds: Sequence[type[Fault]], directory: Path, record: RunRecord, console: Console
) -> None:
    """Run turns until the requested time or number is reached, and stop the cluster in order."""
    seconds = options.minutes * 60
    async with Place.open(directory, seconds + _SLACK_S) as place:
        record.ledger, record.left_over = place.ledger, place.left_over

        def log(text: str) -> None:
            at = int(place.now() - place.ledger.begin)
            console.print(f"{at // 60:3}:{at % 60:02}  {text}", highlight=False, markup=False)

        runner = Runner(place, kinds, log, record)
        schedule = islice(turns(options.seed, kinds, WEB_NODES), options.max_turns)
        await runner.run(schedule, seconds)


async def _until_signal(playing: Coroutine[None, None, None]) -> bool:
    """Run a task that a signal cancels.

    Return True if it was cancelled. The task stops everything that it has started.
    """
    task = asyncio.create_task(playing)
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(number, task.cancel)
    try:
        await task
    except asyncio.CancelledError:
        return True
    return False


def problems_in(logs: Sequence[Path]) -> list[str]:
    """Return the bugs of rosterd in its logs. A missing log is a problem too."""
    if not logs:
        return ["there is no log of rosterd to look for bugs in"]
    return [f"a bug of rosterd: {line}" for log in logs for line in bugs_in(log)[:_MOST_BUGS]]


def logs_in(directory: Path) -> list[Path]:
    """Return the logs of rosterd, the older one first."""
    return sorted(directory.glob("c/balancer/logs/rosterd.log*"), reverse=True)


def about(options: Options) -> dict[str, object]:
    """Return the options and the versions of this run."""
    return {
        "minutes": options.minutes,
        "max_turns": options.max_turns,
        "seed": options.seed,
        "web_nodes": WEB_NODES,
        "requests_per_s": RATE,
        "cores": os.cpu_count() or 0,
        "python": platform.python_version(),
        "haproxy": first_line("haproxy", "-v"),
        "serf": serf_in_path(),
    }


def write_report(options: Options, report: Report, console: Console) -> None:
    """Print the figures, and write them to the report file."""
    print_report(console, report)
    if options.report is not None:
        options.report.write_text(as_json(report), encoding="utf-8")


def draw(options: Options, report: Report, console: Console) -> None:
    """Draw the plot if matplotlib is installed. The tests run without it."""
    if options.plots is None:
        return
    if importlib.util.find_spec("matplotlib") is None:
        console.print("soak: no plot: matplotlib is not installed")
        return
    drawn = importlib.import_module("tools.soak.plots").draw(report, options.plots)
    console.print(f"soak: drew {drawn}", highlight=False)


if __name__ == "__main__":
    sys.exit(main(Console(width=None if sys.stdout.isatty() else _WIDTH)))
