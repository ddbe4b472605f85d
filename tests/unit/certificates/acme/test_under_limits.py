"""One to five balancers under the rules of Let's Encrypt, in virtual time."""

import random
from functools import partial

import pytest

from rosterd.certificates.acme.ledger import DAY_S, HOUR_S
from tests.unit.certificates.acme.world import World


def names(number, label="site"):
    return [f"{label}{each}.example.org" for each in range(number)]


@pytest.mark.parametrize(("balancers", "after_s"), [(1, 300), (2, 300), (5, 300), (1, 3 * HOUR_S), (2, 3 * HOUR_S)])
def test_all_names_follow_a_late_dns_change_within_two_minutes(balancers, after_s):
    world = World(balancers)
    world.is_reachable = lambda _: False
    world.add(names(20))
    world.at(after_s, partial(world.move_dns, lambda _: True))
    world.run(after_s + 120)
    assert (world.missing(), world.limits.refusals) == ([], [])


@pytest.mark.parametrize("balancers", [2, 5])
def test_shared_orders_cost_no_certificate(balancers):
    world = World(balancers)
    world.add(names(30))
    world.run(120)
    assert (world.missing(), world.limits.refusals, world.collisions > 0) == ([], [], True)


@pytest.mark.parametrize("balancers", [1, 3])
def test_check_that_always_fails_holds_up_no_name(balancers):
    world = World(balancers, hairpin=True)
    world.is_reachable = lambda name: not name.startswith("typo")
    world.add([*names(2, "typo"), *names(20)])
    world.run(120)
    assert (set(world.missing()), world.limits.refusals) == (set(names(2, "typo")), [])


@pytest.mark.parametrize("balancers", [1, 2, 3, 4, 5])
def test_name_that_passes_the_check_and_fails_at_the_ca(balancers):
    """Let's Encrypt also pauses a name whose failures go on; two a day would take three years."""
    world = World(balancers)
    world.add(names(1))
    world.is_reachable = lambda _: False
    world.run(30 * DAY_S)
    assert (world.limits.refusals, world.failed_validations < 90) == ([], True)


def eventful_year(balancers, seed, **ways):
    """Sites come with late DNS, a typo stays for a month, daemons restart, and the CA is down for a day at times."""
    world, chance = World(balancers, seed=seed, **ways), random.Random(seed)  # noqa: S311  seeded
    dark = {"typo.example.org"}
    world.is_reachable = lambda name: name not in dark
    world.add(sorted(dark))

    def add(new):
        dark.update(new)
        world.add(new)

    def resolve(new):
        dark.difference_update(new)
        world.move_dns(world.is_reachable)

    world.at(30 * DAY_S, partial(resolve, sorted(dark)))
    for group in range(3):
        new, at = names(2, f"group{group}-"), group * chance.uniform(0, 100) * DAY_S
        world.at(at, partial(add, new))
        world.at(at + chance.choice((60, 300, HOUR_S, DAY_S)), partial(resolve, new))
    for _ in range(12):
        world.at(chance.uniform(0, 365) * DAY_S, partial(world.restart, chance.randrange(balancers)))
    for _ in range(4):
        at = chance.uniform(0, 360) * DAY_S
        world.at(at, partial(setattr, world, "is_up", False))
        world.at(at + DAY_S, partial(setattr, world, "is_up", True))
    world.run(365 * DAY_S)
    return world


@pytest.mark.parametrize(
    ("balancers", "ways"),
    [(1, {"days": 45}), (2, {"hairpin": True}), (3, {}), (4, {"advises": False}), (5, {"advises": False, "days": 45})],
    ids=str,
)
def test_a_year_without_a_limit_or_an_expiry(balancers, ways):
    world = eventful_year(balancers, seed=balancers, **ways)
    assert (world.limits.refusals, world.expired, world.missing()) == ([], set(), [])
