"""A plan refuses what a balancer would refuse later."""

import pytest

from rosterd.releases import switch
from rosterd.releases.deploy.paths import MAX_PATH
from rosterd.services.declared import permits
from rosterd_ctl.checks import limits
from rosterd_ctl.errors import Refused
from tests.unit.ctl.world import World


def names(count):
    return ",".join(f"n{number}.example.org" for number in range(count))


def test_limits_are_those_of_the_daemon():
    own = limits.MAX_ROUTES, limits.MAX_REPLICAS, limits.MAX_TRIED_PATH
    assert own == (permits.MAX_ROUTES, switch.MAX_REPLICAS, MAX_PATH)


@pytest.mark.parametrize(
    ("largest", "keys_of"),
    [
        (100, lambda n: {"labels": {"rosterd.hosts": names(n)}}),
        (50, lambda n: {"labels": {"rosterd.hosts": names(n), "rosterd.paths": "/a,/b"}}),
        (99, lambda n: {"labels": {"rosterd.hosts": "shop", "rosterd.redirect_from": names(n)}}),
        (100, lambda n: {"labels": {"rosterd.hosts": "shop", "rosterd.more.hosts": names(n)}}),
        (499, lambda n: {"labels": {"rosterd.hosts": "shop", "rosterd.try": "/a, /" + "b" * n}}),
        (32, lambda n: {"scale": n}),
    ],
)
def test_plan_accepts_the_limit_and_refuses_one_more(tmp_path, largest, keys_of):
    world = World(tmp_path)
    world.services["web"] |= keys_of(largest)
    assert "web web1 web2" in world.steps()
    world.services["web"] |= keys_of(largest + 1)
    with pytest.raises(Refused, match=r"^web: .*(limit is|at most)"):
        world.plan()
