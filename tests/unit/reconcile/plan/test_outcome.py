"""The outcome of a decision: its servers and text, and when it has to be decided again."""

from dataclasses import replace

import pytest

from rosterd.policy import PolicyInput
from rosterd.settings import Settings
from testbed.members import record, table_of
from tests.support.rendering import blueprint_of, compile_template, outcome_of

TEMPLATE = """\
global
description rosterd:{{ structure }}
{% for service in services %}backend {{ service.name }}
{% for server in service.servers %}server {{ server.name }} {{ server.address }}:{{ server.port }}
{% endfor %}{% endfor %}
"""
VIEW = PolicyInput(served={}, answering={}, health_score=0)
BLUEPRINT = blueprint_of(Settings(), compile_template(TEMPLATE, "t.j2"))


def servers_of(text: str) -> list[str]:
    """Return the server lines of a text."""
    return [line for line in text.splitlines() if line.startswith("server ")]


def test_decision_desired_state_and_text_have_the_same_servers() -> None:
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    assert [server.name for server in outcome.decision.backends[0].servers] == ["web-1"]
    assert outcome.desired.backends == outcome.decision.backends
    assert outcome.desired.structure.startswith(f"{BLUEPRINT.structure}-")
    assert f"description rosterd:{outcome.desired.structure}" in outcome.text.splitlines()
    assert servers_of(outcome.text) == ["server web-1 10.0.0.1:3000"]


def test_outcome_is_up_to_date_for_equal_inputs() -> None:
    """The values need not be the same objects."""
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    assert outcome.is_up_to_date(
        table_of(record("web-1")), replace(BLUEPRINT), PolicyInput(served={}, answering={}, health_score=0), 1_000_000
    )


@pytest.mark.parametrize(
    "view",
    [
        PolicyInput(served={}, answering={}, health_score=3),
        PolicyInput(served={"nodes": {}}, answering={}, health_score=0),
    ],
)
def test_outcome_is_outdated_when_the_agents_health_or_the_served_lines_change(view: PolicyInput) -> None:
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    assert not outcome.is_up_to_date(outcome.table, BLUEPRINT, view, 0)


def test_outcome_stays_up_to_date_when_a_server_fails_its_check() -> None:
    """HAProxy itself sends no requests to a server that is down."""
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    assert outcome.is_up_to_date(
        outcome.table, BLUEPRINT, PolicyInput(served={}, answering={("nodes", "web-1"): False}, health_score=0), 0
    )


@pytest.mark.parametrize(
    ("status", "matters"), [("alive", []), ("failed", ["web-1"]), ("left", ["web-1", "web-2"])], ids=str
)
def test_health_counts_only_where_it_can_change_the_decision(status: str, matters: list[str]) -> None:
    """It counts for held servers, and for all servers while one of them stays because too few others answer."""
    nodes = (record("web-1"), record("web-2", "10.0.0.2"))
    served = outcome_of(table_of(*nodes), BLUEPRINT, VIEW, 0).decision.lines
    table = table_of(record("web-1", status=status), nodes[1])
    outcome = outcome_of(table, BLUEPRINT, PolicyInput(served=served, answering={}, health_score=0), 0)
    assert [hold.name for hold in outcome.decision.held] == (["web-1"] if matters else [])
    now = {
        name: PolicyInput(served=served, answering={("nodes", name): True}, health_score=0)
        for name in ("web-1", "web-2")
    }
    assert [name for name, view in now.items() if not outcome.is_up_to_date(table, BLUEPRINT, view, 0)] == matters


def test_health_of_all_decides_while_the_last_drained_server_keeps_its_traffic() -> None:
    """If another server answers, it takes over the traffic."""
    nodes = (record("web-1"), record("web-2", "10.0.0.2"))
    served = outcome_of(table_of(*nodes), BLUEPRINT, VIEW, 0).decision.lines
    table = table_of(record("web-1", state="drain"), nodes[1])
    view = PolicyInput(served=served, answering={("nodes", "web-2"): False}, health_score=0)
    outcome = outcome_of(table, BLUEPRINT, view, 0)
    assert [(hold.name, hold.why) for hold in outcome.decision.held] == [("web-1", "drained")]
    assert outcome.is_up_to_date(table, BLUEPRINT, view, 0)
    assert not outcome.is_up_to_date(table, BLUEPRINT, replace(view, answering={("nodes", "web-2"): True}), 0)


def test_health_of_all_servers_decides_while_one_is_damped() -> None:
    """A damped server waits only as long as others answer."""
    view = PolicyInput(served={}, answering={("nodes", "web-1"): True}, health_score=0, damped_until={"web-2": 50.0})
    outcome = outcome_of(table_of(record("web-1"), record("web-2", "10.0.0.2")), BLUEPRINT, view, 0)
    assert not outcome.is_up_to_date(outcome.table, BLUEPRINT, replace(view, answering={}), 0)


def test_outcome_stays_up_to_date_when_its_own_servers_are_served() -> None:
    """The next decision starts from these servers and has the same result."""
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    assert outcome.is_up_to_date(
        outcome.table, BLUEPRINT, PolicyInput(served=outcome.decision.lines, answering={}, health_score=0), 0
    )


def test_outcome_is_outdated_by_its_own_servers_while_one_of_them_is_held() -> None:
    """The share of absent members may have changed."""
    nodes = (record("web-1"), record("web-2", "10.0.0.2"), record("web-3", "10.0.0.3"))
    served = outcome_of(table_of(*nodes), BLUEPRINT, VIEW, 0).decision.lines
    table = table_of(record("web-1", status="failed"), record("web-2", "10.0.0.2", status="left"), nodes[2])
    answering = {("nodes", "web-3"): True}
    outcome = outcome_of(table, BLUEPRINT, PolicyInput(served=served, answering=answering, health_score=0), 0)
    assert [held.name for held in outcome.decision.held] == ["web-1"]
    assert not outcome.is_up_to_date(
        table, BLUEPRINT, PolicyInput(served=outcome.decision.lines, answering=answering, health_score=0), 0
    )


def test_text_is_rendered_again_only_for_other_servers() -> None:
    """The agent's health score changes no server, another member does."""
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    assert (
        outcome_of(outcome.table, BLUEPRINT, PolicyInput(served={}, answering={}, health_score=3), 1, outcome).text
        is outcome.text
    )
    other = outcome_of(table_of(record("web-2")), BLUEPRINT, VIEW, 1, outcome)
    assert servers_of(other.text) == ["server web-2 10.0.0.1:3000"]


def test_outcome_is_outdated_when_a_tag_of_a_member_changes() -> None:
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    assert not outcome.is_up_to_date(table_of(record("web-1", weight="1")), BLUEPRINT, VIEW, 0)


def test_outcome_is_outdated_at_its_review_time() -> None:
    """A held server may be removed from then on."""
    served = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0).decision.lines
    view = PolicyInput(served=served, answering={}, health_score=0)
    outcome = outcome_of(table_of(record("web-1", status="failed")), BLUEPRINT, view, 0)
    review_at = outcome.decision.review_at
    assert review_at is not None
    assert outcome.is_up_to_date(outcome.table, BLUEPRINT, view, review_at - 0.001)
    assert not outcome.is_up_to_date(outcome.table, BLUEPRINT, view, review_at)


def test_edit_is_rendered_again_for_the_same_members() -> None:
    """The last text is reused only for the same settings and template."""
    table = table_of(record("web-1"))
    outcome = outcome_of(table, BLUEPRINT, VIEW, 0)
    edited = blueprint_of(Settings(), compile_template(f"{TEMPLATE}# edited\n", "t.j2"))
    assert outcome_of(table, replace(BLUEPRINT), VIEW, 1, outcome).desired is outcome.desired
    assert "# edited" in outcome_of(table, edited, VIEW, 1, outcome).text


def test_text_aside_differs_only_in_the_runtime_socket() -> None:
    """The same structure shows that the worker runs the desired text."""
    outcome = outcome_of(table_of(record("web-1")), BLUEPRINT, VIEW, 0)
    proxy = BLUEPRINT.settings.proxy
    aside, usual = outcome.temporary_variables(), BLUEPRINT.variables(outcome.decision.backends)
    assert aside.proxy.runtime_socket == proxy.runtime_socket.with_name(f"{proxy.runtime_socket.name}.aside")
    assert aside.structure == outcome.desired.structure
    assert aside.services == usual.services
