"""Events as sentences, and the list of recent changes."""

import pytest

from rosterd.api.changes import changes, sentence
from rosterd.api.wording import Mood
from tests.page.scenes import changed, event, joined

MANY = 1000
WEB = {"service": "nodes", "server": "web3"}
MEMBER = {"member": "web3", "node": "web3"}


@pytest.mark.parametrize(
    ("name", "fields", "text"),
    [
        ("member.joined", {"member": "web3-1a2b", "node": "web3", "detail": "10.0.0.1 port 80"}, "web3 joined"),
        ("member.updated", {**MEMBER, "detail": "tag weight set to 2"}, "web3 changed: tag weight set to 2"),
        ("server.down", {**WEB, "reason": "refused"}, "nodes/web3 went down: refused"),
        ("servers.up", {"service": "nodes", "servers_total": 9}, "9 servers of nodes came up"),
        ("members.changed", {"change": "left", "members_total": 30}, "30 members left"),
        ("config.candidate_loaded", {"settings": ["a.b"], "template": True}, "a.b, template changed"),
        ("proxy.reloaded", {"reasons": ["x", "y"]}, "HAProxy reloaded: x, y"),
        ("config.candidate_rejected", {"error": "line 2\nmore"}, "edit rejected: line 2"),
        ("missing_node.noted", {"node": "web3", "address": "10.0.0.3"}, "web3 at 10.0.0.3 is missing"),
        ("service.down", {}, "service down"),
        ("later.version_event", {"new": {"a": 1}}, "later version event"),
    ],
)
def test_event_is_a_sentence(name, fields, text):
    assert sentence(event(1, name, **fields)) == text


def test_missing_node_is_a_problem_with_a_link_until_it_returns_under_any_name():
    events = [event(n, "missing_node.noted", level="warning", node=f"web{n}", address="10.0.0.3") for n in (3, 4)]
    events.append(event(5, "member.joined", member="web3-1a2b", node="web3"))
    found = [(change.mood, change.node) for change in changes(events, MANY)]
    assert found == [(Mood.GOOD, ""), (Mood.WARN, "web4"), (Mood.GOOD, "")]


def test_join_is_one_change_with_its_commands_as_details():
    events = [changed(2, "a", "t.1"), joined(1, "a", "t.1"), event(3, "config_file.updated", bytes=6343)]
    (change,) = changes(events, MANY)
    assert change.text == "a joined"
    assert "enable health nodes/a" in change.details


def test_runtime_change_without_a_cause_is_listed_unless_it_is_a_step_of_weight():
    removed = event(1, "servers.changed", trace="t.1", changes=["nodes/a removed"], commands=["del server nodes/a"])
    step = event(2, "servers.changed", trace="t.2", changes=["nodes/b weight 7"], commands=["set weight nodes/b 7"])
    assert [change.text for change in changes([removed, step], MANY)] == ["nodes/a removed"]


def test_newest_changes_come_first_and_are_limited():
    assert [change.text for change in changes([joined(n, f"w{n}") for n in range(9)], 2)] == ["w8 joined", "w7 joined"]


def test_problem_is_highlighted_until_it_is_resolved():
    events = [
        event(1, "server.down", level="warning", **WEB),
        event(2, "service.down", level="error", service="nodes"),
        event(3, "server.up", service="nodes", server="other"),
        event(4, "service.up", service="nodes"),
        event(5, "service.down", level="error", service="nodes"),
    ]
    assert [change.mood for change in changes(events, MANY)] == [Mood.BAD, *[Mood.GOOD] * 3, Mood.WARN]


def test_graceful_stop_leaves_nothing_highlighted():
    """The application may close its port before its agent has left."""
    events = [
        event(1, "server.down", level="warning", **WEB),
        event(2, "member.leaving", **MEMBER),
        event(3, "member.left", **MEMBER),
    ]
    found = changes(events, MANY)
    assert [(each.text, each.mood) for each in found] == [("web3 left", Mood.GOOD), ("nodes/web3 went down", Mood.GOOD)]


def test_changed_lines_are_details_with_their_sign():
    (change,) = changes([event(1, "proxy.reloaded", lines_added=["global: b"], lines_removed=["global: a"])], MANY)
    assert change.details[1:] == ("- global: a", "+ global: b")


@pytest.mark.parametrize(
    ("name", "fields"),
    [("operator.acted", {"user": "ann", "act": "forget web3", "node": "lb"}), ("member.left", MEMBER)],
)
def test_troubles_of_a_node_end_with_it(name, fields):
    troubles = [event(1, "member.failed", level="warning", **MEMBER), event(2, "server.down", level="warning", **WEB)]
    assert {change.mood for change in changes(troubles, MANY)} == {Mood.WARN}
    assert {change.mood for change in changes([*troubles, event(3, name, **fields)], MANY)} == {Mood.GOOD}


def test_failure_ends_when_the_node_returns_under_another_name():
    failed = event(1, "member.failed", level="warning", member="web3-1a2b", node="web3")
    back = event(2, "member.joined", member="web3-3c4d", node="web3")
    assert {change.mood for change in changes([failed, back], MANY)} == {Mood.GOOD}
