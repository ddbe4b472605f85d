"""The states of all balancers, and their differences."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address

from rosterd.api.balancers import alive_balancers, balancers_answer, lasting, own_state, rule_differences, rule_groups
from rosterd.api.schema import Balancers
from rosterd.model.member import Applied, BalancerState
from rosterd.serf.queries.balancer_query import payload_of, state_in
from rosterd.serf.queries.rules_query import RuleList
from testbed.members import record, table_of
from testbed.reports import at_work

ALIKE = BalancerState("0.1.0", "3.0.1", is_ready=True, members=5, servers_digest="a", digests={}, serving_for_s=90.0)


def serving(digest: str, for_s: float, **digests: str) -> BalancerState:
    """Return the state of a balancer that serves these servers."""
    return replace(ALIKE, servers_digest=digest, serving_for_s=for_s, digests=digests)


def answer(states: Mapping[str, BalancerState], *silent: str, gone: str = "left") -> Balancers:
    """Return the answer for these balancers, of which lb1 is the own one."""
    names = [*states, *silent]
    table = table_of(
        *(record(name, f"10.0.1.{number}", role="balancer") for number, name in enumerate(names, 1)),
        record("gone", "10.0.1.99", gone, role="balancer"),
        record("web", "10.0.2.1", role="backend"),
    )
    return balancers_answer(replace(at_work(), table=table, own_address=ip_address("10.0.1.1")), states)


def sentences(found: Balancers) -> list[str]:
    """Return the differences as sentences."""
    return [each["text"] for each in found["differences"]]


def test_balancers_that_serve_the_same_agree() -> None:
    found = answer({"lb1": ALIKE, "lb2": ALIKE})
    assert found["agree"]
    assert sentences(found) == lasting(found) == []
    assert [(each["name"], each["is_self"]) for each in found["balancers"]] == [("lb1", True), ("lb2", False)]


def test_balancer_with_a_rejected_edit_is_named_without_the_error_and_raises_no_alert() -> None:
    good, rejected = (payload_of(own_state(replace(at_work(), revision_error=error))) for error in ("", "hunter2"))
    assert b"hunter2" not in rejected
    assert b'"j"' not in good  # as from 0.13.0
    found = answer({"lb1": state_in(good), "lb2": state_in(rejected)})
    assert [each["balancers"] for each in found["differences"]] == [["lb2"]]
    assert lasting(found) == []


def test_settings_are_compared_within_a_version() -> None:
    usual, other = replace(ALIKE, settings_digest="1"), replace(ALIKE, settings_digest="2")
    found = answer({"lb1": usual, "lb2": other, "lb3": usual, "lb4": replace(other, version="9"), "lb5": ALIKE})
    assert [each["balancers"] for each in found["differences"]] == [["lb2"]]


def test_balancers_without_the_newest_folder_differ_but_raise_no_alert() -> None:
    old, new = (replace(ALIKE, applied=each) for each in (Applied("1", 0, "root"), Applied("2", 86_400, "deploy")))
    found = answer({"lb1": old, "lb2": new, "lb3": old, "lb4": ALIKE})
    assert [each["balancers"] for each in found["differences"]] == [["lb1"], ["lb3"]]
    assert all(each in sentences(found)[0] for each in ("root at 1970-01-01", "deploy at 1970-01-02"))
    assert lasting(found) == []


def test_balancer_whose_agent_has_failed_is_listed() -> None:
    found = answer({"lb1": ALIKE}, gone="failed")
    assert [(each["name"], each["answers"]) for each in found["balancers"]] == [("lb1", True), ("gone", False)]
    assert [each["balancers"] for each in found["differences"]] == [["gone"]]


def test_balancer_that_differs_is_named_with_its_services_and_the_time() -> None:
    other = serving("b", 12, api="1", web="2", new="5")
    found = answer({"lb1": serving("a", 90, api="1", web="1"), "lb2": other, "lb3": serving("a", 95, api="1", web="1")})
    assert not found["agree"]
    assert sentences(found) == ["lb2 differs from lb1 and lb3 in the servers of new and web, for 12 s"]
    assert lasting(found) == sentences(found)


def test_service_that_is_missing_in_a_cut_answer_is_no_difference() -> None:
    """With many services, the answers of two balancers may end at different ones."""
    cut = replace(serving("b", 9, api="2", shop="1"), is_cut=True)
    found = answer({"lb1": serving("a", 9, api="1", shop="1", web="1"), "lb2": cut})
    assert sentences(found) == ["lb2 differs from lb1 in the servers of api, for 9 s"]


def test_new_difference_is_not_lasting() -> None:
    """Gossip needs a moment to reach all balancers."""
    found = answer({"lb1": serving("a", 90), "lb2": serving("b", 0.4)})
    assert sentences(found) == ["lb2 differs from lb1 in the servers, for 0 s"]
    assert lasting(found) == []


def test_balancer_without_an_answer_or_without_haproxy_is_a_difference() -> None:
    found = answer({"lb1": ALIKE, "lb2": replace(ALIKE, haproxy="", servers_digest="")}, "lb3")
    assert sentences(found) == [
        "lb2 has unknown servers: its HAProxy is unreachable",
        "lb3 is unreachable: its rosterd is not running, or cannot reach its agent",
    ]
    assert [each["answers"] for each in found["balancers"]] == [True, True, False]


def test_long_list_of_services_is_cut() -> None:
    many = {f"s{number}": "2" for number in range(9)}
    assert (
        "of s0, s1, s2, s3, s4 and 4 more, for"
        in sentences(answer({"lb1": serving("a", 9), "lb2": serving("b", 9, **many)})).pop()
    )


def test_own_state_is_that_of_the_report() -> None:
    report = at_work()
    state = own_state(report)
    assert report.runs is not None
    assert report.running is not None
    assert (state.servers_digest, state.haproxy) == (report.runs.servers_digest, report.running.version)
    assert set(state.digests) == {service for service, servers in report.runs.servers.items() if servers}
    assert own_state(replace(report, running=None)).servers_digest == ""
    assert alive_balancers(replace(report, table=table_of())) == {}


def test_rules_are_compared_among_the_balancers_that_report_them() -> None:
    closed, other = replace(ALIKE, rules_digest="1"), replace(ALIKE, rules_digest="2")
    assert rule_groups({"lb1": closed, "older": ALIKE}) == []
    groups = rule_groups({"lb1": other, "lb2": closed, "lb3": closed, "older": ALIKE})
    lists = {"lb1": RuleList({"api": "a", "blog": "b"}), "lb2": RuleList({"api": "a", "blog": "c", "shop": "d"})}
    assert [(each["balancers"], each["services"]) for each in rule_differences(groups, lists)] == [
        (["lb1"], ["blog", "shop"])
    ]
    lists["lb1"] = replace(lists["lb1"], is_cut=True)
    assert [each["services"] for each in rule_differences(groups, lists)] == [["blog"]]
    assert [each["services"] for each in rule_differences(groups, {})] == [[]]


def test_rules_of_a_site_that_gossip_is_still_spreading_are_no_difference() -> None:
    states = {"lb1": replace(ALIKE, rules_digest="1"), "lb2": replace(ALIKE, rules_digest="2", routes_digest="new")}
    assert rule_groups(states)
    assert not rule_groups({**states, "lb2": replace(states["lb2"], serving_for_s=0.2)})
