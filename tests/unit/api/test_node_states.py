"""The results of `rosterd drain`, `maint` and `ready`, as JSON and as error lines."""

import pytest

from rosterd.api.node_states import command_on_node, last_servers, refusals, states_answer, too_few_left
from rosterd.model import AdminState
from rosterd.serf.node_names import Node
from rosterd.serf.state_change import NotShown, Shown, ShownBefore
from tests.page.scenes import quiet, server, service

WEB1 = Node("web1-a1", "web1", "alive", "ready")
OUTCOMES = Shown(WEB1, 0.12345), ShownBefore(WEB1), NotShown(WEB1, "web1 (web1-a1) refused: no")


def test_answer_has_a_row_for_each_node() -> None:
    row = {"node": "web1", "name": "web1-a1", "services": [], "done": True, "after_s": None, "problem": ""}
    assert states_answer(OUTCOMES, AdminState.DRAIN) == {
        "state": "drain",
        "nodes": [row | {"after_s": 0.123}, row, row | {"done": False, "problem": "web1 (web1-a1) refused: no"}],
    }


def test_only_node_without_the_state_has_an_error_line_with_the_remedy() -> None:
    assert refusals(OUTCOMES, AdminState.MAINT) == [
        "web1 (web1-a1) refused: no; on the node itself: serf tags -set state=maint"
    ]


@pytest.mark.parametrize(
    ("names", "services"),
    [
        (["web1"], []),
        (["web1", "web2-b2"], ["shop"]),
        (["web1", "web2"], ["shop"]),
        (["web3"], ["cache"]),
        (["web4"], []),
        (["web1/shop", "web2/shop"], ["shop"]),
        (["web1/shop", "web2/cache"], []),
        (["web3/shop"], []),
    ],
)
def test_last_servers_of_a_service_are_found_by_both_names(names: list[str], services: list[str]) -> None:
    """A server that is down or out of service does not count."""
    down, out = server("web4-d4", up=False), server("web5-e5", state="drain")
    status = quiet(
        service("shop", server("web1-a1"), server("web2-b2"), down, out),
        service("cache", server("web3-c3"), down),
        service("empty", down),
    )
    members = {"members": [{"name": f"web{n}-{x}{n}", "node": f"web{n}"} for n, x in enumerate("abcde", 1)]}
    assert [line.partition(":")[0] for line in last_servers(status, members, names)] == services


def test_roll_leaves_each_service_its_minimum() -> None:
    """Services without this node are ignored, and those that have too few servers in any case."""
    status = quiet(
        service("shop", server("web1-a1"), server("web2-b2"), server("web3-c3"), min_servers=2),
        service("cache", server("web3-c3"), min_servers=2),
    )
    members = {"members": [{"name": f"web{n}-{x}{n}", "node": f"web{n}"} for n, x in enumerate("abc", 1)]}
    assert too_few_left(status, members, ["web1"]) == []
    assert too_few_left(status, members, ["web1", "web2"]) == [
        "shop: 1 servers that answer would be left, and it needs 2"
    ]
    assert len(too_few_left(status, members, ["web3"])) == 1


def test_ejected_server_and_one_without_weight_are_no_substitute() -> None:
    shop = service("shop", server("web1"), server("web2"), server("web3", weight=0), min_servers=1)
    status = quiet(shop | {"ejected": [{"server": "web2"}]})
    members = {"members": [{"name": f"web{n}", "node": f"web{n}"} for n in (1, 2, 3)]}
    assert len(last_servers(status, members, ["web1"])) == len(too_few_left(status, members, ["web1"])) == 1
    assert last_servers(status, members, ["web2"]) == []
    assert too_few_left(status, members, ["web1"], rolled=["web2"]) == []


def test_remedy_is_a_serf_command_to_run_on_the_node() -> None:
    assert [command_on_node(state, ["state"]) for state in AdminState] == [
        "serf tags -delete state",
        "serf tags -set state=drain",
        "serf tags -set state=maint",
    ]


def test_remedy_for_a_service_sets_the_tag_of_that_service() -> None:
    assert command_on_node(AdminState.DRAIN, ["state.shop", "state.blog"]) == (
        "serf tags -set state.shop=drain -set state.blog=drain"
    )
