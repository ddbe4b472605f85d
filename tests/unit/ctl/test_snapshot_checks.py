"""A snapshot is refused if it could take back what somebody else writes."""

from dataclasses import replace

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.snapshot_checks import bypass, sources_of
from rosterd_ctl.project.model import Mount, Storage
from rosterd_ctl.remote.running import ONE_OFF, PROJECT, Container, lock_name, project_folder
from tests.unit.ctl.world import World, bind, port, volume


@pytest.fixture
def world(tmp_path):
    world = World(tmp_path)
    world.services["web"] |= {
        "x-rosterd": {"snapshot": "true"},
        "volumes": [volume("media", "/m"), bind("./up", "/up")],
    }
    return world


@pytest.mark.parametrize(
    ("service", "mount", "cause"),
    [
        ("web", bind("/srv/data", "/srv"), "host path /srv/data"),
        ("worker", volume("media", "/m"), "what worker writes"),
        ("worker", bind("./up/small", "/small"), "what worker writes"),
        ("migrate", volume("media", "/m"), "migrate would change"),
    ],
)
def test_a_mount_is_refused_until_it_is_read_only(world, service, mount, cause):
    mounts = world.services[service].setdefault("volumes", [])
    mounts.append(mount)
    with pytest.raises(Refused, match=cause):
        world.plan()
    mounts[-1] = mount | {"read_only": True}
    assert world.steps()


@pytest.mark.parametrize("keys", [{"external": True}, {"driver": "nfs"}, {"driver_opts": {"o": "bind"}}])
def test_a_volume_has_to_be_plain(world, keys):
    project = world.project()
    project.volumes["shop_media"].update(keys)
    with pytest.raises(Refused, match=r"cannot take back .*shop_media"):
        world.plan(project=project)


def test_a_running_neighbour_counts_but_not_the_lock(world):
    cron = Container("1", "cron", {}, mounts={"/x": Mount(Storage.PATH, project_folder("shop"), "/x")})
    world.change("web1", neighbours=(cron,))
    with pytest.raises(Refused, match="cron on web1"):
        world.plan()
    world.change("web1", neighbours=(replace(cron, status="exited"), replace(cron, name=lock_name("shop"))))
    assert world.steps()


def test_refusal_names_the_command_that_ends_another_projects_job(world):
    mounts = {"/x": Mount(Storage.PATH, project_folder("shop"), "/x")}
    world.change("web1", neighbours=(Container("1", "job", {PROJECT: "blog", ONE_OFF: "True"}, mounts=mounts),))
    with pytest.raises(Refused, match=r"`rosterctl run -p blog --on \S*web1 --stop job`"):
        world.plan()


def test_a_folder_within_another_is_copied_once():
    paths = ("/a", "/a/b", "/ab", "/app.sock")
    assert sources_of(Mount(Storage.PATH, path, path) for path in paths) == ["/a", "/ab"]


@pytest.mark.parametrize(
    ("service", "keys"),
    [
        ("web", {}),
        ("web", {"ports": [port(22)]}),
        ("web", {"network_mode": "host"}),
        ("worker", {"environment": {"API": "http://web:8000/"}}),
    ],
)
def test_ways_past_the_balancer(world, service, keys):
    world.services[service] |= keys
    project = world.project()
    assert bool(bypass(project, project.services["web"])) == bool(keys)
