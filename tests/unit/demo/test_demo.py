import asyncio
import io
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from rich.console import Console

from demo.local.cluster import HOME
from demo.logs.lines import Line
from demo.tour.containers import CONTAINER_STEPS
from demo.tour.context import Context
from demo.tour.display import Display
from demo.tour.local import LocalStage
from demo.tour.mode import (
    Choice,
    Engine,
    Mode,
    ModeRefusedError,
    choose_by_engine,
    choose_by_name,
    choose_otherwise,
)
from demo.tour.options import Options, OptionsRefusedError
from demo.tour.report import StepResult, reload_problem, report_of, table_of, with_requests
from demo.tour.runner import EXIT_CANNOT, main, run_steps
from demo.tour.step import Step, StepFailedError
from demo.tour.steps import MARK, STEPS, all_of, last_request_of, require_no_answer, wait_until_serving, with_header
from demo.traffic.load import Failure, Sample
from demo.waiting import WaitedInVainError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence


@dataclass(frozen=True)
class LocalNode:
    """A node as the demo's steps use it."""

    name: str
    address: str


def result(problem: str = "", seconds: float | None = 1.5) -> StepResult:
    """Return the result of a step from second 1 to second 2."""
    return StepResult("three nodes join", seconds, problem, 1.0, 2.0, reloads=1)


def sample(sent: float, failure: Failure | None = None) -> Sample:
    """Return a request that took 20 ms."""
    return Sample(sent, sent + 0.02, kept=True, failure=failure, status=200)


@pytest.mark.parametrize(("name", "mode"), [("local", Mode.LOCAL), ("compose", Mode.COMPOSE)])
def test_name_chooses_the_mode_of_the_demo(name: str, mode: Mode) -> None:
    """The demo prints the reason for its mode."""
    assert choose_by_name(name) == Choice(mode, f"DEMO={name} asks for it")


@pytest.mark.parametrize(
    ("engine", "choice"),
    [
        (Engine.ABSENT, Choice(Mode.LOCAL, "no container engine answers")),
        (Engine.RUNNING, Choice(Mode.COMPOSE, "a container engine answers", otherwise=Mode.LOCAL)),
    ],
)
def test_mode_depends_on_the_container_engine(engine: Engine, choice: Choice) -> None:
    """Containers are preferred, and the reason is printed."""
    assert choose_by_engine(engine) == choice


def test_local_processes_replace_unavailable_containers() -> None:
    """This holds unless the user has chosen containers. The reason is printed."""
    choice = choose_otherwise(choose_by_engine(Engine.RUNNING), "no compose")
    assert choice.mode is Mode.LOCAL
    assert "containers cannot be had" in choice.reason


def test_containers_chosen_by_the_user_are_not_replaced() -> None:
    """The message names the reason and an alternative."""
    with pytest.raises(ModeRefusedError, match="no compose\nDEMO=local needs no containers"):
        choose_otherwise(choose_by_name("compose"), "no compose")


@pytest.mark.parametrize("name", ["docker", "LOCAL"])
def test_unknown_mode_is_refused(name: str) -> None:
    """The message names the given mode and the valid ones."""
    with pytest.raises(ModeRefusedError, match=f"DEMO={name}: .*use DEMO=local or DEMO=compose"):
        choose_by_name(name)


@pytest.mark.parametrize(
    ("environ", "expected"),
    [
        ({}, Options()),
        ({"DEMO": " ", "DEMO_STAY": "", "DEMO_REPORT": ""}, Options()),
        ({"DEMO_STAY": "0"}, Options()),
        ({"DEMO": "local", "DEMO_STAY": "1", "DEMO_REPORT": "f"}, Options("local", stay=True, report=Path("f"))),
    ],
)
def test_options_are_read_from_the_environment(environ: dict[str, str], expected: Options) -> None:
    """An empty variable is ignored, and `DEMO_STAY=0` means no."""
    assert Options.read(environ) == expected


def test_step_with_a_failed_request_has_failed() -> None:
    """The step itself had succeeded."""
    good = with_requests(result(), [sample(1.0), sample(1.9), sample(2.0, Failure.RESET)])
    bad = with_requests(result(), [sample(1.5), sample(1.6, Failure.RESET)])

    assert (good.ok, good.requests, good.failed) == (True, 2, 0)
    assert (bad.ok, bad.requests, bad.failed) == (False, 2, 1)
    assert bad.problem == "requests failed: 1 x connection reset"


def test_step_without_a_request_has_failed() -> None:
    """Without requests, the step proves nothing. A problem of the step itself takes precedence."""
    assert with_requests(result(), [sample(2.5)]).problem.startswith("no request was sent")
    assert with_requests(result("waited", None), []).problem == "waited"


@pytest.mark.parametrize(
    ("before", "after", "most", "problem"),
    [
        (0, 0, 0, ""),
        (2, 3, 1, ""),
        (2, 4, 1, "HAProxy was reloaded 2 times; 1 would have done"),
        (3, 0, 1, "HAProxy was started anew: its count of reloads fell from 3 to 0"),
        (None, 3, 1, "HAProxy's count of its reloads cannot be read from its master socket"),
        (3, None, 1, "HAProxy's count of its reloads cannot be read from its master socket"),
    ],
)
def test_count_of_reloads_that_cannot_be_compared_is_a_problem(
    before: int | None, after: int | None, most: int, problem: str
) -> None:
    """A lower or missing count must not be taken for few reloads."""
    assert reload_problem(before, after, most) == problem


async def test_node_serves_only_if_it_answers_a_new_request(stage: LocalStage) -> None:
    context = Context(stage, lambda _: None)
    node = LocalNode("web1", "127.20.0.11")

    def answer():
        context.samples.append(Sample(context.now(), context.now(), kept=True, failure=None, backend=node.address))

    answer()
    with pytest.raises(WaitedInVainError, match="web1"):
        await wait_until_serving(context, node, deadline_s=0.05)
    asyncio.get_running_loop().call_soon(answer)
    await wait_until_serving(context, node)


@pytest.mark.parametrize(("sent", "last"), [(3.0, 5.0), (5.5, 5.5)])
def test_last_request_of_a_node_is_never_before_the_change(stage: LocalStage, sent: float, last: float) -> None:
    context = Context(stage, lambda _: None)
    node = LocalNode("web1", "127.20.0.11")
    context.samples.append(Sample(sent, sent, kept=True, failure=None, backend=node.address))
    assert last_request_of(context, node, begin=5.0) == last


def test_request_answered_by_an_excluded_node_is_a_failure(stage: LocalStage) -> None:
    """Requests sent earlier and requests to other nodes do not count."""
    context = Context(stage, lambda _: None)
    node = LocalNode("web1", "127.20.0.11")
    context.load.samples += [
        Sample(4.9, 5.1, kept=True, failure=None, backend=node.address),
        Sample(5.1, 5.2, kept=True, failure=None, backend="127.20.0.12"),
    ]
    require_no_answer(context, node, 5.0, "it was killed")
    context.load.samples.append(Sample(5.0, 5.2, kept=True, failure=None, backend=node.address))
    with pytest.raises(StepFailedError, match="web1 answered a request although it was killed"):
        require_no_answer(context, node, 5.0, "it was killed")


@pytest.mark.parametrize(("names", "text"), [([], "2 .* and 0 do: none"), (["web1"], "2 .* and 1 do: web1")])
def test_node_that_did_not_start_is_a_failure(names: list[str], text: str) -> None:
    """Otherwise a step would check no node and could not fail."""
    with pytest.raises(StepFailedError, match=text):
        all_of(2, [LocalNode(name, "127.20.0.11") for name in names])
    two = [LocalNode("web1", "127.20.0.11"), LocalNode("web2", "127.20.0.12")]
    assert all_of(2, two) == two


def test_load_lasts_longer_than_all_steps(stage: LocalStage) -> None:
    """Otherwise the last steps of a slow demo would have no requests."""
    plan = Context(stage, lambda _: None).load.plan
    assert plan.longest_s > stage.deadline_s
    assert plan.most >= plan.rate * plan.longest_s - 1


def test_report_has_the_agreed_keys_and_fails_after_a_missing_step() -> None:
    """Other programs read the JSON."""
    done = [with_requests(result(), [sample(1.5)])]

    assert report_of("local", done, not_reached=[]) == {
        "mode": "local",
        "ok": True,
        "requests": 1,
        "failed": 0,
        "reloads": 1,
        "steps": [{"name": "three nodes join", "ok": True, "seconds": 1.5, "requests": 1, "failed": 0}],
    }
    assert report_of("local", done, not_reached=["one node is killed"])["ok"] is False
    assert report_of("local", [result("waited", None)], not_reached=[])["ok"] is False


def test_demo_without_a_step_has_failed() -> None:
    """No step has shown anything."""
    assert report_of("local", [], not_reached=[])["ok"] is False


def rows_of(results: Sequence[StepResult], not_reached: Sequence[str] = ()) -> list[list[str]]:
    """Return the words of each table line that has any."""
    text = io.StringIO()
    Console(file=text, width=80).print(table_of(results, not_reached))
    lines = (line.replace("three nodes join", "join").split() for line in text.getvalue().splitlines())
    return [words for words in lines if any(word.isalnum() for word in words)]


def test_table_has_the_figures_of_each_step_and_their_sums() -> None:
    """A failed step has no time, and a step without requests has no slowest request."""
    good = with_requests(result(), [sample(1.0), sample(1.5)])
    bad = with_requests(result("waited", None), [])

    head, *rows, sums = rows_of([good, good, bad])
    assert head == ["step", "followed", "requests", "failed", "reloads", "slowest", "ok"]
    assert rows == [
        ["join", "1.50", "s", "2", "0", "1", "20", "ms", "yes"],
        ["join", "1.50", "s", "2", "0", "1", "20", "ms", "yes"],
        ["join", "-", "0", "0", "1", "-", "NO"],
    ]
    assert sums == ["all", "4", "0", "3", "20", "ms", "NO"]
    assert rows_of([good])[-1][-1] == "yes"


def test_table_shows_a_failure_if_a_step_was_not_reached() -> None:
    """The report shows the same."""
    good = with_requests(result(), [sample(1.0)])
    assert rows_of([good], ["one node is killed"])[-1][-1] == "NO"
    assert rows_of([])[-1][-1] == "NO"


def test_table_fits_into_80_columns() -> None:
    """No text is cut off."""
    text = io.StringIO()
    long = [StepResult(step.name, 12.34, "", 0, 1, 10, 1234, 0, 0.267) for step in (*STEPS, *CONTAINER_STEPS)]
    Console(file=text, width=80).print(table_of([*long, result("waited", None)], []))

    assert "\u2026" not in text.getvalue()
    assert all(step.name in text.getvalue() for step in (*STEPS, *CONTAINER_STEPS))
    assert "NO" in text.getvalue()


def test_steps_have_unique_names() -> None:
    """Readers of the report identify a step by its name."""
    steps = (*STEPS, *CONTAINER_STEPS)
    assert len({step.name for step in steps}) == len(steps)


def test_edit_of_the_demo_matches_the_template() -> None:
    """The shipped template must have the line after which the demo adds another one."""
    template = (HOME / "haproxy" / "haproxy.cfg.j2").read_text()
    edited = with_header(template)

    assert f"{{% block frontend %}}\n    http-response set-header x-demo {MARK}\n" in edited
    assert len(edited.splitlines()) == len(template.splitlines()) + 1
    with pytest.raises(StepFailedError):
        with_header("global\n")


def test_unwritable_report_file_is_refused_before_the_demo(tmp_path: Path) -> None:
    """The message names the variable and the directory."""
    with pytest.raises(OptionsRefusedError, match=f"DEMO_REPORT={tmp_path}/no/report.json: there is no directory"):
        Options.read({"DEMO_REPORT": f"{tmp_path}/no/report.json"})
    assert Options.read({"DEMO_REPORT": f"{tmp_path}/report.json"}).report == tmp_path / "report.json"


# --- the end ----------------------------------------------------------------------------------------------------


def printed_by(show: Callable[[Display], None]) -> str:
    """Return the output of a display without a terminal."""
    text = io.StringIO()
    show(Display(Console(file=text, width=120)))
    return text.getvalue()


def test_end_of_a_failed_demo_shows_all_problems() -> None:
    """The output has each problem, the steps that were not run, the last log lines and the command for the rest."""
    line = Line(None, "balancer", "rosterd", "error", "agent.lost", "")
    results = [result(), result("waited 20 s for the first answer of web5", None)]
    text = printed_by(lambda display: display.print_problems(results, ["one node is killed"], [line], "make logs"))

    assert "three nodes join: waited 20 s for the first answer of web5" in text
    assert text.count("three nodes join") == 1
    assert "not run: one node is killed" in text
    assert "agent.lost" in text
    assert "all the logs: make logs" in text


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (with_requests(result(), [sample(1.0)]), f"{STEPS[1].effect} after 1.50 s  1 requests, 0 failed, 1 reload"),
        (with_requests(result(), []), "no request was sent during this step"),
        (result("waited", None), "waited  0 requests, 0 failed, 1 reload"),
    ],
)
def test_line_of_a_step_shows_its_result(found: StepResult, words: str) -> None:
    """The time is shown only if the step has succeeded."""
    text = printed_by(lambda display: display.step_finished(STEPS[1], found))
    assert words in text
    assert ("after 1.50 s" in text) is found.ok


async def test_demo_ends_after_a_failed_first_step(stage: LocalStage) -> None:
    """The first step starts the cluster and the load that all other steps need."""
    started_steps: list[str] = []

    async def fail(_context: Context) -> float:
        started_steps.append("first")
        raise StepFailedError("nothing starts")

    async def hold(_context: Context) -> float:
        started_steps.append("second")
        return 0.0

    text = io.StringIO()
    display = Display(Console(file=text, width=120))
    steps = [Step("first", "", "", fail, 0.0), Step("second", "", "", hold, 0.0)]
    results = await run_steps(Context(stage, display.note), steps, display, choose_by_name("local"))

    assert started_steps == ["first"]
    assert [(found.name, found.problem) for found in results] == [("first", "nothing starts")]
    assert "nothing starts" in text.getvalue()
    assert report_of("local", results, not_reached=["second"])["ok"] is False


def test_demo_that_cannot_run_prints_the_reason(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The exit code differs from that of a failed step."""
    assert main({"DEMO": "docker"}, tmp_path / "c") == EXIT_CANNOT
    assert "demo: DEMO=docker" in capsys.readouterr().err


# --- where to look ----------------------------------------------------------------------------------------------


@pytest.fixture
def stage(tmp_path_factory: pytest.TempPathFactory) -> LocalStage:
    """A stage of local processes that runs none."""
    return asyncio.run(LocalStage.create(tmp_path_factory.mktemp("d") / "c", say=lambda _: None))


def test_demo_prints_the_address_of_the_web_page(stage: LocalStage) -> None:
    """The address is printed at the start, and again if the cluster stays up."""
    text = io.StringIO()
    display = Display(Console(file=text, width=120))
    display.print_header(choose_by_name("local"), Context(stage, display.note))
    during = text.getvalue()
    display.print_hints(asyncio.run(stage.hints()))
    address, port = stage.site.admin

    assert f"http://{address}:{port}/" in during
    assert f"http://{address}:{port}/" in text.getvalue().removeprefix(during)
