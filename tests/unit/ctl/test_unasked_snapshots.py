"""A pulled site gets a new image, and its file has no `snapshot`."""

import pytest

from rosterd_ctl.commands import needs
from rosterd_ctl.planning import unasked_snapshots
from rosterd_ctl.planning.one_off import one_off
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import UPLOADS, Accident
from tests.unit.ctl.copying import LABELS, SNAPSHOTS
from tests.unit.ctl.world import World, bind, port, volume


@pytest.fixture
def world(copying_world):
    """Only the image `db` counts as pulled."""
    world = copying_world
    world.ports["db"] = (8000,)
    world.services = {"web": {"image": "db", "labels": LABELS, "volumes": [UPLOADS]}}
    assert world.deploy().exit_code == 0, world.command.output
    return world


def data_of(world):
    return sorted(path.name for path in world.web1.docker.path_of("shop_uploads").iterdir())


def test_failed_image_is_undone_with_its_data(world):
    world.build("db", web=Behaviour.FAILS_CHECKS)
    assert (world.deploy().exit_code, world.running("web"), data_of(world)) == (1, ["db1"], ["db1"])


@pytest.mark.parametrize("obstacle", ["size", "files", "room", "copy"])
def test_snapshot_that_cannot_be_taken_fails_no_deploy(world, monkeypatch, obstacle):
    (world.web1.docker.path_of("shop_uploads") / "db1").write_text("rows")
    if obstacle == "size":
        monkeypatch.setattr(unasked_snapshots, "MAX_BYTES", 3)
    elif obstacle == "files":
        monkeypatch.setattr("rosterd_node.lock.snapshots.FEW_FILES", 0)
    elif obstacle == "room":
        monkeypatch.setattr("rosterd_node.lock.snapshots.SPARE_BYTES", 10**18)
    else:
        world.is_disk_full = lambda: True
    world.build("db")
    assert (world.deploy().exit_code, world.running("web")) == (0, ["db2"]), world.command.output
    assert not list(world.web1.docker.path_of(SNAPSHOTS).glob("[0-9]*"))


def test_no_job_starts_while_the_snapshot_could_take_its_writes_back(world):
    world.build("db")
    world.deploy(accidents=[Accident("took snapshot", world.kill)])
    world.wait(60)

    def job(*, is_locked):
        def plan(session):
            seen = session.survey()
            one_off("web", seen.states, seen.history, (), has_command=True, is_locked=is_locked)

        return world.run(needs.EXEC, plan).exit_code

    assert (job(is_locked=True), job(is_locked=False)) == (2, 0)


@pytest.mark.parametrize(
    ("keys", "others", "expected"),
    [
        ({}, {}, True),
        ({"x-rosterd": {"snapshot": "false"}}, {}, False),
        ({"deploy": {"update_config": {"order": "start-first"}}}, {}, False),
        ({"environment": {"URL": "postgres://db.example.org/shop"}}, {}, False),
        ({"ports": [port(2222)]}, {}, False),
        ({"volumes": [volume("media", "/var/cache")]}, {}, False),
        ({"volumes": [volume("media", "/data"), bind("/srv/photos", "/photos")]}, {}, False),
        ({}, {"db": {"image": "postgres", "volumes": [volume("db", "/pg")]}}, False),
    ],
)
def test_only_a_new_image_that_nothing_hinders_takes_one(tmp_path, keys, others, expected):
    world = World(tmp_path)
    world.services = {
        "web": {"image": "app", "labels": LABELS, "volumes": [volume("media", "/data")], **keys},
        **others,
    }
    world.deploy()
    world.services["web"]["command"] = ["other"]
    assert [step.tries_snapshot for step in world.plan().steps] == [False]
    world.rebuild()
    assert [step.tries_snapshot for step in world.plan().steps] == [expected]
