"""All four features together: invariants of the one function, for random histories."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Backend, Status
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.layered import with_changes
from rosterd.model.running import CheckFailure
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import MAX_WEIGHT, Facts, Reason, Weights, weigh
from rosterd.weights.ejection import Ejection
from tests.support.calls import counted_calls
from tests.support.weights import FOUR_AND_FOUR, NAMES, UP, entry, inputs, server, weights

EJECTION = Ejection(10.0, 10.0, 1.0)


def with_settings(facts: Facts, **settings: object) -> Facts:
    service = facts.service.model_copy(update=settings)
    return replace(facts, service=service, in_file=BackendFacts(balance=service.balance))


def reasons(found: Weights) -> dict[str, Reason | None]:
    return {name: each.reason for name in NAMES if (each := found.of(name))}


@pytest.mark.parametrize(("balance", "standby"), [("roundrobin", 4), ("random", 2), ("leastconn", 0)])
def test_servers_on_standby_keep_a_weight_as_far_as_the_algorithm_allows(balance: str, standby: int) -> None:
    facts = replace(with_settings(inputs(FOUR_AND_FOUR), balance=balance), outliers={"web-0": EJECTION})
    found = weigh(facts, None, 0)
    assert [*weights(found).values()] == [0, 200, 200, 200, *[1] * standby, *[0] * (4 - standby)]
    assert [*reasons(found).values()] == [Reason.EJECTED, None, None, None, *[Reason.OTHER_ZONE] * 4]


def test_last_server_that_is_up_is_not_ejected() -> None:
    facts = replace(inputs({"web-0": "", "web-1": ""}, down="1", own=""), outliers={"web-0": EJECTION})
    found = weigh(with_settings(facts, error_limit=0.2), None, 0)
    assert (weights(found)["web-0"], found.ejected) == (100, {})


def test_standby_servers_have_a_weight_only_while_the_last_active_server_is_tried():
    """HAProxy takes the tried server down by itself, and then needs another one at once."""
    facts = with_settings(inputs({"web-0": "eu-1", "web-1": "eu-2"}), balance="leastconn", panic_ratio=0.6)
    failing = replace(UP, check_off=True, check_failure=CheckFailure.STATUS)
    facts = replace(facts, running={**facts.running, "web-0": failing}, answered={("web", name) for name in NAMES})
    during = weigh(facts, None, 0)
    after = weigh(facts, during, during.panic_mode.checks.tried_for_s)
    assert (during.panic_mode.tried, weights(during)) == ({"web-0"}, {"web-0": 200, "web-1": 1})
    assert (after.panic_mode.forced, weights(after)) == ({"web-0"}, {"web-0": 200, "web-1": 0})


def test_change_among_many_starting_servers_visits_only_that_server() -> None:
    facts = with_settings(inputs({f"web-{number}": "eu-1" for number in range(500)}), slow_start_s=100.0)
    last = weigh(facts, weigh(replace(facts, running={}), None, 0), 0)
    with counted_calls() as calls:
        found = weigh(replace(facts, running=with_changes(facts.running, {"web-7": replace(UP, up=False)})), last, 1)
    assert len(found.ramp.since) == 499
    assert calls.total() < 500, "fewer calls than servers"


STEPS = st.lists(
    st.tuples(
        st.sampled_from(NAMES),
        st.sampled_from(["eu-1", "eu-1", "eu-2", ""]),
        st.sampled_from([None, 0, 1, 100, 100, 256]),
        st.sampled_from([AdminState.READY] * 3 + [AdminState.MAINT]),
        st.sampled_from(Status),
        st.sampled_from([CheckFailure.NONE, CheckFailure.NONE, CheckFailure.STATUS, CheckFailure.REFUSED]),
        st.booleans(),
        st.floats(0, 5),
    ),
    max_size=16,
)


@given(steps=STEPS, balance=st.sampled_from(["roundrobin", "random", "leastconn"]), zone=st.sampled_from(["eu-1", ""]))
def test_invariants_hold_after_each_change(steps: list, balance: str, zone: str) -> None:
    service = ServiceSettings.model_validate(
        {"name": "web", "prefer": "zone", "panic_ratio": 0.5, "slow_start_s": 10, "error_limit": 0.2}
        | {"balance": balance}
    )
    facts = Facts(service, Backend("web", ()), answered={("web", name) for name in NAMES}, zone=zone)
    facts = replace(facts, in_file=BackendFacts(balance=balance))
    last, now = None, 0.0
    for name, its_zone, weight, state, status, failure, is_outlier, pause_s in steps:
        now += pause_s
        wanted = {} if weight is None else {name: server(name, its_zone, weight, state)}
        facts = replace(
            facts,
            backend=facts.backend.with_servers(wanted, () if wanted else (name,)),
            entries={**facts.entries, name: entry(name, its_zone, status, weight)},
            running={**facts.running, name: replace(UP, up=not failure, check_failure=failure)},
            outliers=with_changes(facts.outliers, {name: EJECTION} if is_outlier else {}, {name} & {*facts.outliers}),
        )
        # Another zone before makes the function visit all servers, with the same past.
        whole = weigh(facts, last and replace(last, facts=replace(last.facts, zone="other")), now)
        last = weigh(facts, last, now)
        assert (last.backend, last.zone, dict(last.parked)) == (whole.backend, whole.zone, dict(whole.parked))
        check_invariants(last)
        alone = weigh(replace(facts, is_unattended=True), last, now)
        assert not any((alone.parked, alone.ejected, alone.ramp.parts, alone.panic_mode.is_on))


def check_invariants(found: Weights) -> None:
    facts, weight, reason = found.facts, weights(found), reasons(found)
    for each in facts.backend.servers:
        assert 0 <= weight[each.name] <= MAX_WEIGHT
        assert (weight[each.name] > 0 or each.name in found.parked) is (each.weight > 0), "a drain stays, none is made"
        assert not each.is_by_hand or weight[each.name] > 0
    ready = [each.name for each in facts.backend.servers if each.weight and each.state is AdminState.READY]
    up = [name for name in ready if facts.running[name].up or name in found.panic_mode.forced]
    assert not up or any(weight[name] for name in up), "while a server is up, one takes the requests"
    standby = sum(weight[name] for name in up if reason[name] in (Reason.EJECTED, Reason.OTHER_ZONE))
    if not found.panic_mode.tried and sum(weight[name] for name in up) - standby >= 200:
        assert standby <= (0 if facts.service.balance == "leastconn" else 0.01 * sum(weight[name] for name in up))
