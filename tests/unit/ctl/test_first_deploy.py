"""What works with plain Compose works in a first deploy, or the plan says why not."""

from dataclasses import replace

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.project.model import COMPLETED
from rosterd_ctl.remote.images import ids_in
from rosterd_ctl.remote.running import PEERS
from tests.unit.ctl.world import World, port, volume


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def is_noted(world, check, *words):
    return any(all(word in note.sentence for word in words) for note in world.plan().found(check))


def names_on_second_host(world):
    return world.plan().definitions.document(world.hosts["web2"], 1)["services"]["web"]["extra_hosts"]


@pytest.mark.parametrize(
    ("user", "ids"),
    [("app", (1000, 50)), ("1000", (1000, 50)), ("7", (7, 0)), ("app:www", (1000, 33)), ("7:8", (7, 8)), ("x", (0, 0))],
)
def test_owner_of_a_new_folder_is_resolved_as_by_docker(user, ids):
    assert ids_in(user, "root:x:0:0::/:/bin/sh\napp:x:1000:50::/:/bin/sh\n", "www:x:33:\n") == ids


@pytest.mark.parametrize("further", [{}, {"rosterd.enable": "true"}])
def test_inherited_route_is_refused(world, further):
    labels = world.services["worker"]["labels"] = world.services["web"]["labels"] | further
    with pytest.raises(Refused, match=r"worker: .*shop.example.org.*taken-route"):
        world.plan()
    labels["rosterd.enable"] = "false"
    assert world.steps()[-1] == "worker web1"


def test_shared_route_that_runs_already_is_only_noted(world):
    labels = world.services["worker"]["labels"] = world.services["web"]["labels"]
    for name in ("web", "worker"):
        world.run("web1", name, labels=labels)
    assert is_noted(world, "doubtful-label")


@pytest.mark.parametrize(
    ("keys", "is_first"),
    [
        ({}, True),
        ({"restart": "on-failure"}, True),
        ({"restart": "always"}, False),
        ({"environment": {"URL": "http://web:8000/"}}, False),
        ({"depends_on": {"web": {"condition": "service_started"}}}, False),
        ({"depends_on": {"migrate": {"condition": COMPLETED}}}, False),
    ],
)
def test_job_for_which_the_app_may_poll_starts_before_it(world, keys, is_first):
    world.services["prepare"] = {"image": "app"} | keys
    steps = world.steps()
    assert (steps.index("prepare web1") < steps.index("web web1 web2")) is is_first


def test_running_service_is_no_init_job(world):
    world.services["prepare"] = {"image": "app"}
    world.deploy()
    world.rebuild()
    assert world.steps()[-1] == "prepare web1"


@pytest.mark.parametrize("is_down", [False, True])
def test_optional_variable_may_be_unset_until_it_has_had_a_value(world, is_down):
    variables = world.services["worker"]["environment"] = {"OPTIONAL": None}
    assert is_noted(world, "unset-variables", "OPTIONAL")
    world.deploy()
    variables["OPTIONAL"] = "value"
    world.deploy()
    assert world.plan(project=rollback_target(world.history, None).project, is_rollback=True).questions
    if is_down:
        world.remove("web1", "worker")
    variables["OPTIONAL"] = None
    with pytest.raises(Refused, match="OPTIONAL"):
        world.plan()
    variables.clear()
    assert world.plan().questions


def test_database_that_only_the_source_names_is_reached_once_it_is_published(world):
    assert is_noted(world, "unreachable-peer", "web2", "10.8.0.1:5432:5432")
    world.deploy()
    world.services["db"]["ports"] = [port(5432, "10.8.0.1")]
    assert is_noted(world, "unreachable-peer", "web2", "deploy db")
    world.deploy("db")
    assert "web web1 web2" in world.steps()
    assert names_on_second_host(world) == ["db:10.8.0.1"]
    assert not is_noted(world, "unreachable-peer", "web2")


@pytest.mark.parametrize("published", [port(5432, "127.0.0.1"), port(5432) | {"published": "5433"}])
def test_name_never_leads_to_a_port_that_may_be_of_another_database(world, published):
    world.services["db"]["ports"] = [published]
    assert names_on_second_host(world) == []
    assert is_noted(world, "unreachable-peer", "web2", "db")


def test_own_entry_for_a_name_stays(world):
    world.services["db"]["ports"] = [port(5432)]
    world.services["web"]["extra_hosts"] = ["db=10.9.0.1"]
    assert names_on_second_host(world) == ["db:10.9.0.1"]


def test_container_of_the_last_version_gets_further_names_only_at_its_next_change(world):
    world.deploy()
    for container in world.hosts["web2"].containers:
        del container.labels[PEERS]
    world.services["db"]["ports"] = [port(5432)]
    world.deploy("db")
    assert world.plan().is_empty
    assert is_noted(world, "old-container", "web2", "db")


def test_internal_network_publishes_nothing(world):
    world.services["db"] |= {"ports": [port(5432)], "networks": {"back": None}}
    world.services["web"]["networks"] = {"back": None, "front": None}
    networks = {"back": {"name": "back", "internal": True}, "front": {"name": "front"}}
    plan = world.plan(project=replace(world.project(), networks=networks))
    assert "add db to a network that is not `internal`" in plan.text_of("unreachable-peer")


def test_missing_restart_policy_is_noted(world):
    world.services["db"]["restart"] = world.services["worker"]["restart"] = "always"
    assert is_noted(world, "no-restart-policy", "web")
    world.services["web"]["deploy"] = {"restart_policy": {"condition": "any"}}
    assert not is_noted(world, "no-restart-policy")


def test_site_with_data_is_told_of_its_unused_host_and_of_snapshots(world):
    world.services = {"web": world.services["web"] | {"depends_on": {}}}
    assert not is_noted(world, "no-data-undo")
    world.services["web"]["volumes"] = [volume("media", "/media")]
    assert is_noted(world, "unused-host", "web2", "/media")
    assert not is_noted(world, "no-data-undo"), "a new pulled image takes a snapshot by itself"
    world.images["app"] = replace(world.images["app"], is_built=True)
    assert is_noted(world, "no-data-undo")


def test_app_that_counts_as_data_starts_after_its_database_without_depends_on(world):
    world.images["api"] = replace(world.images["app"], name="api", fingerprint="api")
    api = {"image": "api", "volumes": [volume("media", "/media")], "environment": {"URL": "postgres://db/shop"}}
    world.services = {"api": api, **world.services}
    assert world.steps()[:2] == ["db web1", "api web1"]


def test_rollback_says_that_only_data_has_changed(world):
    world.deploy()
    world.rebuild("postgres")
    world.deploy("db")
    with pytest.raises(Refused, match="rosterctl deploy db"):
        rollback_target(world.history, None)
