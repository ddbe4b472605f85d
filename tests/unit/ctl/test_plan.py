"""What a deploy does, refuses and asks, and that data stays where it is."""

from dataclasses import replace

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.plan import Action
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.project.model import Image, Mount, Port, Storage
from rosterd_ctl.remote.running import CONFIG_HASH, Container
from rosterd_ctl.state.drift import drift
from rosterd_ctl.state.history import RESTORABLE, Outcome
from rosterd_ctl.state.history_format import parse_history
from tests.unit.ctl.world import World, bind, port, volume

RELEASE = ["migrate web1", "web web1 web2", "worker web1"]


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


@pytest.fixture
def running(world):
    world.deploy()
    return world


def test_first_release_starts_everything_and_the_next_only_what_differs(world):
    assert world.steps() == ["db web1", *RELEASE]
    world.deploy()
    assert world.plan().is_empty
    world.rebuild()
    assert world.steps() == RELEASE


def test_named_service_leaves_the_others_behind_and_says_so(running):
    running.rebuild()
    assert running.plan("web").behind == ["worker"]
    running.deploy("web")
    assert running.steps() == ["migrate web1", "worker web1"]


def test_data_service_changes_only_when_named(running):
    running.rebuild("postgres")
    assert (running.steps(), running.plan().behind, running.steps("db")) == ([], ["db"], ["db web1"])
    running.change(
        "web1", containers=tuple(replace(each, status="exited") for each in running.hosts["web1"].containers)
    )
    assert running.plan().steps[0].action is Action.RESUME


def test_plan_speaks_of_a_replacement_only_where_there_is_a_container(running):
    running.rebuild("postgres")
    running.services["cache"] = {"image": "postgres", "volumes": [volume("media", "/pg")]}
    left = running.plan("web").left
    assert {name for name, reason in left.items() if "replaces" in reason} == {"db"}
    assert "`rosterctl deploy cache` starts" in left["cache"]


def test_missing_dependency_starts_before_the_site(running):
    running.services["cache"] = {"image": "postgres", "x-rosterd": {"hosts": ["web1", "web2"]}}
    running.services["web"]["depends_on"]["cache"] = {"condition": "service_started"}
    running.rebuild()
    assert running.steps("web") == ["migrate web1", "cache web1 web2", "web web1 web2"]


def test_rollback_runs_no_migration_and_leaves_data_alone(running):
    running.rebuild()
    running.rebuild("postgres")
    running.deploy()
    running.deploy("db")
    found = rollback_target(running.history, None)
    release, project = found.release, found.project
    assert release.number == 1
    assert running.steps(project=project, is_rollback=True, runs_migrations=False) == RELEASE[1:]


def test_containers_of_a_release_that_was_not_kept_are_noticed_and_replaced(running):
    running.rebuild()
    running.deploy(outcome=Outcome.UNDONE)
    assert len(list(drift(list(running.hosts.values()), running.history))) == 3
    assert running.steps() == RELEASE


def test_replica_that_is_missing_on_one_host_is_noticed(running):
    running.remove("web2", "web")
    (problem,) = drift(list(running.hosts.values()), running.history)
    assert "web2" in problem


def test_unchanged_container_of_plain_compose_keeps_running(world):
    world.run("web1", "worker", labels={CONFIG_HASH: "same"}, image_id="id")
    world.change("web1", fingerprints={"id": "one"})
    assert "worker web1" not in world.steps(config_hashes={"worker": "same"})
    world.rebuild()
    assert "worker web1" in world.steps(config_hashes={"worker": "same"})


def test_service_that_left_the_file_needs_a_question_unless_its_profile_is_off(running):
    del running.services["worker"]
    assert (running.plan().removed, running.plan().questions) == (["worker"], ["removed-service"])
    assert running.plan(inactive={"worker"}).is_empty


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.parametrize("after", [{"KEY": "dev-value"}, {}])
def test_changed_variable_is_asked_about_by_its_name_alone(world, after, is_down):
    world.services["worker"]["environment"] = {"KEY": "real-value"}
    world.deploy()
    if is_down:
        world.remove("web1", "worker")
    world.services["worker"]["environment"] = after
    assert world.plan().questions == ["variables"]
    question = world.plan().text_of("variables")
    assert "KEY" in question
    assert "-value" not in question


@pytest.mark.parametrize(
    ("before", "after", "is_asked"),
    [
        ({"rosterd.rules": "staff"}, {}, True),
        ({"rosterd.rules": "staff,limit"}, {"rosterd.rules": "limit"}, True),
        ({"rosterd.rules": "staff"}, {"rosterd.rules": "limit,staff"}, False),
        ({"rosterd.allow": "10.0.0.0/24"}, {}, True),
        ({"rosterd.allow": "10.0.0.0/24"}, {"rosterd.allow": "10.0.0.0/8"}, True),
        ({"rosterd.allow": "10.0.0.1,10.0.0.2"}, {"rosterd.allow": "10.0.0.1"}, False),
        ({}, {"rosterd.allow": "10.0.0.1"}, False),
    ],
)
def test_release_that_may_open_a_site_is_asked_about(world, before, after, is_asked):
    labels = world.services["web"]["labels"]
    world.services["web"]["labels"] = labels | before
    world.deploy()
    world.services["web"]["labels"] = labels | after
    assert set(world.plan().questions) == ({"lost-protection"} if is_asked else set())


def test_changed_secret_is_asked_about(world):
    world.secrets["key"], world.services["web"]["secrets"] = {"content": "one"}, [{"source": "key"}]
    world.deploy()
    world.rebuild()
    assert not world.plan().questions
    world.secrets["key"] = {"content": "two"}
    assert "/run/secrets/key" in world.plan().text_of("secrets")


@pytest.mark.parametrize(
    ("keys", "stops_first"),
    [
        ({}, False),
        ({"container_name": "shop"}, True),
        ({"container_name": "shop", "deploy": {"update_config": {"order": "start-first"}}}, False),
        ({"ports": [port(2222)]}, True),
        ({"ports": [{"target": 8000, "protocol": "tcp"}]}, False),
        ({"deploy": {"update_config": {"order": "stop-first"}}}, True),
        ({"volumes": [volume("media", "/media")]}, True),
        ({"volumes": [volume("media", "/media")], "deploy": {"update_config": {"order": "start-first"}}}, False),
    ],
)
def test_site_that_must_run_once_is_stopped_first(world, keys, stops_first):
    world.services["web"] |= keys
    assert bool(world.project().services["web"].stop_first_reason) == stops_first


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"labels": {"rosterd.hosts": "shop", "rosterd.middlewares": "auth"}}, "rosterd.rules"),
        ({"labels": {"rostred.hosts": "shop"}}, "rosterd.hosts"),
        ({"labels": {"rosterd.hosts": "taken.example.org"}}, "blog"),
        ({"container_name": "blog"}, "container_name"),
        ({"ports": [port(80)]}, "balancer"),
        ({"network_mode": "host"}, "network_mode"),
        ({"post_start": [{"command": "true"}]}, "post_start"),
        ({"volumes": [bind("missing.conf", "/etc/conf", read_only=True)]}, "missing.conf"),
        ({"environment": {"URL": "postgres://shop@db/shop"}}, "10.8.0.1:5432:5432"),
    ],
)
def test_what_would_fail_later_is_refused(world, keys, cause):
    world.change("web2", neighbours=(Container("", "blog", {"rosterd.hosts": "taken.example.org"}),))
    world.services["web"] |= keys
    with pytest.raises(Refused, match=cause):
        world.plan()


def test_second_host_reaches_the_database_once_its_port_is_applied(running):
    running.services["web"]["environment"] = {"DB_HOST": "db"}
    running.services["db"]["ports"] = [port(5432, "10.8.0.1")]
    with pytest.raises(Refused, match="deploy db"):
        running.plan()
    running.deploy("db")
    services = running.plan().definitions.document(running.hosts["web2"], 3)["services"]
    assert (list(services), services["web"]["extra_hosts"]) == (["web"], ["db:10.8.0.1"])


def test_rollback_leads_to_a_database_that_plain_compose_has_started(world):
    world.services["web"]["environment"] = {"DB_HOST": "db"}
    world.services["db"]["ports"] = [port(5432, "10.8.0.1")]
    world.run("web1", "db", Mount(Storage.VOLUME, "shop_db", "/pg"), ports=(Port("10.8.0.1", 5432),))
    world.deploy()
    world.rebuild()
    world.deploy()
    plan = world.plan(project=rollback_target(world.history, None).project, is_rollback=True, runs_migrations=False)
    assert plan.definitions.document(world.hosts["web2"], 3)["services"]["web"]["extra_hosts"] == ["db:10.8.0.1"]


# --- data --------------------------------------------------------------------------------------------------------


def test_reordered_hosts_move_nothing_even_without_containers(running):
    running.urls.reverse()
    assert running.plan().is_empty
    running.change("web1", containers=())
    assert running.steps()[:2] == ["db web1", "migrate web1"]


def test_volume_of_plain_compose_decides_the_host(world):
    world.change("web2", volumes={"shop_db": {"Driver": "local", "Options": None}})
    assert world.steps()[:2] == ["db web2", "migrate web2"]


@pytest.mark.parametrize(
    "change",
    [
        lambda world: world.urls.remove("web1"),
        lambda world: (world.urls.remove("web1"), world.hosts.pop("web1")),
        lambda world: world.services["db"].update({"x-rosterd": {"hosts": ["web2"]}}),
        lambda world: world.services["db"].update(volumes=[volume("media", "/pg")]),
        lambda world: world.services["db"].update(volumes=[bind("pg", "/pg")]),
        lambda world: world.run("web2", "db", Mount(Storage.VOLUME, "shop_db", "/pg")),
    ],
)
def test_change_that_would_lose_data_is_refused(running, change):
    change(running)
    with pytest.raises(Refused, match="web1"):
        running.plan("db")


def test_relative_folder_keeps_its_source_for_all_services_and_after_down(world):
    world.services["web"]["volumes"] = [bind("./data", "/data")]
    world.services["worker"]["volumes"] = [bind("data/in", "/in", read_only=True)]
    world.run("web2", "web", Mount(Storage.PATH, "/srv/shop/data", "/data"))
    world.deploy()
    world.change("web2", containers=())
    assert world.sources("web", "web2") + world.sources("worker", "web2") == ["/srv/shop/data", "/srv/shop/data/in"]


def test_new_relative_folder_is_fixed_and_must_be_empty_and_no_build_folder(world):
    world.services["web"]["volumes"] = [bind("data", "/data")]
    assert world.sources("web") == ["/var/lib/rosterctl/projects/shop/data/data"]
    (world.folder / "data" / "orders").mkdir(parents=True)
    with pytest.raises(Refused, match=":ro"):
        world.plan()
    world.services["web"] |= {"build": {"context": str(world.folder)}, "volumes": [bind(".", "/app")]}
    with pytest.raises(Refused, match="build folder"):
        world.plan()


def test_volume_of_the_image_makes_a_data_service_and_is_inherited(world):
    world.services["db"]["volumes"] = []
    world.images["postgres"] = replace(world.images["postgres"], volumes=("/pg",))
    world.run("web1", "db", Mount(Storage.VOLUME, "0123abc", "/pg"))
    assert (world.steps(), world.sources("db")) == (RELEASE, ["0123abc"])


def test_writable_file_travels_until_the_app_has_written_it(world):
    (world.folder / "app.ini").write_text("one")
    world.services["worker"]["volumes"] = [bind("app.ini", "/app.ini")]
    first = world.sources("worker")
    world.deploy()
    (world.folder / "app.ini").write_text("two")
    assert world.sources("worker") == first
    world.change("web1", untouched=frozenset(first))
    assert world.sources("worker") != first


def test_port_with_another_number_outside_could_lead_to_another_database(world):
    world.services["web"]["environment"] = {"DB_HOST": "db"}
    world.services["db"]["ports"] = [port(5433, "10.8.0.1") | {"target": 5432}]
    with pytest.raises(Refused, match="both sides"):
        world.plan()


@pytest.mark.parametrize(("source", "remedy"), [("shop_db", "stop"), ("elsewhere", "Keep the name")])
def test_renamed_database_neither_runs_twice_nor_begins_empty(world, source, remedy):
    world.run("web1", "postgres", Mount(Storage.VOLUME, source, "/pg"))
    with pytest.raises(Refused, match=remedy):
        world.plan()


def test_renamed_site_is_refused_while_the_old_one_has_its_name(running):
    running.services["site"] = running.services.pop("web")
    with pytest.raises(Refused, match="belongs to web"):
        running.plan()


def test_data_of_another_project_is_asked_about(world):
    mounts = {"/pg": Mount(Storage.VOLUME, "shop_db", "/pg")}
    world.change("web1", neighbours=(Container("", "production-db-1", {}, mounts=mounts),))
    assert "production-db-1" in world.plan().text_of("foreign-data")


def test_app_with_uploads_behind_a_proxy_follows_its_migration(world):
    world.images |= {"app": replace(world.images["app"], is_built=True), "nginx": Image("nginx", "n", (80,))}
    world.services["web"]["image"] = "nginx"
    world.services["worker"]["volumes"] = [volume("media", "/media")]
    world.deploy()
    world.rebuild()
    assert world.steps() == ["migrate web1", "worker web1"]


def test_worker_of_another_profile_and_a_dropped_host_are_named(running):
    del running.services["worker"]
    running.rebuild()
    running.urls.remove("web2")
    plan = running.plan(inactive={"worker"})
    assert plan.behind == ["worker"]
    assert "web2" in plan.text_of(plan.questions[0])


def test_only_a_job_that_ended_during_its_release_is_not_missed(running):
    ended = [
        replace(each, status="exited") if each.service == "worker" else each
        for each in running.hosts["web1"].containers
    ]
    running.change("web1", containers=tuple(ended))
    assert "worker web1" in running.steps()
    running.history = running.history.with_last(replace(running.history.releases[-1], completed=("worker",)))
    assert running.plan().is_empty


# --- the history -------------------------------------------------------------------------------------------------


def test_only_the_last_kept_releases_keep_their_secrets(running):
    for _ in range(RESTORABLE):
        running.deploy()
    running.deploy(outcome=Outcome.UNDONE)
    assert [each.number for each in running.history.releases if each.project] == [2, 3, 4, 5, 6]
    with pytest.raises(Refused):
        rollback_target(running.history, 7)


@pytest.mark.parametrize("content", [b'{"version": 2}', b'{"version": 1, "releases": "s3cret"}', b"s3cret"])
def test_newer_or_damaged_history_is_refused_without_its_content(content):
    with pytest.raises(Refused) as refusal:
        parse_history(content, "history.json")
    assert "s3cret" not in str(refusal.value)


def test_job_of_a_running_project_still_follows_the_switch(running):
    running.services["purge"] = {"image": "app"}
    running.rebuild()
    assert running.steps() == [*RELEASE, "purge web1"]


def test_no_guess_stops_a_site_that_says_start_first(world):
    world.services["rq"], world.urls = {"image": "app"}, ["web1"]
    world.services["web"]["depends_on"]["rq"] = {"condition": "service_started"}
    world.services["web"]["deploy"] = {"update_config": {"order": "start-first"}}
    assert not any(step.apps or step.proxies for step in world.plan().steps)
