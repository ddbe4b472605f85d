"""`match` in `[[declared]]` keeps a staging machine out of a production site."""

import pytest
from pydantic import ValidationError

from rosterd.api.exclusions import declaration_errors_answer
from rosterd.api.explain import explanation
from rosterd.api.problems.servers import of_tags
from rosterd.settings import Settings
from tests.simulation.laws import declared_hosts, serving
from tests.simulation.manner import Manner
from tests.simulation.world import Node, world

MANNER = Manner("for production", {}, {"match": {"env": "production"}}, is_declared=True)
PRODUCTION = {"env": "production", "hosts": "shop.test"}


@pytest.fixture
async def fleet(tmp_path):
    async with world(tmp_path, 1, MANNER) as fleet:
        yield fleet


async def join(fleet, number, **tags):
    """Let a member join or change its tags, and return the balancer."""
    name, (balancer,) = f"web-{number}", fleet.balancers
    fleet.cluster.nodes[name] = Node(name, f"10.0.0.{number}", tags=(("role", "nodes"), *tags.items()))
    balancer.update_agent(fleet.cluster)
    await fleet.pass_time(30)
    return balancer


@pytest.mark.parametrize(
    "tags",
    [
        {},
        {"env": "staging", "port_count": "2"},
        {"env": "staging", "hosts": "shop.test"},
        {"env": "staging", "hosts": "shop.test,staging.test"},
    ],
)
async def test_other_member_neither_declares_nor_serves_until_it_has_the_tag(fleet, tags):
    assert not declared_hosts(await join(fleet, 2, **tags))
    balancer = await join(fleet, 1, port_count="2", **PRODUCTION)
    assert (serving(balancer), declared_hosts(balancer)) == ({"web-1:3000", "web-1:3001"}, {"shop.test"})
    (failed,) = (each for each in explanation(balancer.loop.report(), "web-2")["stages"] if not each["holds"])
    assert failed["setting"] == "declared.match"
    assert "env=production" in failed["text"]
    problems = of_tags({"declaration_errors": declaration_errors_answer(balancer.loop.report()), "unused_tags": []})
    assert [each.fails_check for each in problems] == ([False] if "hosts" in tags else [])
    assert "web-2" in serving(await join(fleet, 2, env="production"))


async def test_member_that_loses_the_tag_is_not_kept_as_the_last_server(fleet):
    fleet.cluster.failures["web-1"] = "L4CON"
    await join(fleet, 1, **PRODUCTION)
    assert serving(await join(fleet, 2, **PRODUCTION)) == {"web-2"}
    assert not serving(await join(fleet, 2, env="staging", hosts="shop.test"))


@pytest.mark.parametrize("match", [{"role": "shop"}, {" role ": "shop"}, {"env": "prod*"}, {"env": ["a", "b"]}])
def test_role_pattern_and_list_are_refused(match):
    with pytest.raises(ValidationError, match=r"declared\.0\.match"):
        Settings(declared=[{"hosts": ["*"], "match": match}])


def test_empty_match_admits_everyone():
    assert Settings(declared=[{"hosts": ["*"], "match": {}}]).declared[0].admits({})
