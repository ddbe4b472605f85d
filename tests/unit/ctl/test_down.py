"""What `rosterctl down` removes, in which order, and what it must leave."""

import json
from dataclasses import replace

import pytest

from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.services.declared.claims import StoredClaim
from rosterd.services.routes import Route
from rosterd_ctl.cli import app
from rosterd_ctl.commands.down.plan import ledger_after_down, waves
from rosterd_ctl.commands.down.presence import Presence
from rosterd_ctl.commands.down.resources import Inventory, data_of, networks_of
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.one_off import one_off
from rosterd_ctl.planning.restart import restart_request
from rosterd_ctl.project.model import External, Mount, Project, Storage
from rosterd_ctl.remote.balancer_views import View
from rosterd_ctl.remote.running import PROJECT, SERVICE, Container, HostState, lock_name, project_folder
from rosterd_ctl.state.drift import drift
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_ctl.state.ledger import Data, Ledger, merged
from rosterd_node.hosts import listing
from tests.unit.ctl.world import World, volume

ANONYMOUS = "a" * 64
FOLDER = project_folder("shop")
HOST = HostState("web1", "", "")


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def inventories(world):
    return [Inventory(host, host.containers) for host in world.hosts.values()]


def released(**keys):
    project = Project("shop", {}, **keys)
    return History(releases=(Release(1, "2026-02-01T00:00:00Z", "", "", {}, Outcome.KEPT, project=project),))


def docker_volume(name, creator="shop", **fields):
    usual = {"Driver": "local", "Options": None, "Mountpoint": f"/volumes/{name}", "CreatedAt": "2026-03-01T00:00:00Z"}
    return {name: {"Name": name, "Labels": creator and {PROJECT: creator}, **usual, **fields}}


def container(name, source):
    return Container(name, name, {SERVICE: name}, "exited", mounts={"/x": Mount(Storage.VOLUME, source, "/x", False)})


def doomed(belongings):
    return [belonging.name for belonging in belongings if not belonging.keep_reason]


def deleted(volumes, history=None, ledger=None, neighbours=(), **found):
    inventory = Inventory(replace(HOST, volumes=volumes, neighbours=neighbours), **found)
    return doomed(data_of("shop", inventory, history or released(), ledger or Ledger()))


def test_sites_stop_first_and_each_service_before_what_it_needs(world):
    world.services["broker"] = {"image": "postgres"}
    world.services["worker"]["depends_on"]["broker"] = {"condition": "service_started"}
    world.deploy()
    order = [[found.service for _, found in wave] for wave in waves(inventories(world), world.history)]
    assert order == [["web", "web"], ["worker"], ["broker"], ["migrate"], ["db"]]


@pytest.mark.parametrize("status", ["running", "exited"])
def test_a_deploy_finds_an_anonymous_volume_that_no_ledger_knew(world, status):
    world.services["db"]["volumes"] = [volume("", "/pg")]
    world.deploy()
    world.remove("web1", "db")
    world.run("web1", "db", Mount(Storage.VOLUME, ANONYMOUS, "/pg", True), status=status)
    stored = ledger_after_down(merged([Ledger()], world.history), inventories(world), world.history)
    recorded = merged([stored], world.history).data["web1"]["db"]
    world.change("web1", containers=(), data={"db": recorded.sources})
    world.urls.reverse()
    assert "db web1" in world.steps()
    assert world.sources("db") == [ANONYMOUS]


def test_a_project_has_no_drift_only_while_it_is_wholly_down(world):
    def drifts_without(host):
        world.change(host, containers=(), down_after=1)
        return any(drift(list(world.hosts.values()), world.history))

    world.deploy()
    assert [drifts_without("web1"), drifts_without("web2")] == [True, False]
    world.deploy()
    assert [drifts_without("web1"), drifts_without("web2")] == [True, True]


def test_an_incomplete_down_is_one_problem(world):
    world.deploy()
    world.change("web1", containers=(), down_after=1)
    (problem,) = drift(list(world.hosts.values()), world.history)
    assert "`rosterctl down`" in problem


def test_no_restart_or_job_undoes_an_incomplete_down(world):
    world.deploy()
    world.change("web1", containers=(), down_after=1)
    hosts = list(world.hosts.values())
    with pytest.raises(Refused, match="partly down"):
        restart_request((), hosts, world.history, with_dependents=True)
    with pytest.raises(Refused, match="partly down"):
        one_off("web", hosts, world.history, (), has_command=True)


def test_only_volumes_that_the_project_has_created_are_deleted():
    volumes = docker_volume("own") | docker_volume("external") | docker_volume("remote", Driver="rclone")
    volumes |= docker_volume("of-blog", "blog") | docker_volume("by-hand", None) | docker_volume(ANONYMOUS, None)
    for name in ("adopted", "older"):
        volumes |= docker_volume(name, CreatedAt="2026-01-01T00:00:00+01:00")
    history = released(volumes={"external": {"external": True}, "of-blog": {}, "by-hand": {}, "adopted": {}})
    ledger = Ledger(data={"web1": {"db": Data({"/a": "of-blog", "/b": "by-hand", "/c": "/srv/shop"})}})
    assert deleted(volumes, history, ledger) == ["adopted", "own"]
    assert deleted(volumes, History()) == []


def test_a_volume_stays_if_any_record_calls_it_external():
    volumes, own = docker_volume("db"), released(volumes={"db": {}})
    assert deleted(volumes, own) == ["db"]
    knowing = Ledger(external=External(("db",)))
    assert deleted(volumes, own, merged([Ledger(serial=9), knowing], own)) == [], "a host with an older ledger"
    assert deleted(volumes, own, others={"blog": (History(), knowing)}) == [], "another project"
    forgotten = released(volumes={"db": {"external": True}})
    assert deleted(volumes, own, Ledger().with_external_in(forgotten)) == [], "a release that the history has lost"


def test_the_anonymous_volume_of_a_removed_container_is_remembered():
    volumes = docker_volume(ANONYMOUS, None)
    inventory = Inventory(replace(HOST, volumes=volumes), [container("run", ANONYMOUS)])
    assert deleted(volumes, ledger=ledger_after_down(Ledger(), [inventory], released())) == [ANONYMOUS]


@pytest.mark.parametrize(
    ("neighbour", "gone"),
    [
        (container("backup", "db"), [f"{FOLDER}/data"]),
        (container("backup", "/volumes/db/dumps"), [f"{FOLDER}/data"]),
        (container("backup", f"{FOLDER}/data/media"), ["db"]),
        (container("backup", FOLDER), ["db"]),
        (container("monitor", "/"), ["db", f"{FOLDER}/data"]),
        (container("preview", f"{FOLDER}-pr7/data"), ["db", f"{FOLDER}/data"]),
        (container(lock_name("shop"), FOLDER), ["db", f"{FOLDER}/data"]),
    ],
)
def test_what_another_container_mounts_stays(neighbour, gone):
    assert deleted(docker_volume("db"), neighbours=(neighbour,), paths=[f"{FOLDER}/data"]) == gone


def test_a_volume_in_another_history_stays_with_its_device(world):
    world.deploy()
    volumes = docker_volume("shop_db", Options={"device": f"{FOLDER}/data/db"})
    paths = [f"{FOLDER}/data", f"{FOLDER}/snapshots"]
    assert deleted(volumes, paths=paths, others={"blog": (world.history, Ledger())}) == paths[1:]


def test_only_networks_that_nothing_else_needs_are_deleted():
    networks = {name: {"Labels": {PROJECT: "shop"}} for name in ("own", "external", "attached", "named")}
    inventory = Inventory(
        replace(HOST, networks=networks | {"bridge": {"Labels": None}}),
        network_users={"attached": "blog-web-1"},
        others={"blog": (released(networks={"a": {"name": "named"}}), Ledger())},
    )
    history = released(networks={"a": {"name": "external", "external": True}})
    assert doomed(networks_of("shop", inventory, history, Ledger())) == ["own"]
    assert doomed(networks_of("shop", inventory, history, Ledger(external=External(networks=("own",))))) == []


def test_only_sites_that_nothing_else_declares_are_forgotten(tmp_path):
    def claim(*places, **fields):
        return StoredClaim((Route("a.test", ""),), places=frozenset(places), **fields)

    claims = {
        "own": claim("web1/shop/web"),
        "part": claim("web1/shop/api", part_of="shared"),
        "shared": claim("web1/shop/web", "web1/blog/web"),
        "with-machine": claim("web1/shop/web", ""),
        "preview": claim("web1/shop-pr7/web"),
        "namesake": claim("web2/shop/web"),
        "unknown": claim(),
    }
    file = ClaimsFile(tmp_path)
    file.write(claims, 0)
    assert list(Presence("shop", ["web1"]).sites_in(json.loads(file.path.read_text()))) == ["own", "part"]


@pytest.mark.parametrize(
    ("state", "sessions", "in_old_worker", "is_busy"),
    [("maint", 0, "blog", False), ("maint", 1, "blog", True), ("ready", 0, "blog", True), ("maint", 0, "shop", True)],
)
def test_the_drain_awaits_the_requests_of_this_project_alone(state, sessions, in_old_worker, is_busy):
    members = [
        {"name": name, "tags": {listing.HOST: "web1", listing.COMPOSE: f"{name}/web"}} for name in ("shop", "blog")
    ]
    servers = [
        {"name": "shop", "up": True, "state": state, "sessions": sessions},
        {"name": "blog", "up": True, "state": "ready", "sessions": 5},
    ]
    old_worker = {"sessions": 1, "oldest_sessions": [{"server": in_old_worker}]}
    status = {"services": [{"servers": servers}], "haproxy": {"old_workers": [old_worker]}}
    assert Presence("shop", ["web1"]).is_busy_in(View(status, members)) is is_busy


def test_a_service_of_the_settings_is_named_if_it_loses_all_servers():
    members = [{"name": "shop", "tags": {listing.HOST: "web1", listing.COMPOSE: "shop/web"}}]
    services = [
        {"name": "own", "source": "settings", "servers": [{"name": "shop"}]},
        {"name": "shared", "source": "settings", "servers": [{"name": "shop"}, {"name": "blog"}]},
        {"name": "empty", "source": "settings", "servers": []},
        {"name": "labelled", "source": "declared", "servers": [{"name": "shop"}]},
    ]
    assert list(Presence("shop", ["web1"]).configured_sites_in(View({"services": services}, members))) == ["own"]


@pytest.mark.parametrize("command", ["down --yes", "restart", "exec db sh", "run web sh", "restore-snapshot 2 --yes"])
def test_unset_name_of_a_preview_does_not_mean_production(tmp_path, command):
    with pytest.raises(Refused, match="-p is empty"):
        app(["-p", "", f"--on=unix://{tmp_path}/none", *command.split()], standalone_mode=False)
