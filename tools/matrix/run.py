"""Runs one suite with one version, and counts the tests.

The version is selected by PATH alone, as a user would do it: the tests' HAProxy, the daemon's `haproxy -c` and the
demo's nodes all find the same program. This is checked: each HAProxy and each agent that a test starts must be the
expected one (testbed/versions.py), and so must those in the demo's report.
"""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from xml.etree import ElementTree as ET

from testbed.programs.fetch import TREE
from testbed.programs.versions import haproxy_branch
from tools.matrix.table import Count

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tools.matrix.suites import Suite

SUITE_S: Final = 1200.0
_TIMED_OUT: Final = Count(problem=f"no end after {SUITE_S:g} s")
_END_S: Final = 60.0
_LOOK_AGAIN_S: Final = 0.1
_PYTEST: Final = (sys.executable, "-m", "pytest", "-n", "2", "--dist", "loadfile", "-p", "no:cacheprovider")
_DEMO: Final = (sys.executable, "-m", "compose", "demo", "--cluster", "matrix")


@dataclass(frozen=True, slots=True)
class Programs:
    """The paths of the programs in a row. `version` is the branch of HAProxy."""

    haproxy: Path
    version: str
    serf: Path

    def environ(self, environ: Mapping[str, str]) -> dict[str, str]:
        """Return an environment that selects and expects these programs."""
        folders = [str(self.haproxy.parent), str(self.serf.parent), environ.get("PATH", os.defpath)]
        kept = {key: value for key, value in environ.items() if key not in ("HAPROXY", "DEMO", "DEMO_STAY")}
        return kept | {
            "PATH": os.pathsep.join(folders),
            "EXPECT_HAPROXY": self.version,
            "EXPECT_SERF": str(self.serf.resolve()),
        }


async def run_suite(suite: Suite, programs: Programs, folder: Path, one_demo: asyncio.Lock) -> Count:
    """Run a suite, and return its result. The report and the output are written into `folder`.

    Only one demo runs at a time, because each uses the first free network and measures times.
    """
    async with contextlib.AsyncExitStack() as stack:
        if not suite.paths:
            await stack.enter_async_context(one_demo)
        began = time.monotonic()
        count = await (_run_pytest if suite.paths else _run_demo)(suite, programs, folder)
        return replace(count, seconds=round(time.monotonic() - began, 1))


async def _run_pytest(suite: Suite, programs: Programs, folder: Path) -> Count:
    report = folder / f"{suite.name}.xml"
    command = [*_PYTEST, f"--junitxml={report}", *suite.paths]
    code = await _run(command, programs.environ(os.environ), folder / f"{suite.name}.log")
    if code is None:
        return _TIMED_OUT
    if not report.exists():
        return Count(problem="pytest ended without a report")
    count = count_of_junit(report.read_text(encoding="utf-8"))
    # The report has only first results. pytest succeeds despite a failure if the repeats of CI have passed.
    return count.excused() if code == 0 else count


async def _run_demo(suite: Suite, programs: Programs, folder: Path) -> Count:
    report = folder / f"{suite.name}.json"
    environ = programs.environ(os.environ) | {"DEMO": "local", "DEMO_REPORT": str(report)}
    if await _run(_DEMO, environ, folder / f"{suite.name}.log") is None:
        return _TIMED_OUT
    if not report.exists():
        return Count(problem="the demo ended without a report")
    return count_of_demo(json.loads(report.read_text(encoding="utf-8")), programs)


async def _run(command: Sequence[str], environ: Mapping[str, str], log: Path) -> int | None:
    """Run a program with its output in a file. Return its exit code, or None if it has timed out."""
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            *command,
            cwd=TREE,
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    try:
        async with asyncio.timeout(SUITE_S):
            return await process.wait()
    except TimeoutError:
        return None
    finally:
        await _end(process)


async def _end(process: asyncio.subprocess.Process) -> None:
    """Stop a program that still runs, and all processes that it has left in its session.

    They get SIGINT first, so that the workers of pytest tear down their fixtures and the demo stops its nodes. SIGTERM
    would end pytest at once, and the processes started by its tests would remain.
    """
    with contextlib.suppress(ProcessLookupError):
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGINT)
            give_up_at = time.monotonic() + _END_S
            # The loop waits for the whole group, because pytest itself ends before its workers have torn down their
            # fixtures.
            while time.monotonic() < give_up_at:
                os.killpg(process.pid, 0)
                await asyncio.sleep(_LOOK_AGAIN_S)
        os.killpg(process.pid, signal.SIGKILL)
    await process.wait()


def count_of_junit(text: str) -> Count:
    """Return the counts in pytest's report. A test whose fixture failed after it passed has failed."""
    suites = [*ET.fromstring(text).iter("testsuite")]  # noqa: S314  pytest has just written it
    total, failures, errors, skipped = (
        sum(int(suite.get(key, "0")) for suite in suites) for key in ("tests", "failures", "errors", "skipped")
    )
    failed = failures + errors
    return Count(passed=max(total - failed - skipped, 0), failed=failed, skipped=skipped)


def count_of_demo(report: Mapping[str, Any], programs: Programs) -> Count:
    """Return the counts in the demo's report, one for each step. Wrong programs and a failed demo are problems."""
    steps = report["steps"]
    passed = sum(step["ok"] for step in steps)
    return Count(passed=passed, failed=len(steps) - passed, problem=_problem_of_demo(report, programs))


def _problem_of_demo(report: Mapping[str, Any], programs: Programs) -> str:
    if haproxy_branch(report["haproxy"]) != programs.version:
        return f"the demo ran HAProxy {report['haproxy'] or 'of an unknown version'}"
    for path in (programs.haproxy, programs.serf):
        if str(path.resolve()) not in report["executables"]:
            return f"the demo did not run {path}"
    others = [one for one in report["executables"] if Path(one).name in ("haproxy", "serf")]
    if len(others) != 2:
        return f"the demo ran other programs too: {', '.join(others)}"
    return "" if report["ok"] else "the demo did not hold"
