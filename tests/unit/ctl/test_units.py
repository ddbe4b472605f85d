"""Which service is the app behind a site, and how the two are released."""

from dataclasses import replace

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.project.model import COMPLETED, Image, Kind
from rosterd_ctl.project.upstreams import parse_upstreams
from tests.unit.ctl.world import World, bind, volume

STARTED = {"condition": "service_started"}


@pytest.fixture
def world(tmp_path):
    world = World(tmp_path)
    world.images |= {"app": Image("app", "one", (9000,), is_built=True), "proxy": Image("proxy", "proxy", (80,))}
    world.services = {
        "front": {
            "image": "proxy",
            "labels": {"rosterd.hosts": "shop.example.org"},
            "depends_on": {"php": STARTED},
            "volumes": [volume("media", "/media", read_only=True)],
        },
        "php": {"image": "app", "volumes": [volume("media", "/media")]},
    }
    return world


def units(plan):
    return ["+".join(part.service.name for part in (step, *step.apps)) for step in plan.steps]


def changed(world, *named):
    world.deploy()
    assert world.plan().is_empty
    world.rebuild()
    return world.plan(*named)


def rollback(world):
    return world.plan(project=rollback_target(world.history, None).project, is_rollback=True, runs_migrations=False)


def configure(world, text):
    (world.folder / "site.conf").write_text(text)
    world.services["front"]["volumes"].append(bind("site.conf", "/etc/nginx/conf.d/site.conf", read_only=True))
    del world.services["front"]["depends_on"]


@pytest.mark.parametrize("named", [(), ("php",), ("front",)])
def test_changed_app_is_replaced_inside_the_step_of_its_site_and_so_rolled_back(world, named):
    assert units(changed(world, *named)) == ["front+php"]
    world.deploy(*named)
    assert world.history.services["php"].kind is Kind.WORKER
    assert units(rollback(world)) == ["front+php"]


def test_changed_proxy_alone_runs_side_by_side(world):
    world.deploy()
    world.rebuild("proxy")
    (step,) = world.plan().all_steps
    assert not step.stop_first_reason


def test_migration_of_the_app_runs_before_the_unit_and_its_workers_follow(world):
    world.services["mail"] = dict(world.services["php"])
    assert units(changed(world)) == ["front+php", "mail"]
    world.services["migrate"] = {"image": "app"}
    world.services["php"]["depends_on"] = {"migrate": {"condition": COMPLETED}}
    assert units(world.plan("front")) == ["migrate", "front+php"]


@pytest.mark.parametrize(
    ("image", "volumes"),
    [
        ({"is_built": False}, [volume("media", "/media")]),
        ({"ports": (5432,)}, [volume("media", "/media")]),
        ({"volumes": ("/data",)}, [volume("media", "/backups")]),
        ({}, [volume("media", "/backups"), volume("db", "/data")]),
        ({}, [volume("media", "/var/run/db")]),
    ],
)
def test_what_may_be_a_database_is_an_app_only_by_the_key(world, image, volumes):
    world.images["app"] = replace(world.images["app"], **image)
    world.services["php"]["volumes"] = volumes
    plan = changed(world)
    assert plan.is_empty
    assert "php" in plan.services_with("guessed-kind")
    world.services["php"]["x-rosterd"] = {"kind": "app"}
    assert units(world.plan()) == ["front+php"]
    world.deploy()
    assert units(rollback(world)) == ["front+php"]


def test_what_was_released_as_data_stays_data(world):
    world.services["php"]["x-rosterd"] = {"kind": "data"}
    world.deploy()
    del world.services["php"]["x-rosterd"]
    world.rebuild()
    assert (units(world.plan()), world.plan().behind) == ([], ["php"])


@pytest.mark.parametrize(
    ("name", "options", "expected"),
    [
        ("rails", {}, ["front+rails"]),
        ("rails", {"kind": "worker"}, ["front", "rails"]),
        ("cron", {}, ["front", "cron"]),
        ("seed", {}, ["front", "seed"]),
    ],
)
def test_service_of_the_same_image_is_the_app_unless_it_is_a_worker(world, name, options, expected):
    front = world.services["front"] | {"image": "app", "volumes": [], "depends_on": {name: STARTED}}
    world.services, world.urls = {"front": front, name: {"image": "app", "x-rosterd": options}}, ["web1"]
    assert units(changed(world)) == expected


def test_nginx_with_a_generated_configuration_may_pass_requests_to_any_server_of_its_image(world):
    world.services["front"] |= {"image": "app", "command": ["start-nginx"]}
    world.services["sockets"] = {"image": "app", "restart": "always"}
    assert units(changed(world)) == ["front+php+sockets"]


def test_declared_app_without_data_runs_on_each_host_of_its_site(world):
    world.services["front"]["volumes"] = []
    world.services["php"] = {"image": "app", "x-rosterd": {"kind": "app"}}
    assert [list(step.replicas) for step in world.plan().all_steps] == [["web1", "web2"]] * 2


def test_app_of_two_sites_is_replaced_once(world):
    world.services["admin"] = world.services["front"] | {"labels": {"rosterd.hosts": "admin.example.org"}}
    plan = changed(world)
    assert (units(plan), plan.steps[0].apps[0].proxies) == (["front+php", "admin"], ("admin",))


@pytest.mark.parametrize("condition", [STARTED, {"condition": COMPLETED}])
def test_app_starts_alone_if_something_between_it_and_the_site_needs_it(world, condition):
    world.services["cache"] = {"image": "postgres", "depends_on": {"php": STARTED}}
    world.services["front"]["depends_on"]["cache"] = condition
    assert units(world.plan()) == ["php", "cache", "front"]


def test_app_is_found_by_the_configuration_alone(world):
    world.services["php"]["container_name"] = "shop-php"
    configure(world, "location / { fastcgi_pass shop-php:9000; }")
    assert units(changed(world)) == ["front+php"]


def test_site_starts_before_its_proxy_which_has_to_find_it_again(world):
    world.services["php"]["labels"] = {"rosterd.hosts": "app.example.org"}
    configure(world, "upstream app { server php:9000; }")
    assert units(world.plan()) == ["php", "front"]
    assert [step.proxies for step in changed(world).steps] == [("front",)]
    world.deploy()
    assert [step.proxies for step in rollback(world).steps] == [("front",)]


def test_comments_and_names_of_groups_are_no_upstreams():
    text = b"upstream db { server one:80 weight=2; }\n# proxy_pass http://old;\nserver { proxy_pass http://db/; }"
    assert parse_upstreams([text, b"uwsgi_pass two:3031;"]) == {"one", "two"}


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("front", {"kind": "app"}),
        ("php", {"kind": "site"}),
        ("php", {"snapshot": "true"}),
    ],
)
def test_key_that_cannot_apply_is_refused(world, name, options):
    world.services[name]["x-rosterd"] = options
    with pytest.raises(Refused, match=f"{name}: .*x-rosterd.{min(options)}"):
        world.plan()


def test_snapshot_needs_data_that_only_the_unit_writes(world):
    world.services["front"]["x-rosterd"] = {"snapshot": "true"}
    assert world.plan().steps[0].service.takes_snapshot
    world.services["mail"] = dict(world.services["php"])
    with pytest.raises(Refused, match="mail writes"):
        world.plan()
    world.services["php"]["volumes"] = []
    with pytest.raises(Refused, match="no writable mount"):
        world.plan()
