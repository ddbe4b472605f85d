"""Who owns a file, where a path of the laptop lies, and what a running service keeps."""

from dataclasses import replace
from functools import partial

import pytest

from rosterd_ctl.planning.carry_over import has_been_open, keep_private_modes
from rosterd_ctl.planning.local_paths import fixed_places
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.project.model import Image, LocalPath, Mount, Project, Service, Storage
from rosterd_ctl.project.ownership import ownership_of, with_owners
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote.running import DETAILS
from tests.unit.ctl.world import World, bind

PROXY = {"HTTP_PROXY": "http://me:secret@proxy"}


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def alter(world, service, **fields):
    """Make a service's container one of 0.5.0."""
    (container,) = world.hosts["web1"].of(service)
    labels = {label: value for label, value in container.labels.items() if label != DETAILS}
    world.remove("web1", service)
    world.change("web1", containers=(*world.hosts["web1"].containers, replace(container, labels=labels, **fields)))


def next_worker(world):
    return world.plan().definitions.document(world.hosts["web1"], 2)["services"]["worker"]


@pytest.mark.parametrize(
    ("storage", "mode", "access", "users", "expected"),
    [
        (Storage.SHIPPED, 0o644, {}, [8], None),
        (Storage.SHIPPED, 0o600, {}, [8], (8, 0o600)),
        (Storage.SHIPPED, 0o600, {}, [0], (0, 0o600)),
        (Storage.SHIPPED, 0o644, {"mode": 0o400}, [0], (0, 0o400)),
        (Storage.SHIPPED, 0o644, {"mode": 0o400}, [8], (8, 0o400)),
        (Storage.SHIPPED, 0o644, {"uid": 9, "mode": 0o400}, [0], (9, 0o400)),
        (Storage.SHIPPED, 0o644, {"uid": 9, "mode": 0o400}, [8], (8, 0o400)),
        (Storage.SHIPPED, 0o644, {"uid": 9, "mode": 0o440}, [8], (9, 0o440)),
        (Storage.SEEDED, 0o644, {}, [0], None),
        (Storage.SEEDED, 0o600, {}, [8], (8, 0o600)),
        (Storage.SEEDED, 0o600, {}, [0, 8], (8, 0o600)),
        (Storage.SEEDED, 0o600, {}, [0], (0, 0o600)),
        (Storage.SEEDED, 0o644, {}, [8, 9], (8, 0o666)),
    ],
)
def test_private_file_keeps_its_mode_and_belongs_to_its_reader(storage, mode, access, users, expected):
    mount = Mount(storage, "key", "/key", storage is Storage.SEEDED, access=access, modes={"content": mode})
    services = {str(uid): Service(str(uid), {}, Image("app", "one"), (mount,)) for uid in users}
    project = with_owners(Project("shop", services), lambda name: (int(name), int(name)), lambda *_: False)
    for service in project.services.values():
        owned = ownership_of(service, mount)
        assert (owned and (owned.uid, owned.modes["content"])) == expected


@pytest.mark.parametrize("is_of_old_client", [True, False])
def test_required_source_waits_only_with_an_old_container(world, is_of_old_client):
    world.services["worker"]["volumes"] = [bind("/disk", "/data")]
    world.deploy()
    if is_of_old_client:
        alter(world, "worker")
    world.services["worker"]["volumes"][0]["bind"] = {"create_host_path": False}
    assert world.plan().is_empty == is_of_old_client
    assert ("old-container" in world.plan().notes) == is_of_old_client
    assert next_worker(world)["volumes"][0]["bind"] == {"create_host_path": False}


def test_volume_that_hides_a_borrowed_one_goes_at_the_next_change(world):
    world.images["backup"] = Image("backup", "b", volumes=("/pg", "/own"))
    world.services["worker"] = {"image": "backup", "volumes_from": ["db:ro"]}
    world.deploy()
    alter(world, "worker", mounts={"/pg": Mount(Storage.VOLUME, "empty", "/pg")})
    world.change("web1", volumes={"empty": {}})
    assert world.plan("worker").is_empty
    assert "volumes_from" in world.plan().text_of("old-container")
    assert [volume["target"] for volume in next_worker(world)["volumes"]] == ["/own"]


def test_running_service_keeps_the_clients_proxy_until_the_file_decides(world):
    world.deploy()
    alter(world, "worker", environment=PROXY)
    plan = world.plan()
    assert plan.is_empty
    assert "HTTP_PROXY" in plan.text_of("client-proxy")
    assert "secret" not in plan.text_of("client-proxy")
    assert next_worker(world)["environment"] == PROXY
    world.services["worker"]["environment"] = {"HTTP_PROXY": ""}
    assert next_worker(world)["environment"] == {"HTTP_PROXY": ""}


def test_proxy_that_leaves_the_file_is_not_kept(world):
    world.services["worker"]["environment"] = PROXY
    world.deploy()
    del world.services["worker"]["environment"]
    assert next_worker(world)["environment"] == {}


def test_data_stays_in_the_home_of_whoever_has_deployed_first(world):
    world.services["worker"]["volumes"] = [bind("/home/ann/data", "/data")]
    world.deploy()
    world.change("web1", volumes={"shop_db": {"Options": {"device": "/home/ann/shop/db"}}})
    running, inside, existing, new = (
        LocalPath(f"~/{name}", f"/home/bob/{name}", "worker", f"/{name}") for name in ("data", "data/in", "old", "new")
    )
    device = LocalPath("db", "/home/bob/shop/db", volume="shop_db")
    paths = [running, inside, existing, new, device]
    assert fixed_places(paths, list(world.hosts.values()), world.history, lambda path: path == "/home/bob/old") == {
        running: "/home/ann/data",
        inside: "/home/ann/data/in",
        existing: "/home/bob/old",
        device: "/home/ann/shop/db",
    }


@pytest.mark.parametrize(
    ("source", "read_only", "storage"),
    [(".aws", True, Storage.PATH), (".aws/key", False, Storage.PATH), (".aws", False, Storage.DATA)],
)
def test_nothing_is_sent_from_the_home_folder(tmp_path, source, read_only, storage):
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/key").write_text("private")
    config, written = (
        {"services": {"app": {"volumes": [bind(f"{home}/{source}", "/x", read_only=read_only)]}}}
        for home in (tmp_path, "$HOME")
    )
    sources = Sources(config, written, str).with_places({})
    assert not sources.archives
    assert [mount.storage for mount in sources.mounts["app"]] == [storage]


def test_relative_folder_need_not_exist_before_the_first_deploy(world):
    world.services["worker"]["volumes"] = [bind("./data", "/data") | {"bind": {"create_host_path": False}}]
    assert not world.project().services["worker"].required_mounts


def test_waiting_correction_is_no_version_to_roll_back_to(world):
    world.services["worker"]["volumes"] = [bind("/disk", "/data")]
    world.deploy()
    world.rebuild()
    world.deploy()
    alter(world, "worker")
    world.services["worker"]["volumes"][0]["bind"] = {"create_host_path": False}
    world.rebuild("postgres")
    world.deploy("db")
    assert rollback_target(world.history, None).release.number == 1


def test_secret_whose_mode_was_ignored_stays_readable_until_that_is_edited(world):
    def released_mode():
        was_open = partial(has_been_open, list(world.hosts.values()), world.history)
        world.rebuild()
        project = with_owners(world.project(), lambda _: (0, 0), was_open)
        world.deploy(project=project)
        worker = project.services["worker"]
        return ownership_of(worker, *worker.mounts).modes["content"]

    use = {"source": "key", "uid": "1000", "mode": 0o400}
    world.secrets["key"] = {"content": "text"}
    world.services["worker"]["secrets"] = [use]
    world.deploy()
    alter(world, "worker")
    assert [released_mode(), released_mode()] == [0o444, 0o444]
    use["gid"] = "1000"
    assert [released_mode(), released_mode()] == [0o400, 0o400]


def test_key_stays_private_when_a_colleagues_clone_has_it_open(world):
    world.services["worker"]["volumes"] = [bind("./key", "/key", read_only=True)]
    (world.folder / "key").write_text("private")
    for mode in (0o600, 0o644):
        (world.folder / "key").chmod(mode)
        project = with_owners(keep_private_modes(world.project(), world.history), lambda _: (8, 8), lambda *_: False)
        worker = project.services["worker"]
        assert ownership_of(worker, *worker.mounts).modes == {"content": 0o600}
        world.deploy(project=project)


def test_chmod_is_a_change_for_a_file_that_only_root_can_read(world):
    def project():
        return with_owners(keep_private_modes(world.project(), world.history), lambda _: (0, 0), lambda *_: False)

    world.services["worker"]["volumes"] = [bind("./public", "/srv", read_only=True)]
    folder = world.folder / "public/keys"
    folder.mkdir(parents=True)
    (folder / "key").write_text("private")
    world.deploy(project=project())
    first = world.history.current
    folder.chmod(0o700)
    plan = world.plan(project=project())
    assert ([service.name for service in plan.created], plan.questions) == (["migrate", "worker"], [])
    assert "/srv/keys/" in plan.text_of("private-file")
    world.deploy(project=project())
    assert world.plan(project=project()).is_empty

    folder.chmod(0o755)
    for plan in (world.plan(project=project()), world.plan(project=first, is_rollback=True)):
        assert "/srv/keys/" in plan.text_of("lost-protection")
