"""Where `exec` and `run` take a command, and what `ps` says of a container."""

from dataclasses import replace

import pytest

from rosterd_ctl.commands.ps import Entry
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.one_off import best_container, enterable, one_off
from rosterd_ctl.remote.running import RELEASE
from rosterd_ctl.remote.serving import Server, Serving
from rosterd_ctl.state.history import Outcome
from tests.unit.ctl.world import World, port, volume


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def run(world, service, *urls, has_command=True):
    return one_off(service, list(world.hosts.values()), world.history, urls, has_command=has_command)


def candidates(world, service, *urls):
    return enterable(service, list(world.hosts.values()), world.history, urls)


def test_exec_prefers_a_served_container_of_the_kept_release(world):
    world.deploy()
    (served,) = world.hosts["web2"].of("web")
    world.run("web1", "web", labels={RELEASE: "2"})
    on_trial = world.hosts["web1"].containers[-1]
    serving = Serving(tuple(Server(each.id, "", "web", frozenset({"web1"})) for each in (served, on_trial)))
    assert best_container(candidates(world, "web"), world.history, serving)[1] == served
    assert {host.name for host, _ in candidates(world, "web", "web1")} == {"web1"}


@pytest.mark.parametrize(
    ("arguments", "remedy"), [(["wbe"], "web, worker"), (["migrate"], "run migrate"), (["db", "web2"], "--on web1")]
)
def test_exec_is_refused_without_a_container(world, arguments, remedy):
    world.deploy()
    with pytest.raises(Refused, match=remedy):
        candidates(world, *arguments)


def test_run_takes_nothing_of_an_undone_release(world):
    world.deploy()
    world.rebuild()
    world.deploy(outcome=Outcome.UNDONE)
    wanted = run(world, "migrate", has_command=False)
    assert wanted.document()["services"]["migrate"]["image"].endswith("shop.one")
    assert not wanted.has_twin


def test_one_off_is_no_replica_and_names_no_other_service(world):
    world.services["worker"] |= {
        "ports": [port(9000)],
        "restart": "always",
        "hostname": "jobs",
        "deploy": {"restart_policy": {"condition": "any"}, "resources": {}},
        "links": ["db:postgres"],
        "volumes_from": ["db:ro"],
        "ipc": "service:db",
    }
    world.deploy()
    (db,) = world.hosts["web1"].of("db")
    (definition,) = run(world, "worker").document()["services"].values()
    assert not definition.keys() & {"ports", "restart", "hostname", "links", "depends_on"}
    assert "restart_policy" not in definition["deploy"]
    assert definition["external_links"] == [f"{db.name}:postgres"]
    assert definition["volumes_from"] == [f"container:{db.name}:ro"]
    assert definition["ipc"] == f"container:{db.name}"


def test_one_off_has_no_alias_or_fixed_address(world):
    world.services["worker"]["networks"] = {"default": {"aliases": ["jobs"], "ipv4_address": "172.30.0.9"}}
    world.deploy(project=replace(world.project(), networks={"default": {"name": "shop_default"}}))
    assert run(world, "worker").document()["services"]["worker"]["networks"] == {"default": {}}


def test_one_off_leaves_the_owner_of_a_volume_in_use(world):
    world.services["web"]["volumes"] = [volume("media", "/media")]
    world.deploy()
    (mount,) = run(world, "web").document()["services"]["web"]["volumes"]
    assert mount["volume"] == {"nocopy": True}


def test_run_is_refused_where_it_could_harm_or_miss_the_data(world):
    world.services["worker"]["volumes"] = [volume("media", "/media")]
    with pytest.raises(Refused, match="rosterctl deploy"):
        run(world, "worker")
    world.deploy()
    with pytest.raises(Refused, match="rosterctl exec db"):
        run(world, "db")
    with pytest.raises(Refused, match="give a command"):
        run(world, "worker", has_command=False)
    world.change("web1", missing=frozenset({"shop_media"}))
    with pytest.raises(Refused, match="shop_media"):
        run(world, "worker")
    del world.hosts["web1"]
    with pytest.raises(Refused, match="web1"):
        run(world, "worker")
    assert run(world, "web").host.name == "web2"


def test_run_writes_nothing_that_a_snapshot_could_take_back(world):
    world.services["web"] |= {"volumes": [volume("media", "/media")], "x-rosterd": {"snapshot": "true"}}
    world.deploy()
    assert run(world, "web").release == 1
    world.rebuild()
    world.deploy(outcome=Outcome.UNFINISHED)
    assert run(world, "worker").release == 1
    with pytest.raises(Refused, match="snapshot"):
        run(world, "web")


def test_ps_has_the_kind_release_state_and_restarts(world):
    world.deploy()
    world.run("web1", "stray", status="restarting", exit_code=3, restarts=7, health="unhealthy")
    world.run("web1", "web", labels={"com.docker.compose.oneoff": "True"})
    assert {Entry.of(container, "web1", world.history).row[3:] for container in world.hosts["web1"].containers} == {
        ("data", "1", "running", "0"),
        ("migration", "1", "exited (0)", "0"),
        ("site", "1", "running", "0"),
        ("worker", "1", "running", "0"),
        ("one-off", "-", "running", "0"),
        ("-", "-", "restarting (3)", "7"),
    }
