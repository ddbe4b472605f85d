"""A colleague's older image or checkout does not replace a newer one unnoticed."""

import subprocess
from dataclasses import replace

import pytest

from rosterd_ctl.planning.image_changes import format_changes
from rosterd_ctl.project.checkout import Checkout, Selection
from rosterd_ctl.remote.images import date_of, is_for
from tests.unit.ctl.world import World

MAY, JUNE, JULY = (f"2026-0{month}-01 00:00:00 UTC" for month in (5, 6, 7))


@pytest.fixture
def world(tmp_path):
    world = World(tmp_path)
    world.deploy()
    world.change("web1", image_dates={"one": JUNE, "pg": JUNE})
    return world


@pytest.mark.parametrize(
    ("image", "asks"),
    [
        ({"date": MAY}, True),
        ({"date": JUNE}, False),
        ({"date": JULY}, False),
        ({"date": ""}, False),
        ({"date": MAY, "name": "postgres:18"}, False),
        ({"date": MAY, "is_built": True}, False),
    ],
)
def test_every_other_image_is_shown_and_an_older_copy_is_a_question(world, image, asks):
    world.images["postgres"] = replace(world.images["postgres"], fingerprint="other", **image)
    plan = world.plan("db")
    assert ["@pg" in line and "other" in line for line in format_changes(plan.image_changes)] == [True]
    assert plan.questions == ["older-image"] * asks
    assert [word in plan.text_of("older-image") for word in (MAY, JUNE, "pull")] == [asks, asks, False]


def test_older_copy_than_that_of_plain_compose_is_a_question(tmp_path):
    world = World(tmp_path)
    world.run("web1", "worker", image_id="id")
    world.change("web1", fingerprints={"id": "newer"}, image_dates={"newer": JUNE})
    world.images["app"] = replace(world.images["app"], date=MAY)
    assert JUNE in world.plan().text_of("older-image")


def test_rollback_shows_its_older_image_and_does_not_ask(world):
    world.images["app"] = replace(world.images["app"], fingerprint="other", date=MAY)
    plan = world.plan(is_rollback=True)
    assert len(list(format_changes(plan.image_changes))) == 1
    assert not plan.questions


@pytest.mark.parametrize(
    ("created", "date"),
    [("2026-05-01T00:00:00.123456789Z", MAY), ("2026-05-01T02:00:00+02:00", MAY), ("1980-01-01T00:00:01Z", "")],
)
def test_dates_of_images_are_comparable(created, date):
    assert date_of({"Created": created}) == date


def test_processor_is_known_by_its_other_names():
    platforms = ["linux/arm64/v8", "linux/aarch64", "linux", "linux/arm/v7", "linux/x86_64"]
    assert [platform for platform in platforms if is_for({"Architecture": "arm64"}, platform)] == platforms[:3]


def test_checkout_knows_which_commits_it_lacks(tmp_path, monkeypatch):
    def git(arguments):
        subprocess.run(f"git -c user.name=a -c user.email=a@b {arguments}".split(), check=True, capture_output=True)

    def commit(message):
        git(f"commit --allow-empty --no-gpg-sign -m {message}")
        return checkout.commit()

    monkeypatch.chdir(tmp_path)
    checkout, unfetched = Checkout(Selection()), "abcdef12"
    assert not checkout.lacks(unfetched)
    git("init")
    first, second, third = map(commit, "123")
    git(f"reset --hard {second}")
    commits = ["", first, second, f"{second}-dirty", third, f"{third}-dirty", unfetched]
    assert list(filter(checkout.lacks, commits)) == [third, f"{third}-dirty", unfetched]
    git(f"clone --depth=1 {tmp_path.as_uri()} shallow")
    monkeypatch.chdir("shallow")
    assert not Checkout(Selection()).lacks(first)
