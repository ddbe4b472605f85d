"""Today's rosterctl takes over the projects of each release from 0.5.0 on. freeze.py has recorded their hosts."""

import gzip
import json
import shutil
import subprocess
import sys
from contextlib import ExitStack, nullcontext
from dataclasses import replace

import pytest

from rosterd.serf.stored_lists import read_lists, read_retired, write_lists
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.plan import Action, Request
from rosterd_ctl.planning.restart import restart_request
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.project.checkout import Checkout, Selection
from rosterd_ctl.project.kinds import build_project
from rosterd_ctl.project.ownership import closed_by_root, with_owners
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote import local_images
from rosterd_ctl.remote.engine import connect
from rosterd_ctl.remote.hosts import member_at
from rosterd_ctl.remote.running import DETAILS, DIGEST
from rosterd_ctl.state import ledger
from rosterd_ctl.state.history import Outcome
from rosterd_ctl.state.history_format import parse_history, text_of
from rosterd_ctl.state.survey import survey
from rosterd_node.hosts.config import read_stored
from tests.compat.frozen_engine import CHECKOUT, FROZEN, Record, check_out_vault, content_of, frozen_engine, lost_in
from tests.compat.releases import LAST, PRESENT, V0_5, V0_6, V0_8, V0_9, V0_13, since
from tests.support.plans import CheckedPlan

pytestmark = pytest.mark.stored_data

HOSTS = {"ssh://web1": "web1", "ssh://web2": "web2"}
WIKI = "/var/lib/rosterctl/projects/wiki"

REWRITE_AS_RELEASED = """
import pathlib, sys
from rosterd_ctl.state.history_format import parse_history, text_of
for file in map(pathlib.Path, sys.argv[1:]):
    file.write_text(text_of(parse_history(file.read_bytes(), file.name)), "utf-8")
"""

ADD_LATE_COPY = """
import sys
from rosterd_ctl.state.ledger import parse_ledger, text_of
print(text_of(parse_ledger(sys.argv[1].encode(), "the record").with_late_copy("pages", "wiki_uploads on web1")))
"""


with_the_wiki = pytest.mark.parametrize("record", since(V0_6), indirect=True)


@pytest.fixture(scope="module", params=since(V0_5))
def record(request):
    return FROZEN / request.param


@pytest.fixture(scope="module")
def engines(tmp_path_factory, record):
    """The URL of each machine's engine."""
    folder = tmp_path_factory.mktemp("e")
    with ExitStack() as stack:
        yield {
            file.stem: stack.enter_context(frozen_engine(file, folder / file.stem)) for file in record.glob("*.jsonl")
        }


def survey_of(engines, project):
    with ExitStack() as stack:
        hosts = [member_at(url, stack.enter_context(connect(engines[name]))) for url, name in HOSTS.items()]
        return survey(hosts, project)


@pytest.fixture(scope="module")
def states(engines):
    return survey_of(engines, "shop").states


@pytest.fixture
def stored(record):
    return (record / "history.json").read_bytes()


@pytest.fixture
def history(stored):
    return parse_history(stored, "the record")


@pytest.fixture
def checkout(tmp_path):
    return shutil.copytree(FROZEN / "project", tmp_path / "shop")


def request_of(compose_output, checkout, engines, named=()):
    reported = json.loads(compose_output.read_text(encoding="utf-8").replace(CHECKOUT, str(checkout)))
    config = reported["resolved"]
    with connect(engines["laptop"]) as local:
        prepared, _ = local_images.prepare(
            local, Checkout(Selection([checkout / "compose.yaml"])), config, local.platform
        )
    sources = Sources(config, reported["written"], {}.__getitem__)
    return Request(build_project(config, prepared, sources.mounts), reported["written"]["x-rosterd"]["hosts"], named)


def steps_of(plan):
    return [(step.service.name, step.action, dict(step.replicas)) for step in plan.steps]


def rosterctl(release, arguments, folder):
    command = [sys.executable, "-m", "rosterd_ctl", *arguments.split()]
    return subprocess.run(
        command, cwd=folder, env=release.environ, input="", capture_output=True, text=True, timeout=90, check=False
    )


def test_only_a_host_of_the_last_release_passes_the_gate(record, engines):
    refusal = pytest.raises(Refused, match=r"web1 is older than .* `rosterctl setup`")
    with connect(engines["web1"]) as engine, nullcontext() if record.name == LAST else refusal:
        member_at("ssh://web1", engine).require_current()


def test_history_opens_whole_and_is_written_back_equal(history, stored):
    assert [release.outcome for release in history.releases] == ["kept", "kept", "undone", "kept"]
    assert [release.rollback_to for release in history.releases] == [None, None, None, 1]
    kinds = {name: service.kind for name, service in history.current.services.items()}
    assert kinds == {"db": "data", "migrate": "migration", "web": "site", "worker": "worker"}
    assert json.loads(text_of(history)) == json.loads(stored)


@pytest.mark.parametrize("named", [(), ("db",)], ids=["project", "data"])
def test_unchanged_project_has_nothing_to_do(record, checkout, engines, states, history, named):
    plan = CheckedPlan(request_of(record / "compose.json", checkout, engines, named), states, history)
    assert steps_of(plan) == []
    assert plan.is_empty
    assert not plan.behind
    assert not plan.questions


def test_changed_file_replaces_only_its_site(record, checkout, engines, states, history):
    (checkout / "site.conf").write_text("third\n")
    plan = CheckedPlan(request_of(record / "compose.json", checkout, engines), states, history)
    assert [step.service.name for step in plan.steps] == ["migrate", "web"]


def test_rollback_restores_the_image_and_the_files_and_leaves_the_data(states, history, stored):
    found = rollback_target(history, None)
    target, project = found.release, found.project
    plan = CheckedPlan(Request(project, list(HOSTS), is_rollback=True, runs_migrations=False), states, history)
    assert target.number == 2
    assert steps_of(plan) == [("web", Action.SWITCH, {"web1": 1, "web2": 1}), ("worker", Action.REPLACE, {"web1": 1})]
    assert not plan.removed
    assert not plan.questions

    before = json.loads(stored)["releases"][1]["project"]["services"]["web"]
    web, worker = (plan.definitions.document(states[0], 5)["services"][name] for name in ("web", "worker"))
    assert web["image"] == worker["image"] == f"rosterd.invalid/release:shop.{before['image']['fingerprint']}"
    shipped = [f"/var/lib/rosterctl/projects/shop/shipped/{mount['digest']}/content" for mount in before["mounts"]]
    assert [volume["source"] for volume in web["volumes"]] == shipped
    (running,) = states[0].running("worker")
    assert {volume["target"]: volume["source"] for volume in worker["volumes"]} == {
        path: running.mounts[path].source for path in ("/uploads", "/state.ini", "/cache")
    }


def test_restart_creates_the_same_containers(states, history):
    plan = CheckedPlan(restart_request((), states, history, with_dependents=True), states, history)
    assert steps_of(plan) == [("web", Action.SWITCH, {"web1": 1, "web2": 1}), ("worker", Action.REPLACE, {"web1": 1})]
    assert not plan.questions
    for state in states:
        for container in (*state.running("web"), *state.running("worker")):
            labels = plan.definitions.document(state, 5)["services"][container.service]["labels"]
            assert (labels[DIGEST], labels.get(DETAILS)) == (container.labels[DIGEST], container.labels.get(DETAILS))


@pytest.mark.parametrize("record", [LAST], indirect=True)
def test_released_client_reads_each_outcome_and_drops_nothing(tmp_path, installed, record, engines, states, history):
    """It drops the fields that it does not know, so new facts belong into another file."""
    plan = CheckedPlan(request_of(record / "compose.json", FROZEN / "project", engines), states, history)
    written = {}
    for outcome in Outcome:
        release = replace(history.releases[-1], number=5, outcome=outcome, project=plan.result, is_restart=True)
        file = tmp_path / outcome
        written[file] = text_of(history.begun(release, plan.definitions.placement.layout))
        file.write_text(written[file], encoding="utf-8")
    installed(record.name).python("-c", REWRITE_AS_RELEASED, *written)
    for file, text in written.items():
        assert json.loads(file.read_bytes()) == json.loads(text)


def test_printed_history_keeps_its_fields(tmp_path, record, engines):
    done = rosterctl(PRESENT, f"history --json -p shop --on {engines['web1']}", tmp_path)
    assert done.returncode == 0, done.stderr
    recorded = json.loads((record / "printed-history.json").read_bytes())["releases"]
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
@pytest.mark.parametrize("record", [LAST], indirect=True)
def test_exit_codes_stay(tmp_path, installed, record, engines, arguments, exit_code):
    """tests/e2e/test_upgrade.py has the commands that change something."""
    for release in (installed(record.name), PRESENT):
        done = rosterctl(release, arguments.format(dead=f"unix://{tmp_path}/none", **engines), tmp_path)
        assert done.returncode == exit_code, done.stderr


# --- What 0.6.0 has added. tests/e2e/test_lock_messages.py has the snapshots' content, which needs an engine ----------


def wiki_file(record, name):
    return content_of(Record(record / "web1.jsonl").files[f"{WIKI}/{name}"])


@with_the_wiki
def test_project_with_each_key_of_a_service_has_nothing_to_do(record, engines):
    seen = survey_of(engines, "wiki")
    request = request_of(record / "wiki-compose.json", FROZEN / "wiki", engines)
    plan = CheckedPlan(request, seen.states[:1], seen.history)
    assert steps_of(plan) == []
    assert plan.is_empty
    assert plan.behind == ["cache"], "the last release has left this data service alone"
    assert not plan.questions
    assert json.loads(text_of(seen.history)) == json.loads(wiki_file(record, "history.json"))


@with_the_wiki
def test_ledger_opens_whole(record):
    content = wiki_file(record, "ledger.json")
    before = json.loads(content)
    assert all(before[key] for key in ("attempt", "urls", "replicas", "retired", "data", "down_after"))
    assert lost_in(json.loads(ledger.text_of(ledger.parse_ledger(content, "the record"))), before) == []


def test_ledger_keeps_the_late_copies_of_a_release(installed):
    """No recorded project has one, so the code of 0.9.0 adds it to a recorded ledger."""
    content = installed(V0_9).python("-c", ADD_LATE_COPY, wiki_file(FROZEN / V0_8, "ledger.json"))
    read = ledger.parse_ledger(content.encode(), "the record")
    assert read.attempt.late_copies == {"pages": ("wiki_uploads on web1",)}
    assert lost_in(json.loads(ledger.text_of(read)), json.loads(content)) == []


@with_the_wiki
def test_retired_containers_stay_retired(tmp_path, record, engines):
    """web2 was recorded just before its loss, so it still runs the container that the next release has retired."""
    retired = read_stored(record / "retired.json")["containers"]
    assert any(f'"Id": "{short_id}' in (record / "web2.jsonl").read_text(encoding="utf-8") for short_id in retired)
    _, web2 = survey_of(engines, "wiki").states
    assert not web2.containers

    of_balancer, rewritten = record / "hosts.json", tmp_path / "hosts.json"
    assert sorted(read_retired(of_balancer)) == sorted(retired)
    write_lists(rewritten, read_lists(of_balancer), read_retired(of_balancer))
    assert lost_in(json.loads(rewritten.read_bytes()), json.loads(of_balancer.read_bytes())) == []


@with_the_wiki
@pytest.mark.parametrize(("number", "version"), [(1, "1"), (3, "broken")])
def test_kept_logs_are_printed_whole(tmp_path, record, engines, number, version):
    index = json.loads(wiki_file(record, "logs/index.json"))["logs"]
    (log,) = (log for log in index if (log["service"], log["release"]) == ("pages", number))
    kept = gzip.decompress(wiki_file(record, f"logs/{log['id']}.log.gz")).decode().splitlines()
    done = rosterctl(PRESENT, f"logs -p wiki --on {engines['web1']} --release {number} pages", tmp_path)
    assert done.returncode == 0, done.stderr
    assert f"starting version {version} \N{CHECK MARK}" in done.stdout
    for line, printed in zip(sorted(kept), done.stdout.splitlines(), strict=True):
        assert printed.endswith(line.partition(" ")[2])


# --- What 0.13.0 has added --------------------------------------------------------------------------------------------

with_the_vault = pytest.mark.parametrize("record", since(V0_13), indirect=True)


@with_the_vault
def test_ledger_keeps_when_containers_have_first_served(record):
    content = wiki_file(record, "ledger.json")
    assert ledger.parse_ledger(content, "the record").served_at == json.loads(content)["served_at"] != {}


@with_the_vault
def test_private_files_of_root_stay_closed_and_are_no_change(tmp_path, record, engines):
    with connect(engines["web1"]) as engine:
        seen = survey([member_at("ssh://web1", engine)], "vault")
    stored = content_of(Record(record / "web1.jsonl").files["/var/lib/rosterctl/projects/vault/history.json"])
    assert json.loads(text_of(seen.history)) == json.loads(stored)
    closed = closed_by_root(seen.history.services["signer"])
    assert {target for target, _ in closed} == {"/etc/signer.conf", "/keys", "/counter.txt"}

    output = tmp_path / "compose.json"
    output.write_text((record / "vault-compose.json").read_text().replace("/home/ada/vault", CHECKOUT))
    request = request_of(output, check_out_vault(tmp_path / "vault"), engines)
    project = with_owners(request.project, lambda _: (0, 0), lambda *_: False)
    plan = CheckedPlan(replace(request, project=project), seen.states, seen.history)
    assert steps_of(plan) == []
    assert plan.is_empty
    assert not plan.questions
