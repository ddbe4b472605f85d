"""What `deploy --copy-data` plans to copy, and what it refuses."""

from dataclasses import replace

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.moves import copies_of, hosts_after, ledger_after, plan_moves
from rosterd_ctl.planning.plan import Planner, Request
from rosterd_ctl.project.model import Mount, Storage
from rosterd_ctl.remote.running import Container
from rosterd_ctl.state.ledger import Data, Ledger
from tests.support.plans import CheckedPlan
from tests.unit.ctl.world import World, port, volume

ANONYMOUS = "a" * 64


@pytest.fixture
def world(tmp_path):
    """The shop has run on web1, and is down. The file places its database on web2."""
    world = World(tmp_path)
    world.urls = ["web1"]
    world.images["postgres"] = replace(world.images["postgres"], volumes=("/cache",))
    world.deploy()
    recorded = {"db": {"/pg": "shop_db", "/cache": ANONYMOUS}}
    world.change("web1", containers=(), data=recorded, volumes={"shop_db": {"Driver": "local", "Options": None}})
    world.services["db"] |= {"x-rosterd": {"hosts": ["web2"]}, "ports": [port(5432, "10.8.0.2")]}
    return world


def moves_in(world):
    hosts = list(world.hosts.values())
    definitions = Planner(Request(world.project(), world.urls), hosts, world.history).definitions
    return plan_moves(definitions, hosts, world.history)


def plan_with_moves(world):
    request = Request(world.project(), world.urls, moves=moves_in(world))
    return CheckedPlan(request, hosts_after(request.moves, list(world.hosts.values()), request.project), world.history)


def test_service_starts_on_its_copies_without_a_question(world):
    copies = [(str(copy.source), str(copy.destination)) for copy in copies_of(moves_in(world))]
    assert copies == [(f"{name} on web1", f"{name} on web2") for name in (ANONYMOUS, "shop_db")]
    plan = plan_with_moves(world)
    (web2,) = plan.definitions.placement.hosts["db"]
    assert not plan.questions
    assert {each["name"] for each in plan.definitions.document(web2, 2)["volumes"].values()} == {ANONYMOUS, "shop_db"}


def test_ledger_knows_the_copies_and_the_image_that_wrote_them(world):
    data = Data(dict(world.hosts["web1"].data["db"]), "pg")
    ledger = ledger_after(moves_in(world), Ledger(data={"web1": {"db": data}}))
    assert ledger.data == {"web1": {"db": data}, "web2": {"db": data}}


def test_deleted_old_copy_on_the_new_host_is_no_obstacle(world):
    world.change("web2", data={"db": {"/pg": "shop_db"}}, missing=frozenset({"shop_db"}))
    assert not plan_with_moves(world).questions


def test_data_without_a_mount_is_asked_about(world):
    world.services["db"]["volumes"] = [volume("media", "/elsewhere")]
    (question,) = map(str, plan_with_moves(world).found("abandoned-data"))
    assert "shop_db" in question


def test_leaving_data_is_asked_about_also_if_the_service_is_not_started(world):
    world.services["other"] = {"image": "app"}
    for named in ((), ("other",)):
        (question,) = map(str, world.plan(*named).found("abandoned-data"))
        assert "--copy-data" in question


@pytest.mark.parametrize("host", ["web1", "web2"])
def test_running_writer_on_either_host_is_refused(world, host):
    writer = Container("1", "stranger", {}, mounts={"/x": Mount(Storage.VOLUME, "shop_db", "/x")})
    world.change(host, neighbours=(writer,))
    with pytest.raises(Refused, match="stranger"):
        moves_in(world)
    world.change(host, neighbours=(replace(writer, status="exited"),))
    assert moves_in(world)


def test_lost_original_is_refused(world):
    world.change("web1", missing=frozenset({"shop_db"}))
    with pytest.raises(Refused, match="shop_db is gone"):
        moves_in(world)
    del world.hosts["web1"]
    world.urls = ["web2"]
    with pytest.raises(Refused, match="web1, which does not respond"):
        moves_in(world)
