"""Pure parts of the soak test: options, schedule, excuses, health of the cluster, figures and report."""

import asyncio
import json
import os
import subprocess
import time
from collections import Counter
from dataclasses import dataclass, replace
from ipaddress import ip_address
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from demo.waiting import WaitedInVainError
from rosterd.config.revision import JOINT
from rosterd.model import AdminState, Running, RunningServer
from tools.bench.samples import Outcome, number_of
from tools.bench.samples import Sample as Request
from tools.soak.__main__ import logs_in, problems_in
from tools.soak.census import DAEMON, MASTER, WORKER, Process, Sample, Usage, orphans_among, processes_below, program_of
from tools.soak.faults import FAULTS
from tools.soak.faults.proxy import is_back
from tools.soak.faults.template import runs_other_template, runs_template_of
from tools.soak.figures import BEFORE, Losses, fault_rows, growth, losses_by_turn, uses
from tools.soak.health import cluster_problems
from tools.soak.ledger import Excuse, Ledger, Span
from tools.soak.options import PLOTS, WrongUsage, options_of
from tools.soak.place import WEB_NODES, Place, SoakCluster
from tools.soak.report import as_json, report_of, sum_rows, uses_rows
from tools.soak.report import fault_rows as rows_for_people
from tools.soak.runner import Played, RunRecord, bugs_in
from tools.soak.schedule import Part, Turn, can_be_combined, turns

WEB = "127.20.0.11"


@dataclass
class FaultKind:
    """A kind of fault with the properties that the schedule uses."""

    name: str
    parts: frozenset[Part]
    nodes: int = 0
    excuse: str = ""


def request(due: float, done: float, outcome: Outcome = Outcome.ANSWERED, status: int = 200) -> Request:
    """Return a request to the only web node."""
    return Request(due, due, done, number_of(WEB), status, outcome, 0)


def played(began_at: float, *faults: str, healthy_at: float | None = 0.0, problems: tuple[str, ...] = ()) -> Played:
    """Return a turn that began at this time. Its faults ended a second later."""
    turn = Turn(1, faults, pause_s=0.0, apart_s=0.0, seed=0)
    return Played(
        turn, began_at, began_at + 1.0, None if healthy_at is None else healthy_at or began_at + 1.5, problems
    )


class TestOptions:
    """Options from the environment."""

    def test_soak_without_options_has_all_faults(self) -> None:
        """The default is ten minutes, a new seed, and plots for the documentation."""
        options = options_of({}, ["a", "b"], fresh_seed=5)
        assert (options.minutes, options.seed, options.faults) == (10.0, 5, frozenset({"a", "b"}))
        assert (options.report, options.plots) == (None, PLOTS)

    def test_options_choose_seed_and_faults(self) -> None:
        """Two variables can set the seed. A run with some of the faults draws no plots by default."""
        options = options_of({"MINUTES": "0.5", "FAULT_SEED": "7", "FAULTS": "b", "SOAK_REPORT": "x"}, ["a", "b"], 5)
        assert (options.minutes, options.seed, options.faults) == (0.5, 7, frozenset({"b"}))
        assert (options.report, options.plots) == (Path("x"), None)
        assert options_of({"FAULT_SEED": "7", "SOAK_SEED": "8"}, ["a"], 5).seed == 8

    @pytest.mark.parametrize(
        ("given", "words"),
        [
            ({"MINUTES": "0"}, "MINUTES=0"),
            ({"MINUTES": "ten"}, "MINUTES=ten"),
            ({"MINUTES": "nan"}, "MINUTES=nan"),
            ({"TURNS": "0"}, "TURNS=0"),
            ({"TURNS": "few"}, "TURNS=few"),
            ({"SOAK_SEED": "-1"}, "SOAK_SEED=-1"),
            ({"FAULTS": "c"}, "FAULTS=c: may be any of a, b"),
        ],
    )
    def test_invalid_option_is_reported(self, given: dict[str, str], words: str) -> None:
        """The message has the variable and the valid values."""
        with pytest.raises(WrongUsage, match=words):
            options_of(given, ["a", "b"], 5)


class TestSchedule:
    """The order of faults."""

    def test_equal_seeds_lead_to_equal_turns(self) -> None:
        """A failed run can be repeated with its seed."""
        first, again, other = (list(islice(turns(seed, FAULTS, WEB_NODES), 60)) for seed in (1, 1, 2))
        assert first == again
        assert first != other

    @pytest.mark.parametrize("seed", range(20))
    def test_no_fault_is_repeated_before_all_others_have_occurred(self, seed: int) -> None:
        """Each fault is then tried equally often."""
        occurred: list[str] = []
        for turn in turns(seed, FAULTS, WEB_NODES):
            occurred += turn.faults
            if len(occurred) >= 3 * len(FAULTS):
                break
        assert set(Counter(occurred).values()) == {3}

    @pytest.mark.parametrize("seed", range(20))
    def test_faults_of_one_turn_can_be_combined(self, seed: int) -> None:
        """They affect different parts, only one of them may fail requests, and a node is left that answers."""
        kinds = {kind.name: kind for kind in FAULTS}
        pairs = [turn for turn in islice(turns(seed, FAULTS, WEB_NODES), 60) if len(turn.faults) == 2]
        assert pairs
        for turn in pairs:
            one, other = (kinds[name] for name in turn.faults)
            assert not one.parts & other.parts
            assert not (one.excuse and other.excuse)
            assert one.nodes + other.nodes < WEB_NODES

    def test_some_faults_cannot_be_combined(self) -> None:
        """The cases are equal parts, two excuses, no node left, and few nodes beside a fault that may fail requests."""
        agent, nodes = frozenset({Part.AGENT}), frozenset({Part.NODES})
        assert not can_be_combined(FaultKind("a", agent), FaultKind("b", agent), 6)
        assert not can_be_combined(FaultKind("a", agent, excuse="x"), FaultKind("b", nodes, excuse="y"), 6)
        assert not can_be_combined(FaultKind("a", agent, nodes=1), FaultKind("b", nodes, nodes=5), 6)
        assert not can_be_combined(FaultKind("a", agent, excuse="x"), FaultKind("b", nodes, nodes=4), 6)
        assert can_be_combined(FaultKind("a", agent, excuse="x"), FaultKind("b", nodes, nodes=3), 6)
        assert can_be_combined(FaultKind("a", agent), FaultKind("b", nodes, nodes=5), 6)

    def test_soak_without_faults_has_no_turns(self) -> None:
        """The schedule must not wait for a fault forever."""
        assert list(turns(1, [], 6)) == []

    def test_faults_have_unique_names(self) -> None:
        """The report identifies a fault by its name."""
        assert len({kind.name for kind in FAULTS}) == len(FAULTS)
        assert all(kind.what and kind.parts and kind.nodes <= WEB_NODES for kind in FAULTS)


class TestLedger:
    """The record of requests and of the excuses for failed ones."""

    def test_request_is_counted_in_the_second_in_which_it_was_due(self) -> None:
        """Its response may arrive later."""
        ledger = Ledger(begin=100.0)
        ledger.take(request(100.5, 100.6))
        ledger.take(request(102.5, 107.5, Outcome.LATE))
        assert [(second.requests, second.failed) for second in ledger.seconds] == [(1, 0), (0, 0), (1, 1)]
        assert ledger.seconds[0].slowest_s == pytest.approx(0.1)
        assert ledger.latest(number_of(WEB)) == 100.5

    @pytest.mark.parametrize(
        ("due", "done", "is_excused"),
        [(9.9, 10.1, True), (10.5, 10.5, True), (12.0, 12.1, True), (9.0, 9.9, False), (12.1, 12.2, False)],
    )
    def test_excuse_applies_to_requests_during_its_time(self, due: float, done: float, is_excused: bool) -> None:  # noqa: FBT001  a table
        """This includes requests that were in progress at its start."""
        ledger = Ledger(begin=0.0)
        ledger.take(request(due, done, Outcome.REFUSED))
        ledger.excuse(Excuse(Span(10.0, 12.0), "killed"))
        lost = losses_by_turn(ledger, [played(0.0)])[0]
        assert lost == (Losses(0, 1) if is_excused else Losses(1, 0))

    def test_killed_process_excuses_only_truncated_responses(self) -> None:
        """Any other failure at that moment is unexpected."""
        ledger = Ledger(begin=0.0)
        for outcome in (Outcome.CLOSED, Outcome.REFUSED):
            ledger.take(request(10.0, 10.2, outcome))
        ledger.excuse(Excuse(Span(10.1, 10.3), "killed", cut_only=True))
        assert losses_by_turn(ledger, [played(0.0)])[0] == Losses(1, 1)

    def test_failed_request_is_counted_in_its_turn(self) -> None:
        """The turn is that in which the request was due. An excused request is counted in the turn of its excuse."""
        ledger = Ledger(begin=0.0)
        for due, done in ((1.0, 1.1), (11.0, 11.1), (19.9, 20.1)):
            ledger.take(request(due, done, Outcome.RESET))
        ledger.excuse(Excuse(Span(20.05, 22.0), "killed"))
        losses = losses_by_turn(ledger, [played(10.0), played(20.0)])
        assert losses == {BEFORE: Losses(1, 0), 0: Losses(1, 0), 1: Losses(0, 1)}


class TestFigures:
    """Figures for each fault and for memory."""

    def test_each_fault_has_its_figures(self) -> None:
        """Two faults of one turn share its duration and its failed requests, but no excused requests."""
        successful_run = [played(0.0, "a", "b"), played(10.0, "a", healthy_at=14.0), played(20.0, "a", healthy_at=None)]
        rows = fault_rows(["a", "b", "c"], successful_run, {0: Losses(2, 3), 1: Losses(), 2: Losses()}, {"a": 3})
        assert rows["a"] == {
            "tried": 3,
            "with_another": 1,
            "failed": 2,
            "excused": 3,
            "heal_median_s": 0.5,
            "heal_longest_s": 3.0,
            "not_healed": 1,
            "problems": 0,
        }
        assert (rows["b"]["tried"], rows["b"]["failed"], rows["b"]["excused"]) == (1, 2, 0)
        assert (rows["c"]["tried"], rows["c"]["heal_median_s"]) == (0, None)

    def test_growth_is_calculated_from_medians(self) -> None:
        """The median of the last third is compared with that of the first, so that a single peak is no growth."""
        assert growth([10.0, 10.0, 90.0, 10.0, 10.0, 10.0, 11.0, 11.0, 11.0]) == {
            "first_third": 10.0,
            "last_third": 11.0,
            "grown_percent": 10.0,
            "most": 90.0,
        }
        assert growth([1.0, 2.0]) == {}

    def test_memory_is_that_of_the_process_with_the_longest_life(self) -> None:
        """Restarts by faults would hide a growth of memory."""
        lives = [1, 1, 2, 2, 2, 2, 2, 2, 3]
        samples = [Sample(float(at), Usage(pid, 60.0 + at, 10), None, None, 0, 20, 0) for at, pid in enumerate(lives)]
        found = uses(samples)
        assert found["rosterd"]["lives"] == 3
        assert found["rosterd_longest_life"]["life_s"] == 5
        assert found["rosterd_longest_life"]["rss_mb"]["first_third"] == 62.0


class TestCensus:
    """Recognition of processes, and of processes that nothing supervises."""

    @pytest.mark.parametrize(
        ("words", "program"),
        [
            (["/x/python", "-m", "rosterd", "run"], "rosterd"),
            (["/x/python", "-m", "webapp"], "webapp"),
            (["/x/python", "/x/supervisord", "-c", "y"], "supervisord"),
            (["haproxy", "-W", "-db"], MASTER),
            (["haproxy", "-c", "-f", "y"], "haproxy -c"),
            (["/usr/bin/serf", "agent"], "serf"),
            ([], ""),
        ],
    )
    def test_programs_are_recognised_by_their_command_line(self, words: list[str], program: str) -> None:
        """Process names differ between systems."""
        assert program_of(words) == program

    def test_process_without_its_parent_or_supervisord_is_an_orphan(self) -> None:
        """Such a process would stay after the end of the cluster."""
        supervisor = Process(10, 1, 10, "supervisord", "/c/web1")
        child = Process(11, 10, 10, "serf", "/c/web1")
        lost_parent = Process(12, 1, 10, "haproxy -c", "/c/web1")
        lost_supervisor = Process(21, 1, 20, "serf", "/c/web2")
        found = orphans_among([supervisor, child, lost_parent, lost_supervisor])
        assert found == (lost_parent, lost_supervisor)


def status(**changes: Any) -> dict[str, Any]:
    """Return the status of a healthy daemon with these changes."""
    healthy = {
        "ready": True,
        "agent": {"error": ""},
        "haproxy": {"error": ""},
        "plan": {"action": "nothing"},
        "file": {"in_sync": True},
        "blueprint": {"error": ""},
        "action_error": "",
        "damped": [],
        "quarantined": [],
    }
    return healthy | changes


def running(*servers: RunningServer) -> Running:
    """Return the state of a HAProxy with these servers."""
    return Running("2.6", 1, "x", {"nodes": {server.name: server for server in servers}}, {})


def server(name: str = "web1", address: str = WEB, weight: int = 100, *, up: bool = True) -> RunningServer:
    """Return a server for the only web node."""
    return RunningServer(name, 1, ip_address(address), 3000, weight, AdminState.READY, up, checked=True)


MEMBERS = {"members": [{"address": WEB, "status": "alive"}, {"address": WEB, "status": "left"}]}


class TestWellbeing:
    """Problems in the state of the cluster."""

    def test_healthy_cluster_has_no_problem(self) -> None:
        """This is the condition for the end of a turn."""
        assert cluster_problems(status(), MEMBERS, running(server()), [WEB], []) == []

    @pytest.mark.parametrize(
        ("changes", "words"),
        [
            ({"ready": False, "agent": {"error": "no agent"}}, "not ready: no agent"),
            ({"plan": {"action": "reload"}}, "has something to do"),
            ({"file": {"in_sync": False}}, "the file is out of date"),
            ({"blueprint": {"error": "no template"}}, "an edit failed: no template"),
            ({"action_error": "disk full"}, "an action failed: disk full"),
            ({"damped": [{"server": "web1"}]}, "damped"),
        ],
    )
    def test_problem_in_the_status_of_the_daemon_is_reported(self, changes: dict[str, Any], words: str) -> None:
        """Each problem is reported once."""
        (found,) = cluster_problems(status(**changes), MEMBERS, running(server()), [WEB], [])
        assert words in found

    @pytest.mark.parametrize(
        "servers",
        [
            [],
            [server(weight=10)],
            [server(up=False)],
            [server(), server("web1-again")],
            [server(), server("stranger", "127.20.0.99")],
        ],
    )
    def test_server_that_does_not_match_the_web_nodes_is_reported(self, servers: list[RunningServer]) -> None:
        """Each web node must have one server that is up and has its weight, and there must be no other server."""
        assert len(cluster_problems(status(), MEMBERS, running(*servers), [WEB], [])) == 1

    def test_silent_node_and_failed_member_are_reported(self) -> None:
        """The first has answered no request, the second is not alive for Serf."""
        assert cluster_problems(status(), MEMBERS, running(server()), [WEB], [WEB]) == [
            f"{WEB} has answered no request"
        ]
        assert cluster_problems(status(), {"members": []}, running(server()), [WEB], []) == [
            f"no member at {WEB} is alive"
        ]

    def test_missing_answers_are_reported(self) -> None:
        """Neither rosterd nor HAProxy answers."""
        found = cluster_problems({}, {}, None, [WEB], [])
        assert "rosterd does not answer" in found
        assert "HAProxy does not answer" in found


def successful_run() -> RunRecord:
    """Return a run with three requests and one turn, without a failure."""
    run = RunRecord(ledger=Ledger(begin=0.0))
    for due in (0.0, 1.0, 2.0):
        run.ledger.take(request(due, due + 0.1))
    run.played.append(played(1.0, FAULTS[0].name))
    run.samples += [Sample(at, Usage(1, 60.0, 10), None, None, 0, 20, 0) for at in (0.0, 1.0, 2.0)]
    return run


class TestReport:
    """The result of a run, as JSON and as tables."""

    def test_run_without_a_failure_is_successful(self) -> None:
        """The JSON has the same values as the report."""
        report = report_of({"seed": 1}, FAULTS, successful_run())
        assert report["ok"] is True
        assert json.loads(as_json(report)) == report
        rows = list(rows_for_people(report))
        assert rows[0] == [FAULTS[0].name, "1", "0", "0", "0", "0.5 s", "0.5 s"]
        assert rows[1][:2] == [FAULTS[1].name, "0"]
        assert ["requests", "3"] in list(sum_rows(report))
        assert next(uses_rows(report))[:4] == ["rosterd: memory", "60 MB", "60 MB", "+0 %"]

    def test_run_with_a_failed_request_has_failed(self) -> None:
        """The run is successful if the failure has an excuse."""
        run = successful_run()
        run.ledger.take(request(2.5, 2.6, Outcome.STATUS, 503))
        report = report_of({}, FAULTS, run)
        assert (report["ok"], report["requests"]["failures"]) == (False, {"status 503": 1})
        assert report["unexcused"] == [{"at_s": 2.5, "after_s": 0.1, "what": "status 503"}]
        run.ledger.excuse(Excuse(Span(2.0, 3.0), FAULTS[1].name))
        report = report_of({}, FAULTS, run)
        assert (report["ok"], report["faults"][FAULTS[1].name]["excused"]) == (True, 1)
        assert (report["seconds"]["failed"], report["seconds"]["excused"]) == ([0, 0, 1], [0, 0, 1])

    @pytest.mark.parametrize(
        "what", ["problem of a turn", "problem of the soak", "left over", "no requests", "no turns"]
    )
    def test_run_with_another_problem_has_failed(self, what: str) -> None:
        """The cases are a fault that did not heal, a load that ended, a remaining process, no requests and no turns."""
        run = successful_run()
        match what:
            case "problem of a turn":
                run.played.append(played(3.0, FAULTS[1].name, healthy_at=None, problems=("not well",)))
            case "problem of the soak":
                run.problems.append("the load ended by itself")
            case "left over":
                run.left_over.append("serf (7)")
            case "no turns":
                run.played.clear()
            case _:
                run.ledger = Ledger(0.0)
        assert report_of({}, FAULTS, run)["ok"] is False


def test_bugs_are_found_in_the_log(tmp_path: Path) -> None:
    """A failed turn of the daemon's loop and a traceback are bugs.

    A truncated line and the daemon's last message are not.
    """
    log = tmp_path / "rosterd.log"
    good = ['{"event": "member.joined"}', '{"event": "memb', "rosterd: the admin port is taken"]
    bad = ['{"event": "reconcile.failed"}', "Traceback (most recent call last):"]
    log.write_text("\n".join([*good, *bad]) + "\n")
    assert bugs_in(log) == bad
    assert bugs_in(tmp_path / "none") == []


def test_soak_without_a_log_has_failed(tmp_path: Path) -> None:
    """Without a log, no bug can be found."""
    assert problems_in(logs_in(tmp_path)) == ["there is no log of rosterd to look for bugs in"]
    logs = tmp_path / "c" / "balancer" / "logs"
    logs.mkdir(parents=True)
    (logs / "rosterd.log").write_text('{"event": "member.joined"}\n')
    assert problems_in(logs_in(tmp_path)) == []
    (logs / "rosterd.log.1").write_text("Traceback (most recent call last):\n")
    assert problems_in(logs_in(tmp_path)) == ["a bug of rosterd: Traceback (most recent call last):"]


class TestEffectOfAFault:
    """Detection of a fault's effect.

    A HAProxy that does not answer shows neither that the effect began nor that it ended.
    """

    @pytest.mark.parametrize(
        ("found", "before", "expected"),
        [(None, [7], False), (None, [], False), (1, [1], False), (1, [], False), (1, [7], True)],
    )
    def test_haproxy_has_returned_if_it_has_a_new_worker(
        self,
        found: int | None,
        before: list[int],
        expected: bool,  # noqa: FBT001  a column of the table
    ) -> None:
        """If no worker was seen before, any worker would look new."""
        assert is_back(None if found is None else replace(running(), pid=found), before) is expected

    @pytest.mark.parametrize(
        ("structure", "is_same", "is_other"),
        [
            (None, False, False),
            ("", False, False),
            (f"good{JOINT}1", True, False),
            (f"good{JOINT}2", True, False),
            (f"edited{JOINT}1", False, True),
        ],
    )
    def test_edit_is_in_force_if_haproxy_runs_another_template(
        self,
        structure: str | None,
        is_same: bool,  # noqa: FBT001  a column of the table
        is_other: bool,  # noqa: FBT001  a column of the table
    ) -> None:
        """Other servers do not change the template. A configuration without a structure belongs to no template."""
        found = None if structure is None else replace(running(), structure=structure)
        assert runs_template_of(f"good{JOINT}1", found) is is_same
        assert runs_other_template(f"good{JOINT}1", found) is is_other

    async def test_fault_without_a_process_to_signal_is_a_problem(
        self, tmp_path_factory: pytest.TempPathFactory
    ) -> None:
        """A signal that reaches no process has no effect."""
        place = Place(SoakCluster.create(tmp_path_factory.mktemp("s") / "c"))
        with pytest.raises(WaitedInVainError, match=f"{DAEMON} and {WORKER} to run"):
            await place.pids_to_signal(DAEMON, WORKER, within=0.0)
        environ = os.environ | {"NODE_RUN": str(place.balancer.directory)}
        process = await asyncio.create_subprocess_exec("sleep", "60", env=environ, start_new_session=True)
        try:
            assert await place.pids_to_signal("sleep") == [process.pid]
        finally:
            process.kill()
            await process.wait()


def test_commands_run_by_the_soak_are_not_processes_of_the_cluster(tmp_path: Path) -> None:
    """They have a node's environment, but are in the session of the soak.

    Processes started by a node are in their own.
    """
    environ = os.environ | {"NODE_RUN": str(tmp_path / "web1")}
    sleep = ["sleep", "60"]
    with (
        subprocess.Popen(sleep, env=environ) as command,
        subprocess.Popen(sleep, env=environ, start_new_session=True) as process,
    ):
        try:
            # For a moment, Linux shows a new process without its environment.
            give_up_at = time.monotonic() + 10.0
            while not (found := processes_below(tmp_path)) and time.monotonic() < give_up_at:
                time.sleep(0.01)
        finally:
            command.kill()
            process.kill()
    assert [(one.pid, one.program, one.run) for one in found] == [(process.pid, "sleep", str(tmp_path / "web1"))]
    assert processes_below(tmp_path) == ()
