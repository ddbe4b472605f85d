"""A deploy leaves nothing more open than its file says, and takes no other project's requests unasked."""

import pytest

from rosterd_ctl.checks import shared_routes
from rosterd_ctl.errors import Refused
from rosterd_ctl.remote.serving import Serving, Stranger
from tests.unit.ctl.world import World, port, volume

ALL = "0.0.0.0"  # noqa: S104
RANDOM = {"target": 5432}


@pytest.fixture
def world(tmp_path):
    world = World(tmp_path)
    world.urls = ["web1"]
    return world


@pytest.mark.parametrize(
    ("before", "after", "is_refused"),
    [
        ([port(5432)], [], True),
        ([port(5432)], [port(5432, "127.0.0.1")], True),
        ([port(5432, "10.8.0.1")], [port(5432, "127.0.0.1")], True),
        ([RANDOM], [], True),
        ([port(5432)], [port(5432, ALL)], False),
        ([port(5432, "10.8.0.1")], [port(5432)], False),
        ([port(5432, "127.0.0.1")], [], False),
        ([RANDOM], [RANDOM, port(5433)], False),
    ],
)
def test_port_of_a_data_service_is_not_left_open(world, before, after, is_refused):
    world.services["db"]["ports"] = before
    world.deploy()
    world.services["db"]["ports"] = after
    if is_refused:
        with pytest.raises(Refused, match=r"(?s)\[unapplied-protection\].*`rosterctl deploy db`"):
            world.plan()
    else:
        assert world.plan().is_empty
    assert world.steps("db") == ["db web1"]
    assert world.plan(project=world.history.current, is_rollback=True).is_empty


def test_advice_names_each_service_whose_port_closes(world):
    world.services["db"]["ports"] = [port(5432)]
    world.services["other"] = {"image": "postgres", "volumes": [volume("media", "/pg")], "ports": [port(5433)]}
    world.deploy()
    del world.services["db"]["ports"], world.services["other"]["ports"]
    with pytest.raises(Refused, match="`rosterctl deploy db other`"):
        world.plan("db")
    world.deploy("db", "other")


@pytest.mark.parametrize("label", ["rosterd.rules", "rosterd.allow", "rosterd.admin.rules"])
def test_protection_below_deploy_refuses_only_a_deploy(world, label):
    world.services["web"]["deploy"] = {"labels": {label: "staff", "rosterd.check": "/"}}
    with pytest.raises(Refused, match=f"{label} below deploy.labels"):
        world.plan()
    assert world.steps(is_rollback=True)


def test_label_below_deploy_that_opens_nothing_passes(world):
    world.services["web"]["deploy"] = {"labels": {"rosterd.rules": "staff", "rosterd.check": "/"}}
    world.services["web"]["labels"]["rosterd.rules"] = "staff"
    assert world.steps()


@pytest.mark.parametrize(
    ("host", "tags", "asks"),
    [
        ("web2", {"role": "store", "hosts": "www.example.org,shop.example.org"}, True),
        ("web2", {"role": "store"}, True),
        ("web1", {"role": "store", "hosts": "other.example.org"}, True),
        ("web2", {"role": "store", "hosts": "other.example.org"}, False),
        ("web1", {"role": "other", "hosts": "other.example.org"}, False),
    ],
)
def test_site_of_another_project_is_joined_only_after_a_question(world, host, tags, asks):
    def found():
        world.rebuild()
        serving = Serving(strangers=(Stranger("production", host, tags),))
        return list(shared_routes.findings(world.plan().proposal, serving))

    world.services["web"]["labels"]["rosterd.role"] = "store"
    assert bool(found()) == asks
    world.deploy()
    assert not found()
