"""Today's rosterctl takes over a project that 0.5.0 has released. freeze.py has recorded its two hosts."""

import json
import shutil
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import replace

import pytest

from rosterd_ctl.planning.plan import Action, Request, make_plan
from rosterd_ctl.planning.restart import RestartPlanner, restart_request
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.project.checkout import Checkout, Selection
from rosterd_ctl.project.kinds import build_project
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote import local_images
from rosterd_ctl.remote.engine import connect
from rosterd_ctl.remote.hosts import member_at
from rosterd_ctl.remote.running import DETAILS, DIGEST
from rosterd_ctl.state.history import Outcome
from rosterd_ctl.state.history_format import parse_history, text_of
from rosterd_ctl.state.survey import survey
from tests.compat.frozen_engine import CHECKOUT, FROZEN, frozen_engine
from tests.compat.releases import PRESENT, SIXTH

RECORD = FROZEN / SIXTH
STORED = (RECORD / "history.json").read_bytes()
HOSTS = {"ssh://web1": "web1", "ssh://web2": "web2"}

REWRITE_AS_RELEASED = """
import pathlib, sys
from rosterd_ctl.history import history_in, text_of
for file in map(pathlib.Path, sys.argv[1:]):
    file.write_text(text_of(history_in(file.read_bytes(), file.name)), "utf-8")
"""


@pytest.fixture(scope="module")
def engines(tmp_path_factory):
    """The URL of each machine's engine."""
    folder = tmp_path_factory.mktemp("e")
    with ExitStack() as stack:
        yield {
            file.stem: stack.enter_context(frozen_engine(file, folder / file.stem)) for file in RECORD.glob("*.jsonl")
        }


@pytest.fixture(scope="module")
def states(engines):
    with ExitStack() as stack:
        hosts = [member_at(url, stack.enter_context(connect(engines[name]))) for url, name in HOSTS.items()]
        return survey(hosts, "shop").states


@pytest.fixture
def history():
    return parse_history(STORED, "the record")


@pytest.fixture
def checkout(tmp_path):
    return shutil.copytree(FROZEN / "project", tmp_path / "shop")


def request_of(checkout, engines, named=()):
    reported = json.loads((RECORD / "compose.json").read_text(encoding="utf-8").replace(CHECKOUT, str(checkout)))
    config = reported["resolved"]
    with connect(engines["laptop"]) as local:
        prepared, _ = local_images.prepare(
            local, Checkout(Selection([checkout / "compose.yaml"])), config, local.platform
        )
    sources = Sources(config, reported["written"], {}.__getitem__)
    return Request(build_project(config, prepared, sources.mounts), list(HOSTS), named)


def steps_of(plan):
    return [(step.service.name, step.action, dict(step.replicas)) for step in plan.steps]


def rosterctl(release, arguments, folder):
    command = [sys.executable, "-m", "rosterd_ctl", *arguments.split()]
    return subprocess.run(
        command, cwd=folder, env=release.environ, input="", capture_output=True, text=True, timeout=90, check=False
    )


def test_history_opens_whole_and_is_written_back_equal(history):
    assert [release.outcome for release in history.releases] == ["kept", "kept", "undone", "kept"]
    assert [release.rollback_to for release in history.releases] == [None, None, None, 1]
    kinds = {name: service.kind for name, service in history.current.services.items()}
    assert kinds == {"db": "data", "migrate": "migration", "web": "site", "worker": "worker"}
    assert json.loads(text_of(history)) == json.loads(STORED)


@pytest.mark.parametrize("named", [(), ("db",)], ids=["project", "data"])
def test_unchanged_project_has_nothing_to_do(checkout, engines, states, history, named):
    plan = make_plan(request_of(checkout, engines, named), states, history)
    assert steps_of(plan) == []
    assert plan.is_empty
    assert not plan.behind
    assert not plan.questions


def test_changed_file_replaces_only_its_site(checkout, engines, states, history):
    (checkout / "site.conf").write_text("third\n")
    plan = make_plan(request_of(checkout, engines), states, history)
    assert [step.service.name for step in plan.steps] == ["migrate", "web"]


def test_rollback_restores_the_image_and_the_files_and_leaves_the_data(states, history):
    found = rollback_target(history, None)
    target, project = found.release, found.project
    plan = make_plan(Request(project, list(HOSTS), is_rollback=True, runs_migrations=False), states, history)
    assert target.number == 2
    assert steps_of(plan) == [("web", Action.SWITCH, {"web1": 1, "web2": 1}), ("worker", Action.REPLACE, {"web1": 1})]
    assert not plan.removed
    assert not plan.questions

    stored = json.loads(STORED)["releases"][1]["project"]["services"]["web"]
    web, worker = (plan.definitions.document(states[0], 5)["services"][name] for name in ("web", "worker"))
    assert web["image"] == worker["image"] == f"rosterd.invalid/release:shop.{stored['image']['fingerprint']}"
    shipped = [f"/var/lib/rosterctl/projects/shop/shipped/{mount['digest']}/content" for mount in stored["mounts"]]
    assert [volume["source"] for volume in web["volumes"]] == shipped
    (running,) = states[0].running("worker")
    assert {volume["target"]: volume["source"] for volume in worker["volumes"]} == {
        path: running.mounts[path].source for path in ("/uploads", "/state.ini", "/cache")
    }


def test_restart_creates_the_same_containers(states, history):
    plan = RestartPlanner(restart_request((), states, history, with_dependents=True), states, history).plan()
    assert steps_of(plan) == [("web", Action.SWITCH, {"web1": 1, "web2": 1}), ("worker", Action.REPLACE, {"web1": 1})]
    assert not plan.questions
    for state in states:
        for container in (*state.running("web"), *state.running("worker")):
            labels = plan.definitions.document(state, 5)["services"][container.service]["labels"]
            assert (labels[DIGEST], labels.get(DETAILS)) == (container.labels[DIGEST], None)


def test_released_client_reads_each_outcome_and_drops_nothing(tmp_path, installed, checkout, engines, states, history):
    """It drops the fields that it does not know, so new facts belong into another file."""
    plan = make_plan(request_of(checkout, engines), states, history)
    written = {}
    for outcome in Outcome:
        release = replace(history.releases[-1], number=5, outcome=outcome, project=plan.result, is_restart=True)
        file = tmp_path / outcome
        written[file] = text_of(history.begun(release, plan.definitions.placement.layout))
        file.write_text(written[file], encoding="utf-8")
    installed(SIXTH).python("-c", REWRITE_AS_RELEASED, *written)
    for file, text in written.items():
        assert json.loads(file.read_bytes()) == json.loads(text)


def test_printed_history_keeps_its_fields(tmp_path, engines):
    done = rosterctl(PRESENT, f"history --json -p shop --on {engines['web1']}", tmp_path)
    assert done.returncode == 0, done.stderr
    recorded = json.loads((RECORD / "printed-history.json").read_bytes())["releases"]
    for before, now in zip(recorded, json.loads(done.stdout)["releases"], strict=True):
        assert now.items() >= before.items()


@pytest.mark.parametrize(
    ("arguments", "exit_code"),
    [
        ("history -p shop --on {web2} --on {dead}", 0),
        ("history -p other --on {web1}", 0),
        ("history -p shop --on {dead}", 2),
        ("status --on {web2}", 2),  # which has no balancer
        ("rollback -p shop --on {laptop}", 2),  # which is in no cluster
        ("deploy -p shop --on {web1}", 2),  # without a Compose file
        ("leave --on {web1} --on {web2}", 2),
    ],
)
def test_exit_codes_stay(tmp_path, installed, engines, arguments, exit_code):
    """tests/e2e/test_upgrade.py has the commands that change something."""
    for release in (installed(SIXTH), PRESENT):
        done = rosterctl(release, arguments.format(dead=f"unix://{tmp_path}/none", **engines), tmp_path)
        assert done.returncode == exit_code, done.stderr
