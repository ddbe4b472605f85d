"""Rules for the whole test session.

In CI (`CI=true`) a skipped test is a failure: a missing program is an error of the set-up there, and a green run must
mean that all tests ran. A test that is expected to fail (`xfail`) is not a skipped one.
"""

import gc
import os
from collections.abc import Generator
from pathlib import Path

import pytest

from tests import repeats, surroundings
from tests.distribution import FilesAndLongTests, long_ones_first
from tests.forks import Forks
from tests.shared_fixtures import SharedFixtures
from tests.times import Stopwatch

# A failed assertion in a shared file shows its values, like one in a test.
pytest.register_assert_rewrite("testbed")
pytest.register_assert_rewrite(*(f"tests.{file.parent.name}" for file in Path(__file__).parent.glob("*/__init__.py")))

# A plugin of hypothesis would load trio in each worker, which no test uses.
os.environ["HYPOTHESIS_NO_PLUGINS"] = "1"

IN_CI = os.environ.get("CI") == "true"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--forks", type=int, default=0, help="run the tests in so many forks, unless -n or --pdb is given")
    parser.addoption("--first-cases", action="store_true", help="run only the first case of each parametrized test")


def pytest_configure(config: pytest.Config) -> None:
    # hypothesis looks for the owner of its generator with gc.get_referrers, which skips what `pytest_collection` froze.
    config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random` was passed an object")
    config.pluginmanager.register(SharedFixtures())
    # Removed from the environment, so that the workers and the repeats themselves repeat nothing.
    if report_file := os.environ.pop(repeats.VARIABLE, ""):
        config.pluginmanager.register(repeats.Repeats(Path(report_file).absolute()))
    is_worker = hasattr(config, "workerinput")
    is_slowed_by_coverage = "COVERAGE_PROCESS_START" in os.environ
    if not is_worker and not is_slowed_by_coverage:
        config.pluginmanager.register(Stopwatch())
    uses_xdist = config.getoption("numprocesses", None) is not None or is_worker
    is_overruled = uses_xdist or config.option.usepdb
    if config.option.forks > 0 and not is_overruled:
        config.pluginmanager.register(Forks(config.option.forks))


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart() -> None:
    """Reset the surroundings: after pytest has chosen its own colours, and before xdist starts its workers."""
    surroundings.reset()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection() -> Generator[None, object, object]:
    """Collect tests without garbage collections, exclude the collected tests from later ones, and make those rare.

    Garbage collections would take a quarter of the processor time of a worker's start, and find nothing. By Python's
    own thresholds they would then take a seventh of the time of the unit tests.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()
        gc.freeze()
        gc.set_threshold(50_000, 20, 100)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Turn the report of a skipped test into a failure."""
    report = yield
    return _refuse_skip(report)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Turn the report of a module that skips itself into a failure."""
    report = yield
    return _refuse_skip(report)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Apply `--first-cases`, and take the long tests first."""
    if config.option.first_cases:
        _deselect_further_cases(config, items)
    long_ones_first(items)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> FilesAndLongTests | None:
    """Choose how xdist hands out tests; any other `--dist` is left as it is."""
    if config.getoption("dist") != "loadfile":
        return None
    config.option.loadscopereorder = False
    return FilesAndLongTests(config, log)


def _deselect_further_cases(config: pytest.Config, items: list[pytest.Item]) -> None:
    first: dict[str, pytest.Item] = {}
    further = []
    for item in items:
        test = item.nodeid.partition("[")[0]
        if test in first:
            further.append(item)
        else:
            first[test] = item
    config.hook.pytest_deselected(items=further)
    items[:] = first.values()


def _refuse_skip[Report: (pytest.TestReport, pytest.CollectReport)](report: Report) -> Report:
    if IN_CI and report.skipped and not hasattr(report, "wasxfail"):
        report.outcome = "failed"
        report.longrepr = f"{report.nodeid} was skipped, which CI does not allow: {_reason(report.longrepr)}"
    return report


def _reason(longrepr: object) -> str:
    # pytest gives a skip as (path, line, reason).
    return str(longrepr[-1]) if isinstance(longrepr, tuple) else str(longrepr)
