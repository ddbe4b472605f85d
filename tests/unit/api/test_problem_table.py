"""Each row of the table of problems reaches the status, the metrics, the alerts, the log and the help."""

import re
from pathlib import Path
from typing import is_typeddict

import pytest
from structlog.testing import capture_logs

from rosterd.admin.metrics import MetricsCollector
from rosterd.admin.problem_watch import ProblemWatch
from rosterd.api import schema
from rosterd.api.overview import overview_of
from rosterd.api.problems.kinds import HELP_PAGE, KINDS, Kind
from rosterd.api.problems.verdict import MAX_SHOWN, problems_of, severity_of
from rosterd.api.wording import service_state
from rosterd.settings import ServiceSettings
from rosterd.telemetry.metrics import Metrics
from testbed.markdown import Page
from testbed.reports import at_work
from tests.page.scenes import Json, server
from tests.support.answers import judged
from tests.support.problem_scenes import DOWN, QUOTED, SCENES, UP, site, status_with

TREE = Path(__file__).parents[3]
GUIDE = Page(TREE / HELP_PAGE)
RULES = (TREE / "docs" / "monitoring" / "rules.yml").read_text(encoding="utf-8")
WITH_OWN_ALERT = re.findall(r'kind!~"(.*?)"', RULES)[0].split("|")
"""`RosterdProblem` fires for all other kinds."""

SCENE_OF = {problem.kind: scene for scene in SCENES.values() for problem in problems_of(status_with(scene))}


def logged(*looks: Json) -> list[tuple[str, str]]:
    watch = ProblemWatch()
    with capture_logs() as events:
        for scene in looks:
            watch.take(list(problems_of(status_with(scene))))
    return [(each["event"], each["kind"]) for each in events]


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.word)
def test_kind_has_a_problem_a_gauge_an_alert_events_and_help(kind: Kind) -> None:
    assert kind in SCENE_OF, "add a scene to tests/support/problem_scenes.py"
    scene, labels = SCENE_OF[kind], {"kind": kind.word, "severity": kind.severity.word}
    status = status_with(scene)
    assert any(labels.items() <= each.items() for each in judged(status)["problems"])
    assert severity_of(judged(status)) >= kind.severity

    collector = MetricsCollector(Metrics(), overview_of(at_work()), (), problems=list(problems_of(status)))
    gauge = next(each for each in collector.collect() if each.name == "rosterd_problems")
    assert [each.value for each in gauge.samples if each.labels == labels] == [1]

    assert kind.word not in WITH_OWN_ALERT or f"runbook: {HELP_PAGE}#{kind.section}\n" in RULES
    events = [event for event, word in logged(scene, scene, scene, {}, {}) if word == kind.word]
    assert events == ["problem.raised", "problem.cleared"]
    assert kind.section in GUIDE.anchors


def test_alert_rule_names_only_kinds_of_the_table() -> None:
    assert set(WITH_OWN_ALERT) <= {kind.word for kind in KINDS}


def test_public_text_quotes_no_configuration() -> None:
    quoting = [each for each in problems_of(status_with(*SCENES.values())) if QUOTED in each.text]
    assert {each.kind.word: each.public_text for each in quoting} == {
        "edit rejected": "haproxy.cfg.j2",
        "file rejected": "a.map",
        "apply failed": "HAProxy's configuration",
        "futile reload": "HAProxy's configuration",
        "not applied": "",
    }


@pytest.mark.parametrize(
    ("error", "file"),
    [
        ("services[0].port (/etc/a.toml): too low", "/etc/a.toml"),
        ("HAProxy refuses: auth secret.cfg: no", "the settings or the template"),
    ],
)
def test_rejected_edit_is_one_problem_whichever_file_it_names(error: str, file: str) -> None:
    (problem,) = problems_of(status_with({"blueprint": {"error": error}}))
    assert (problem.key, problem.public_text) == (("edit rejected", ""), file)


def test_expected_number_below_the_minimum_is_refused() -> None:
    with pytest.raises(ValueError, match="min_servers = 2"):
        ServiceSettings(name="db", min_servers=2, expected_up=1)


def test_passing_state_is_not_logged() -> None:
    assert logged({}, SCENES["no servers"], {}) == []


def test_problem_is_raised_again_and_not_cleared_when_it_grows() -> None:
    one, many = site("big", UP, DOWN), SCENES["many down"]
    assert logged(one, one, many, many) == [("problem.raised", "down")] * 2
    lost, stale = SCENES["agent lost"], SCENES["agent stale"]
    assert logged(lost, lost, stale, stale) == [("problem.raised", "Serf agent")] * 2


def test_members_cannot_flood_the_log() -> None:
    scene = {"quarantined": [{"name": f"x{number}", "address": None, "reason": "bad"} for number in range(1000)]}
    assert len(logged(scene, scene, scene, {})) == 2 * (MAX_SHOWN + 1)


@pytest.mark.parametrize(
    ("up", "severity", "state", "found"),
    [
        (0, 2, "down", {"not serving", "down"}),
        (1, 1, "degraded", {"too few up", "down"}),
        (2, 0, "healthy", set()),
        (3, 2, "degraded", {"too many up"}),
    ],
)
def test_all_is_well_only_with_the_expected_number_up(up: int, severity: int, state: str, found: set[str]) -> None:
    status = status_with(site("db", *(server(f"db-{number}", up=number < up) for number in range(4)), expected_up=2))
    assert (severity_of(judged(status)), service_state(status["services"][-1])[0]) == (severity, state)
    assert {each.kind.word for each in problems_of(status)} == found


def test_starting_server_of_a_deploy_is_no_problem() -> None:
    assert not list(problems_of(status_with(site("shop", UP, {**DOWN, "weight_reason": "deploy"}))))


def test_failed_server_on_another_page_counts() -> None:
    assert severity_of(judged(status_with(site("shop", UP, states={"up": 1, "down": 1})))) == 1


def test_optional_fields_that_are_read_exist() -> None:
    """Mypy accepts any key in `get`."""
    fields = {name for each in vars(schema).values() if is_typeddict(each) for name in each.__annotations__}
    api = TREE / "daemon" / "rosterd" / "api"
    for file in (*api.glob("problems/*.py"), *api.glob("*wording.py")):
        assert set(re.findall(r"""\.get\(["'](\w+)""", file.read_text(encoding="utf-8"))) <= fields, file
