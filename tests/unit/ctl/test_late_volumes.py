"""A new mount over stored files. `tests/e2e/test_storage.py` has the same on a real engine."""

from contextlib import closing

import pytest

from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.stored_files import new_storage
from rosterd_ctl.project.model import Image, Mount, Service, Storage
from rosterd_ctl.remote.running import Container
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.laptop import simulated_programs
from tests.simulation.releases.late_sequences import LateSequence
from tests.simulation.releases.sequences import violation
from tests.simulation.releases.world import Accident, World
from tests.unit.ctl.world import bind, volume

pytestmark = pytest.mark.stored_data

MEDIA = volume("uploads", "/app/media")


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world, simulated_programs(world):
        world.hosts = ["web1"]
        world.images["app"]["Files"] = {"/app/manage.py": ""}
        yield world


def store(world, *paths, service="web"):
    container = world.web1.docker.running(service)[0]
    for path in paths:
        world.web1.docker.append(container, path, "x")
    return container


def has(world, path, service="web"):
    (container,) = world.web1.docker.running(service)
    return world.web1.docker.path_in(container, path).exists()


def is_refused(command, *ids):
    return command.exit_code == 2 and command.ids >= set(ids)


def test_new_volume_over_stored_files_is_refused_until_down(world):
    world.deploy()
    old = store(world, "/app/media/a.png")
    world.services["web"] |= {"volumes": [MEDIA], "x-rosterd": {"accept": ["/app/media"]}}
    for options in ({}, {"allows_new_data": True}, {"is_dry_run": True}, {"accepted": list(Check)}):
        assert is_refused(world.deploy(**options), "covered-files")
    assert "`rosterctl deploy --copy-data`" in world.command.output
    assert world.web1.docker.running("web") == [old]
    world.down()
    assert world.deploy().exit_code == 0


@pytest.mark.parametrize("answer", ["option", "path"])
def test_other_stored_files_are_a_question_that_yes_does_not_answer(world, answer):
    world.deploy()
    old = store(world, "/app/media/a.png")
    old.files["/app/db.sqlite3"] = old.started_at
    world.services["web"]["volumes"] = [MEDIA]
    for command in (world.deploy(), world.deploy(copies_data=True)):
        assert is_refused(command, "uncopied-files")
        assert command.lines_of("uncopied-files")[0].endswith(": /app/db.sqlite3 [uncopied-files]")
    if answer == "path":
        world.services["web"]["x-rosterd"] = {"accept": ["/app/db.sqlite3"]}
    command = world.deploy(copies_data=True, accepted=[Check.UNCOPIED_FILES] * (answer == "option"))
    assert (command.exit_code, has(world, "/app/media/a.png")) == (0, True), command.output


def test_copy_into_a_mistyped_mount_loses_nothing(world):
    world.deploy()
    store(world, "/app/media/a.png")
    world.services["web"]["volumes"] = [volume("uploads", "/app/meda")]
    assert is_refused(world.deploy(copies_data=True), "uncopied-files")
    del world.services["web"]["volumes"]
    world.build()
    assert world.deploy(copies_data=True).exit_code == 0, "a script with an unchanged file goes on"


def test_wal_is_named_if_its_database_is_unchanged_and_gets_no_copy(world):
    world.images["app"]["Files"]["/app/app.db"] = ""
    world.deploy()
    store(world, "/app/app.db-wal")
    world.services["web"]["volumes"] = [bind("./app.db", "/app/app.db")]
    assert is_refused(world.deploy(copies_data=True), "uncopied-files")


def test_nested_new_mounts_get_each_file_once(world):
    world.deploy()
    store(world, "/data/db", "/data/media/a.png")
    world.services["web"]["volumes"] = [volume("uploads", "/data"), bind("./media", "/data/media")]
    assert world.deploy(copies_data=True).exit_code == 0, world.command.output
    assert has(world, "/data/media/a.png")
    assert [path.name for path in world.web1.docker.path_of("shop_uploads").iterdir()] == ["db"]


@pytest.mark.parametrize(("source", "exit_code"), [("./site/uploads", 0), ("./uploads", 2)])
def test_files_of_an_outer_mount_count_unless_the_new_one_leads_to_them(world, source, exit_code):
    world.services["web"]["volumes"] = [bind("./site", "/site")]
    world.deploy()
    store(world, "/site/uploads/a.png")
    world.services["web"]["volumes"].append(bind(source, "/site/uploads"))
    assert world.deploy().exit_code == exit_code
    assert has(world, "/site/uploads/a.png")


@pytest.mark.parametrize("obstacle", ["anonymous", "replicas", "two hosts", "two services", "migration", "subpath"])
def test_copy_is_refused_unless_one_container_fills_empty_storage(world, obstacle):
    world.services["web"]["scale"] = 2 if obstacle == "replicas" else 1
    world.hosts = ["web1", "web2"] if obstacle == "two hosts" else ["web1"]
    world.deploy()
    old = store(world, "/app/media/a.png")
    mounts = {"anonymous": volume("", "/app/media"), "subpath": MEDIA | {"volume": {"subpath": "a"}}}
    world.services["web"]["volumes"] = [mounts.get(obstacle, MEDIA)]
    if obstacle == "two services":
        store(world, "/app/media/b.png", service="worker")
        world.services["worker"]["volumes"] = [MEDIA]
    if obstacle == "migration":
        world.services["migrate"]["volumes"] = [MEDIA]
    for command in (world.deploy(), world.deploy(copies_data=True)):
        assert is_refused(command, "covered-files")
        assert "`rosterctl deploy --copy-data`" not in command.output
    assert old.is_running


@pytest.mark.parametrize("path", ["/app/media/a.png", "/app/media/a.log", "/app/audit_logs/a", "/site/media/a"])
@pytest.mark.parametrize("is_after_plan", [False, True])
def test_copy_takes_what_is_written_by_the_stop_whatever_its_name(world, path, is_after_plan):
    world.services["web"]["volumes"] = [bind("./site", "/site")]
    world.deploy()
    world.services["worker"]["volumes"] = [volume("uploads", path.rpartition("/")[0])]
    world.services["web"]["volumes"] += world.services["worker"]["volumes"]
    write = Accident("SERVICE" if is_after_plan else 0, lambda: store(world, path))
    command = world.deploy(copies_data=True, accidents=[write])
    assert (command.exit_code, has(world, path)) == (0, True), command.output


def test_folder_with_only_the_old_images_files_is_not_copied(world):
    world.deploy()
    del store(world, "/app/media/logo.png").files["/app/media/logo.png"]
    world.services["web"]["volumes"] = [MEDIA]
    assert (world.deploy(copies_data=True).exit_code, has(world, "/app/media/logo.png")) == (0, False)


@pytest.mark.parametrize(("writers", "exit_code", "check"), [(0, 0, "unfilled-mount"), (2, 2, "covered-files")])
def test_obstacle_is_told_once_and_refuses_only_for_a_known_file(world, writers, exit_code, check):
    world.services["web"]["scale"] = 3
    world.deploy()
    for container in world.web1.docker.running("web")[1 : 1 + writers]:
        world.web1.docker.append(container, "/app/media/a.png", "x")
    world.services["web"]["volumes"] = [MEDIA]
    command = world.deploy(copies_data=True)
    assert (command.exit_code, len(command.lines_of(check))) == (exit_code, 1), command.output


def test_new_version_does_not_start_after_an_interrupted_copy(world):
    def interrupt():
        world.cancel()
        world.web1.docker.on_start = started.append
        world.scheduler.sleep(1)

    world.deploy()
    old, started = store(world, "/app/media/a.png"), []
    world.services["web"]["volumes"] = [MEDIA]
    assert world.deploy(copies_data=True, accidents=[Accident("web: copying", interrupt)]).exit_code == 1
    assert [container for container in started if container.command == "web"] == [old]
    assert world.served() == {"app1"}


@pytest.mark.parametrize(
    ("storage", "target"), [(Storage.SEEDED, "/db.sqlite3"), (Storage.VOLUME, "/data"), (Storage.SEEDED, "/app.conf")]
)
def test_possible_database_is_not_advised_to_be_read_only_or_shared(storage, target):
    reason = Service("web", {}, Image("app", "2"), (Mount(storage, "source", target),)).stop_first_reason
    assert (target in reason, "start-first" in reason, ":ro" in reason) == (True, False, target == "/app.conf")


def test_worker_that_starts_later_shares_the_copy(world):
    world.deploy()
    store(world, "/app/media/a.png")
    world.services["web"]["volumes"] = world.services["worker"]["volumes"] = [MEDIA]
    assert world.deploy(copies_data=True).exit_code == 0
    assert has(world, "/app/media/a.png", service="worker")


def test_storage_that_gets_a_file_after_the_plan_is_not_overwritten(world):
    def fill():
        world.web1.docker.path_of("shop_uploads").mkdir(parents=True, exist_ok=True)
        (world.web1.docker.path_of("shop_uploads") / "a.png").write_text("theirs")

    world.deploy()
    old = store(world, "/app/media/a.png")
    world.services["web"]["volumes"] = [MEDIA]
    assert world.deploy(copies_data=True, accidents=[Accident("web: copying", fill)]).exit_code == 1
    assert world.web1.docker.running("web") == [old]
    assert (world.web1.docker.path_of("shop_uploads") / "a.png").read_text() == "theirs"


def test_undo_returns_to_the_same_container_and_names_the_copy(world):
    world.deploy()
    old = store(world, "/app/media/a.png")
    world.services["web"]["volumes"] = [MEDIA]
    world.build(web=Behaviour.CRASHES)
    command = world.deploy(copies_data=True)
    assert (command.exit_code, world.web1.docker.running("web")) == (1, [old])
    assert "shop_uploads on web1" in command.output.rpartition("now:")[2]
    assert is_refused(world.deploy(copies_data=True), "blocked-copy")
    assert "--accept replaced-files`" in world.command.output
    assert is_refused(world.deploy(), "replaced-files")

    store(world, "/app/more/b.png")
    world.services["web"]["volumes"].append(bind("./more", "/app/more"))
    assert is_refused(world.deploy(copies_data=True), "blocked-copy")
    assert "--accept replaced-files`" not in world.command.output, "that command would be refused"


def test_worker_that_a_warden_has_taken_back_keeps_its_later_files(world):
    world.deploy()
    old = store(world, "/app/media/a.png", service="worker")
    world.services["worker"]["volumes"] = [MEDIA]
    has_passed = Accident(lambda: world.history().releases[-1].outcome == "finishing", world.kill)
    world.deploy(copies_data=True, accidents=[has_passed])
    world.wait(70)
    assert store(world, "/app/media/later.png", service="worker") is old
    assert is_refused(world.deploy(copies_data=True), "blocked-copy")
    assert has(world, "/app/media/later.png", service="worker")


def test_new_volume_of_an_image_is_not_refused():
    service = Service("web", {}, Image("app", "2", volumes=("/uploads",)), (Mount(Storage.VOLUME, "", "/uploads"),))
    assert not list(new_storage(service, service.mounts, Container("1", "web", {})))


@pytest.mark.parametrize("seed", range(1, 5))
def test_copy_that_meets_an_accident_keeps_each_write(seed):
    if broken := violation(seed, LateSequence):
        pytest.fail(broken)
