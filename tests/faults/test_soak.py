"""A short soak test injects faults, reports the results and leaves no process behind.

docs/project/soak.md has long runs.
"""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tools.soak.census import processes_below
from tools.soak.faults.fault import Fault
from tools.soak.load import RATE
from tools.soak.place import WEB_NODES, Place
from tools.soak.report import report_of
from tools.soak.runner import Patience, Runner, RunRecord
from tools.soak.schedule import Part, turns

TREE = Path(__file__).parents[2]
FAULTS = "node-killed,daemon-killed,tags-changed,template-edited,haproxy-worker-killed"
SEED = "38"
"""With this seed, all five faults occur within three turns."""


def start(report: Path, **variables: str) -> subprocess.Popen[str]:
    """Start a soak test with some faults, in a session of its own."""
    environ = {"SOAK_SEED": SEED, "FAULTS": FAULTS, "SOAK_REPORT": str(report)} | variables
    return subprocess.Popen(
        [sys.executable, "-m", "tools.soak"],
        cwd=TREE,
        env=os.environ | environ,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )


@pytest.mark.minutes
def test_report_of_a_short_soak_has_the_results_of_each_fault(tmp_path: Path) -> None:
    """All faults recover, and requests fail only while HAProxy's worker is killed."""
    report = tmp_path / "report.json"
    soak = start(report, TURNS="3")
    output, _ = soak.communicate(timeout=600)
    assert soak.returncode == 0, output
    found = json.loads(report.read_text(encoding="utf-8"))
    assert (found["ok"], found["orphans"], found["problems"]) == (True, 0, [])
    assert len(found["turns"]) == 3
    last_turn = found["turns"][-1]
    assert found["requests"]["requests"] > RATE / 2 * (last_turn["at_s"] + last_turn["took_s"])
    assert found["requests"]["failed"] == 0
    assert set(found["faults"]) == set(FAULTS.split(","))
    assert all(row["tried"] and row["heal_median_s"] is not None for row in found["faults"].values())
    worker = found["faults"]["haproxy-worker-killed"]
    assert worker["excused"] == found["requests"]["excused"] > 0
    assert found["uses"]["rosterd"]["rss_mb"]["most"] > 20
    assert f"SOAK_SEED={SEED}" in output


def test_interrupted_soak_writes_its_report_and_leaves_no_process_behind(tmp_path: Path) -> None:
    report = tmp_path / "report.json"
    soak = start(report, MINUTES="5", FAULTS="tags-changed")
    assert soak.stdout is not None
    output = ""
    while "healthy" not in output:
        line = soak.stdout.readline()
        assert line, output
        output += line
    cluster = Path(output.splitlines()[0].rpartition(" ")[2])
    assert processes_below(cluster) != ()
    os.kill(soak.pid, signal.SIGINT)
    rest, _ = soak.communicate(timeout=60)
    assert soak.returncode == 130, rest
    found = json.loads(report.read_text(encoding="utf-8"))
    assert found["faults"]["tags-changed"]["tried"] > 0
    assert found["requests"]["requests"] > 0
    assert processes_below(cluster) == ()


class Sabotage(Fault):
    """A web node is killed and not started again."""

    name = "sabotage"
    what = "a fault that is not undone"
    parts = frozenset({Part.NODES})
    nodes = 1

    async def inject(self) -> None:
        """Kill it."""
        self.place.cluster.kill(self.victims[0])


async def test_soak_fails_at_a_fault_that_does_not_recover(tmp_path_factory: pytest.TempPathFactory) -> None:
    """The report has the differences, the status and the end of the log. The soak test ends early."""
    story = RunRecord()
    async with Place.open(tmp_path_factory.mktemp("s") / "c", 120.0) as place:
        story.ledger, story.left_over = place.ledger, place.left_over
        runner = Runner(place, [Sabotage], lambda _: None, story, Patience(2.0, 1.0))
        await runner.run(turns(1, [Sabotage], WEB_NODES), 300.0)
        (victim,) = [web for web in place.webs if not place.cluster.is_running(web)]
    report = report_of({}, [Sabotage], story)
    assert (report["ok"], report["faults"]["sabotage"]["not_healed"]) == (False, 1)
    problems = "\n".join(report["problems"])
    assert "the soak ended at turn 1" in problems
    assert (
        f"no member at {victim.address}" in problems
        or f"servers at {victim.address}: ready, weight 100, down" in problems
    )
    assert "member.joined" in problems
    assert (report["orphans"], report["requests"]["failed"]) == (0, 0)
