"""A plan names what it does not apply."""

from dataclasses import replace

import pytest

from rosterd_ctl.checks.unapplied import edits_before_restart
from tests.unit.ctl.world import World


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


@pytest.mark.parametrize(
    ("image", "name", "is_named"),
    [
        ("app", "example.org:5000/app", True),
        ("app", "app:5-alpine", True),
        ("app", "app:v1.2.3", False),
        ("app", "app@sha256:" + "ab" * 32, False),
        ("postgres", "postgres:17", False),
        ("postgres", "postgres:latest", False),
    ],
)
def test_empty_plan_names_a_tag_that_may_have_moved(world, image, name, is_named):
    world.images[image] = replace(world.images[image], name=name)
    world.deploy()
    users = [service for service, written in world.services.items() if written["image"] == image]
    plan = world.plan(unpulled=users)
    assert plan.repeated_notes == ["unpulled-image"] * is_named
    assert plan.text_of("unpulled-image").count(f"`docker pull {name}`") == is_named
    assert not world.plan("db", unpulled=users).found("unpulled-image")


@pytest.mark.parametrize("sign", ["declared", "awaited", "released"])
def test_migration_of_another_profile_is_named_each_time(world, sign):
    if sign == "released":
        world.deploy()
    migrate = world.services.pop("migrate") | {"profiles": ["tools"]}
    if sign != "awaited":
        del world.services["web"]["depends_on"], world.services["worker"]["depends_on"]
    if sign == "declared":
        migrate["x-rosterd"] = {"kind": "migration"}
    off_profile = {"migrate": migrate, "debug": {"profiles": ["debug"]}}
    plan = world.plan(off_profile=off_profile)
    assert plan.repeated_notes == ["skipped-migration"]
    assert "--profile tools" in plan.text_of("skipped-migration")
    assert plan.text_of("other-profile").endswith(": debug")
    assert not world.plan(off_profile=off_profile, runs_migrations=False).repeated_notes
    off_profile["analytics"] = {"profiles": ["tools"], "restart": "always"}
    assert bool(world.plan(off_profile=off_profile).repeated_notes) is (sign != "awaited")


def test_restart_names_the_edited_variables_without_their_values(world):
    world.services["db"]["environment"] = {"SAME": "1", "KEY": "secret1", "GONE": "1", "OPTIONAL": "1"}
    world.deploy()
    db, config = world.history.services["db"], {"services": world.services}
    assert not list(edits_before_restart([db], config))
    world.services["db"]["environment"] = {"SAME": "1", "KEY": "secret2", "NEW": "1", "OPTIONAL": None}
    (line,) = map(str, edits_before_restart([db], config))
    assert "in GONE, KEY, NEW, which" in line
    assert "`rosterctl deploy db`" in line
    assert "secret" not in line
