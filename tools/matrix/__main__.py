"""Entry point of `make matrix`; `options` lists the variables.

Each row fetches its programs and runs its suites one after the other, with a line for each. The table is printed at the
end. Three rows run at the same time, which keeps two cores busy. The output of each suite is in
`.run/matrix-logs/ROW/SUITE.log`, and the end of a failed one is printed.

Exit codes: 0 if everything passed; 1 if a suite failed or a version is not available; 2 for wrong usage; 130 if it was
interrupted.
"""

import asyncio
import json
import os
import shutil
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rich.console import Console

from testbed.programs.fetch import TREE, fetch
from testbed.programs.packages import FetchFailedError
from testbed.programs.versions import HAPROXY, SERF
from testbed.versions import first_line
from tools.matrix.options import Options, WrongUsage, options_of
from tools.matrix.run import Programs, run_suite
from tools.matrix.suites import NEW_SERF, Row, Suite
from tools.matrix.table import Count, Result, as_json, problems_of, table_of

if TYPE_CHECKING:
    from collections.abc import Mapping

ROWS: Final = (*(Row(version) for version in HAPROXY.versions), NEW_SERF)
LOGS: Final = TREE / ".run" / "matrix-logs"
ROWS_AT_ONCE: Final = 3
"""The number of rows that run at the same time. The suites wait more than they compute."""
INTERRUPTED: Final = 130
_WIDTH: Final = 130
_LAST_LINES: Final = 60


def main(console: Console, environ: Mapping[str, str]) -> int:
    """Run the matrix, and return the exit code."""
    try:
        options = options_of(environ, ROWS)
    except WrongUsage as error:
        console.print(f"matrix: {error}", markup=False)
        return 2
    try:
        results = asyncio.run(run_rows(options, console))
    except asyncio.CancelledError, KeyboardInterrupt:
        return INTERRUPTED
    console.print(table_of(results))
    for problem in problems_of(results):
        console.print(f"matrix: {problem}", markup=False, soft_wrap=True)
    if options.report:
        options.report.write_text(json.dumps(as_json(results), indent=2) + "\n", encoding="utf-8")
    return 0 if as_json(results)["ok"] else 1


async def run_rows(options: Options, console: Console) -> list[Result]:
    """Run all rows, several at a time. SIGTERM stops them like an interrupt."""
    matrix = asyncio.current_task()
    if matrix is not None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, matrix.cancel)
    places, one_demo = asyncio.Semaphore(ROWS_AT_ONCE), asyncio.Lock()

    async def in_turn(row: Row) -> Result:
        async with places:
            return await run_row(row, console, one_demo)

    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(in_turn(row)) for row in options.rows]
    return [task.result() for task in running]


async def run_row(row: Row, console: Console, one_demo: asyncio.Lock) -> Result:
    """Fetch the programs of a row, and run its suites."""
    try:
        programs = await asyncio.to_thread(programs_of, row)
    except FetchFailedError as error:
        console.print(f"{row.name}: {error}", markup=False, soft_wrap=True)
        return Result(row, "", {suite.name: Count(problem=str(error)) for suite in row.suites})
    version = first_line(str(programs.haproxy), "-v").split()[2]
    folder = LOGS / row.name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)

    async def run_and_show(suite: Suite) -> Count:
        count = await run_suite(suite, programs, folder, one_demo)
        console.print(f"{row.name} ({version}): {suite.name}: {count}, {count.seconds:.0f} s", markup=False)
        if not count.ok:
            _show_end(folder / f"{suite.name}.log", console)
        return count

    counts = {suite.name: await run_and_show(suite) for suite in row.suites}
    return Result(row, version, counts)


def programs_of(row: Row) -> Programs:
    """Return the programs of a row. Missing ones are fetched.

    Raises:
        FetchFailedError: a program is not available. The text has its version.
    """
    haproxy = fetch(HAPROXY, row.haproxy)
    if row.serf:
        return Programs(haproxy, row.haproxy, fetch(SERF, row.serf))
    installed = shutil.which("serf")
    if installed is None:
        raise FetchFailedError("the program `serf` is not installed; run `make setup`")
    return Programs(haproxy, row.haproxy, Path(installed))


def _show_end(log: Path, console: Console) -> None:
    if log.exists():
        lines = log.read_text(encoding="utf-8", errors="replace").splitlines()
        console.print("\n".join(lines[-_LAST_LINES:]), markup=False, soft_wrap=True)


if __name__ == "__main__":
    sys.exit(main(Console(highlight=False, width=None if sys.stdout.isatty() else _WIDTH), os.environ))
