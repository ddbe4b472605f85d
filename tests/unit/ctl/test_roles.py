"""`x-rosterd.data`, and what a plan says where a service's role may be wrong."""

from dataclasses import replace

import pytest

from rosterd_ctl.checks.unapplied import misplaced_keys
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.project.model import Image, Kind
from tests.unit.ctl.world import World, bind, volume

STARTED = {"condition": "service_started"}
ROUTE = {"rosterd.hosts": "files.example.org"}


@pytest.fixture
def world(tmp_path):
    """`backend` has uploads and an image of its own, so it is guessed to be data."""
    world = World(tmp_path)
    world.urls = ["web1"]
    world.images |= {name: Image(name, name, (9000,)) for name in ("backend", "minio")}
    world.services["backend"] = {"image": "backend", "volumes": [volume("media", "/m")], "depends_on": {"db": STARTED}}
    return world


@pytest.fixture
def store(world):
    """A MinIO with a route, in the place of `backend`."""
    del world.services["backend"]
    world.services["minio"] = {"image": "minio", "volumes": [volume("media", "/data")], "labels": dict(ROUTE)}
    return world.services["minio"]


def stepped(plan):
    return [step.service.name for step in plan.all_steps]


def kinds(world):
    return {name: service.kind for name, service in world.history.services.items()}


def rollback(world, number=None, **options):
    target = rollback_target(world.history, number).project
    return world.plan(project=target, is_rollback=True, runs_migrations=False, **options)


def rebuild_all(world):
    for image in world.images:
        world.rebuild(image)


# --- the list ------------------------------------------------------------------------------------------------------


def test_only_the_listed_services_are_data(world):
    world.data = ["db"]
    world.deploy()
    rebuild_all(world)
    plan = world.plan()
    assert (stepped(plan), plan.behind, plan.questions) == (["migrate", "web", "worker", "backend"], ["db"], [])
    world.deploy()
    assert stepped(rollback(world)) == ["web", "worker", "backend"]


def test_empty_list_leaves_those_with_their_own_kind(world):
    world.data = []
    world.services["db"]["x-rosterd"] = {"kind": "data"}
    world.deploy()
    assert [name for name, kind in kinds(world).items() if kind is Kind.DATA] == ["db"]


def test_list_that_says_what_was_guessed_changes_nothing(world):
    world.deploy()
    world.data = ["db", "backend", "db"]
    plan = world.plan()
    assert (plan.is_empty, plan.questions, plan.warnings) == (True, [], [])


@pytest.mark.parametrize(
    ("data", "error"),
    [
        ("db", "needs a list"),
        ("null", "needs a list"),
        ({"db": "true"}, "needs a list"),
        ([["db"]], "needs a list"),
        (["db", "redis"], "'redis', which is no service"),
        (["db", "migrate"], "migrate: .*waits for its end"),
        (["db", "worker"], "worker: .*kind is worker"),
        (["backend"], "db: .*5432.*lacks it"),
    ],
)
def test_list_that_cannot_be_meant_is_refused(world, data, error):
    world.data = data
    world.services["worker"]["x-rosterd"] = {"kind": "worker"}
    with pytest.raises(Refused, match=error):
        world.plan()


def test_own_kind_releases_what_looks_like_a_database(world):
    world.data = []
    world.services["db"]["x-rosterd"] = {"kind": "worker"}
    world.deploy()
    assert kinds(world)["db"] is Kind.WORKER


@pytest.mark.parametrize("is_changed", [True, False])
def test_what_was_data_is_released_once_it_is_named_and_never_gets_an_image_from_before(world, is_changed):
    world.deploy()
    world.data = ["db"]
    world.rebuild()
    if is_changed:
        world.rebuild("backend")
    plan = world.plan()
    assert "backend" not in stepped(plan)
    assert "deploy backend" in plan.text_of("half-release" if is_changed else "unlisted-data")
    world.deploy()
    assert kinds(world)["backend"] is Kind.DATA

    assert world.steps("backend") == ["backend web1"]
    world.deploy("backend")
    assert (world.plan().is_empty, world.plan().warnings) == (True, [])
    world.services["backend"]["x-rosterd"] = {"kind": "worker"}
    world.rebuild("backend")
    world.deploy()
    assert stepped(rollback(world)) == ["backend"]
    before_the_list = rollback(world, 1)
    assert ("backend" in stepped(before_the_list)) is not is_changed, "only an image that has run since may return"
    assert before_the_list.services_with("kept-image") == ["backend"] * is_changed


@pytest.mark.usefixtures("store")
def test_checkout_from_before_the_list_does_not_release_listed_data(world):
    world.data = ["db", "minio"]
    world.deploy()
    world.data = None
    for rebuilt in ("app", "minio"):
        world.rebuild(rebuilt)
        assert "minio" not in stepped(world.plan())
        world.deploy()


# --- data with a route ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_listed", [True, False])
def test_data_with_a_route_changes_only_when_named_and_is_never_rolled_back(world, store, is_listed):
    if is_listed:
        world.data = ["db", "minio"]
    else:
        store["x-rosterd"] = {"kind": "data"}
    world.deploy()
    assert kinds(world)["minio"] is Kind.DATA
    world.rebuild("minio")
    assert (world.plan().is_empty, world.plan().behind, world.plan().questions) == (True, ["minio"], [])
    world.rebuild()
    world.deploy()
    world.deploy("minio")
    assert stepped(rollback(world)) == ["web", "worker"]


@pytest.mark.parametrize("is_changed", [True, False])
@pytest.mark.usefixtures("store")
def test_site_that_is_listed_later_is_recorded_as_data_and_keeps_its_container(world, is_changed):
    world.deploy()
    world.rebuild()
    world.rebuild("minio")
    world.deploy()
    assert "minio" in stepped(rollback(world))
    assert stepped(rollback(world, listed_data=["minio"])) == ["web", "worker"], "no deploy has recorded the list yet"

    world.data = ["db", "minio"]
    if is_changed:
        world.rebuild("minio")
    assert (world.plan().is_empty, world.steps()) == (False, [])
    world.deploy()
    assert world.plan().is_empty
    assert kinds(world)["minio"] is Kind.DATA
    assert stepped(rollback(world)) == ["web", "worker"]

    del world.services["minio"]
    world.data = ["db"]
    world.deploy()
    assert "minio" not in stepped(rollback(world, 1))


@pytest.mark.parametrize(
    ("before", "after", "is_refused"),
    [
        ({}, {"rosterd.allow": "10.0.0.0/8"}, True),
        ({}, {"rosterd.rules": "staff"}, True),
        ({}, {"rosterd.enable": "false"}, True),
        ({"rosterd.allow": "10.0.0.1,10.0.0.2"}, {"rosterd.allow": "10.0.0.1"}, True),
        ({"rosterd.allow": "10.0.0.1"}, {"rosterd.allow": "10.0.0.1,10.0.0.2"}, False),
        ({"rosterd.rules": "staff"}, {}, False),
        ({"rosterd.enable": "false"}, {"rosterd.allow": "10.0.0.1"}, False),
    ],
)
def test_new_protection_of_data_is_never_left_unapplied(world, store, before, after, is_refused):
    world.data = ["db", "minio"]
    store["labels"] = ROUTE | before
    world.deploy()
    store["labels"] = ROUTE | after
    assert world.steps("minio") == ["minio web1"]
    if is_refused:
        with pytest.raises(Refused, match="deploy minio"):
            world.plan()
    else:
        assert world.plan().behind == ["minio"]


# --- guesses -------------------------------------------------------------------------------------------------------


def test_first_plan_lists_each_service_in_doubt_and_has_no_finished_line(world):
    world.services["minio"] = {"image": "minio", "volumes": [volume("", "/data")], "labels": ROUTE}
    (note,) = (note.text for note in world.plan().found("guessed-kind") if not note.service)
    assert "`db`, and decide on backend (now data), minio (now site)." in note
    assert "[" not in note
    del world.services["backend"], world.services["minio"]
    assert "guessed-kind" not in world.plan().notes


@pytest.mark.parametrize("has_route", [True, False])
def test_rollback_with_a_list_only_notes_an_older_pulled_image_on_its_own_volume(world, store, has_route):
    world.data = ["db"]
    store["labels"] = ROUTE if has_route else {}
    world.deploy()
    world.rebuild("minio")
    world.deploy()
    world.rebuild()
    world.deploy()
    assert not rollback(world).found("newer-files")
    assert (rollback(world, 1).warnings, rollback(world, 1).services_with("newer-files")) == ([], ["minio"])


@pytest.mark.parametrize("reason", ["built", "kind", "cache", "volume of its app"])
def test_rollback_has_no_warning_where_the_older_image_is_meant(world, store, reason):
    world.data = ["db"]
    world.images["minio"] = replace(world.images["minio"], is_built=reason == "built")
    if reason == "cache":
        store["volumes"] = [volume("media", "/var/cache/nginx")]
    if reason == "volume of its app":
        world.services["worker"]["volumes"] = store["volumes"]
        store["depends_on"] = {"worker": STARTED}
    world.deploy()
    if reason == "kind":
        store["x-rosterd"] = {"kind": "site"}
    world.rebuild("minio")
    world.deploy()
    assert (stepped(rollback(world)), rollback(world).warnings) == (["minio"], [])
    assert "newer-files" not in rollback(world).notes


def test_half_a_release_is_the_first_question_unless_services_are_named(world):
    world.deploy()
    world.rebuild()
    world.deploy()
    rebuild_all(world)
    world.services["web"]["environment"] = {"NEW": "1"}
    plan = world.plan()
    assert "deploy backend`" in plan.text_of("half-release")
    assert plan.questions[0] == "half-release"
    assert not world.plan("worker").questions


def test_half_a_release_has_another_id_in_an_older_history(world):
    world.deploy()
    for service in world.history.services.values():
        del service.definition["x-rosterd"]["asks_if_behind"]
    world.rebuild()
    world.deploy()
    rebuild_all(world)
    assert world.plan().questions == ["unreleased-app"]


@pytest.mark.parametrize(("ports", "questions"), [((), ["half-release"]), ((5432,), [])])
def test_built_service_with_a_volume_may_be_the_app_unless_it_has_a_databases_port(world, ports, questions):
    del world.services["backend"]["depends_on"]
    world.images["backend"] = Image("backend", "backend", ports, is_built=True)
    world.deploy()
    rebuild_all(world)
    assert world.plan().questions == questions


def test_changed_store_is_no_half_release(world):
    del world.services["backend"]["depends_on"]
    world.services["web"]["depends_on"]["backend"] = STARTED
    world.deploy()
    rebuild_all(world)
    plan = world.plan()
    assert (plan.behind, plan.questions) == (["backend", "db"], [])
    assert plan.warnings == ["guessed-data"]
    assert "deploy backend`" in plan.text_of("guessed-data")


@pytest.mark.usefixtures("store")
def test_site_that_may_be_a_store_gets_another_image_only_with_a_warning(world):
    world.services["web"]["depends_on"]["minio"] = STARTED
    world.deploy()
    world.rebuild("minio")
    assert world.plan().services_with("possible-store") == ["minio"]
    world.deploy()
    assert rollback(world).services_with("possible-store") == ["minio"]


# --- fronts, apps and jobs -----------------------------------------------------------------------------------------


@pytest.fixture
def front(world):
    """A Caddy whose file alone names `api`."""
    world.images |= {"caddy": Image("caddy", "caddy", (80,)), "app": replace(world.images["app"], is_built=True)}
    api = {"image": "app", "restart": "always", "depends_on": {"db": STARTED}}
    world.services = {"caddy": {"image": "caddy", "labels": ROUTE}, "api": api, "db": world.services["db"]}
    return world


@pytest.mark.parametrize(
    ("keys", "order"),
    [
        ({}, ["db", "api", "caddy"]),
        ({"environment": {"PUBLIC_URL": "http://caddy/"}}, ["db", "api", "caddy"]),
        ({"depends_on": {"caddy": STARTED}}, ["db", "caddy", "api"]),
    ],
)
def test_app_starts_before_its_front_unless_it_depends_on_it(front, keys, order):
    front.services["api"] |= keys
    assert stepped(front.plan()) == order


def test_running_app_behind_a_front_is_replaced_after_it_and_the_key_is_suggested(front):
    front.deploy()
    front.rebuild()
    front.rebuild("caddy")
    assert stepped(front.plan()) == ["caddy", "api"]
    assert "api" in front.plan().services_with("unheld-requests")


def test_scheduler_that_inherits_the_kind_of_the_app_is_a_question(front):
    front.urls = ["web1", "web2"]
    front.services["api"] = {"image": "app", "x-rosterd": {"kind": "app"}}
    front.services["clock"] = front.services["api"] | {"command": ["tick"]}
    assert front.plan().services_with("inherited-kind") == ["clock"]
    front.deploy()
    front.rebuild()
    assert front.plan().services_with("app-on-each-host") == ["clock"]
    assert not front.plan().questions
    front.services["clock"]["x-rosterd"] = {"kind": "worker"}
    assert "clock web1" in front.steps()


def test_front_that_cannot_reach_its_app_is_a_warning_in_each_plan(front):
    front.urls = ["web1", "web2"]
    del front.services["db"], front.services["api"]["depends_on"]
    (warning,) = front.plan().warnings
    assert front.plan().text_of("unreachable-app").startswith("caddy: on web2 it cannot reach api")
    assert "unreachable-peer" not in front.plan().notes
    front.deploy()
    assert (front.plan().is_empty, front.plan().warnings) == (True, [warning])
    front.services["api"]["x-rosterd"] = {"kind": "app"}
    assert not front.plan().warnings


def test_mounted_code_is_refused_in_the_name_of_the_service_that_mounts_it(world):
    world.services["worker"]["build"] = {"context": str(world.folder)}
    world.services["web"]["volumes"] = [bind(".", "/app")]
    with pytest.raises(Refused, match=r"^web: .*`COPY \. /app`"):
        world.plan()


def test_keys_below_deploy_get_a_warning_with_their_place():
    deploy = {"labels": {"rosterd.allow": "10.0.0.1", "team": "a"}, "x-rosterd": {"kind": "app"}}
    services = {"web": {"deploy": deploy}, "db": {"deploy": {"labels": {"team": "a"}}}, "worker": {}}
    places = [warning.remedy.split()[-1] for warning in misplaced_keys({"services": services})]
    assert places == ["services.web.labels", "services.web.x-rosterd"]
