"""The benchmark itself, in a smoke run: it measures, counts failed requests, and leaves no process behind."""

import json
import os
import signal
import subprocess
import sys
import tempfile
from itertools import pairwise
from pathlib import Path

import pytest

from rosterd import __version__
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent
from tests.compat.releases import V0_8
from tools.bench.children import Traffic, WebFarm, wait_for_answers
from tools.bench.contenders.rosterd import Rosterd
from tools.bench.samples import Outcome
from tools.bench.scenarios import membership
from tools.bench.scenarios.scenario import Bench
from tools.bench.waiting import until

TREE = Path(__file__).parents[2]
WITHIN_S = 180.0


def start(report: Path, **variables: str) -> subprocess.Popen[str]:
    """Start a smoke run in a session of its own, by which its processes can be found."""
    environ = {"BENCH_QUICK": "1", "BENCH_REPORT": str(report)} | variables
    return subprocess.Popen(
        [sys.executable, "-m", "tools.bench"],
        cwd=TREE,
        env=os.environ | environ,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )


def processes_of(session: int) -> set[int]:
    """Return the pids of a session's processes, without zombies."""
    found = set()
    for entry in Path("/proc").iterdir():
        if entry.name.isdecimal():
            try:
                state, _, _, its_session, *_ = (entry / "stat").read_text().rpartition(")")[2].split()
            except OSError:
                continue
            if int(its_session) == session and state != "Z":
                found.add(int(entry.name))
    return found


def is_under_load(session: int) -> bool:
    """True if the load generator runs, which a scenario starts last."""
    return any(b"tools.bench.generator" in _command(pid) for pid in processes_of(session))


def _command(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except FileNotFoundError, ProcessLookupError:  # the process has ended meanwhile
        return b""


def test_report_has_all_scenarios_with_plausible_figures(tmp_path: Path) -> None:
    report = tmp_path / "report.json"
    bench = start(report, SCENARIO="join", CONTENDER="rosterd,static")
    output, _ = bench.communicate(timeout=WITHIN_S)
    assert bench.returncode == 0, output
    results = json.loads(report.read_text(encoding="utf-8"))
    figures = results["join_5"]["rosterd"]
    assert figures["requests"] > 0
    assert isinstance(figures["failed"], int)
    assert 0 < figures["p50_s"] <= figures["p95_s"]
    # This one is negative if the daemon gets the CPU before the benchmark's own watcher does.
    assert figures["visible_p50_s"] <= figures["p50_s"]
    assert set(results["join_5"]["static"]) == {"not_measured"}
    assert set(results) == {"about", "join_5", "join_50"}
    assert processes_of(bench.pid) == set()


def test_release_is_measured_beside_the_tree_with_its_own_code(tmp_path: Path) -> None:
    report = tmp_path / "report.json"
    bench = start(report, SCENARIO="idle", BENCH_RELEASE=V0_8)
    output, _ = bench.communicate(timeout=WITHIN_S)
    assert bench.returncode == 0, output
    results = json.loads(report.read_text(encoding="utf-8"))["idle"]
    versions = {name: figures["version"] for name, figures in results.items()}
    assert versions == {"rosterd": __version__, f"rosterd 0.8.0 ({V0_8})": "0.8.0"}


def test_trial_is_repeated_if_its_leave_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    """To the balancer's agent, a leave that never arrives is the same as a kill."""

    def kill_once(agent: SerfAgent) -> None:
        monkeypatch.undo()
        agent.kill()

    monkeypatch.setattr(SerfAgent, "interrupt", kill_once)
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        figures = membership.run(Bench(Path(folder), quick=True, log=print), Rosterd)["leave_5"]
    assert (figures["trials"], figures["lost_leaves"]) == (2, 1)


def test_interrupted_run_leaves_no_process_behind(tmp_path: Path) -> None:
    """Ctrl-C reaches every process of the group."""
    bench = start(tmp_path / "report.json", SCENARIO="churn", CONTENDER="static")
    until(lambda: is_under_load(bench.pid) or bench.poll() is not None, "the load to have begun", WITHIN_S)
    assert bench.returncode is None, bench.communicate()[0]
    os.killpg(bench.pid, signal.SIGINT)
    output, _ = bench.communicate(timeout=WITHIN_S)
    assert bench.returncode == 130, output
    assert processes_of(bench.pid) == set()


def test_unknown_scenario_is_wrong_usage_and_the_error_names_the_valid_ones(tmp_path: Path) -> None:
    bench = start(tmp_path / "report.json", SCENARIO="joyn")
    output, _ = bench.communicate(timeout=WITHIN_S)
    assert bench.returncode == 2
    assert "SCENARIO=joyn: may be any of" in output
    assert "join," in output


def test_load_counts_refused_requests_as_failures() -> None:
    """Each request that was due is a sample."""
    address = free_address(3000)
    with WebFarm() as farm:
        farm.open(address)
        with Traffic((address, 3000), rate=500.0) as traffic:
            wait_for_answers(traffic, WITHIN_S)
            farm.close_site(address)
            until(lambda: any(sample.outcome == Outcome.REFUSED for sample in traffic.samples), "a refused request")
    kinds = {Outcome(sample.outcome) for sample in traffic.samples}
    assert {Outcome.ANSWERED, Outcome.REFUSED} <= kinds
    dues = [sample.due for sample in sorted(traffic.samples)]
    assert all(abs(later - sooner - 1 / 500) < 1e-6 for sooner, later in pairwise(dues))
