"""The rules of `rosterd-node tag --verify`, and its query. tests/scenarios/test_verified_tags.py has real parts."""

import pytest

from rosterd.serf.queries.balancer_query import MAX_PAYLOAD
from rosterd.serf.queries.node_services_query import page_of
from rosterd.serf.queries.server_use_query import refusal_before_swap, refusal_of
from rosterd_node.command import main
from rosterd_node.member.tag_trial import TagTrial, at_stake
from rosterd_node.shared.node_services import Check, NodeServices, Standing, services_in

PASSES = Standing(Check.PASSES, serves=True, checked_s=3)
LAST = Standing(Check.PASSES, serves=True, is_last=True, checked_s=3)
DRAINED = Standing(Check.PASSES, checked_s=3)
FAILS = Standing(Check.FAILS, "refused")
WAITS = Standing(Check.WAITS, "no result")
MAINT = Standing(Check.NONE)


def said(standing, tags="new", quarantined=""):
    return {"lb1": NodeServices(tags, quarantined, {"web": standing} if standing else {})}


def trial_after(before, allowed=()):
    return TagTrial(at_stake(said(before, "old"), allowed), "new")


def outcome(trial, responses, at):
    findings = trial.findings(responses, at, at + 1)
    return "harm" if any(each.is_harm for each in findings) else "wait" if findings else "passed"


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (PASSES, PASSES, "passed"),
        (PASSES, FAILS, "harm"),
        (DRAINED, FAILS, "harm"),
        (PASSES, WAITS, "wait"),
        (PASSES, None, "passed"),
        (PASSES, MAINT, "passed"),
        (PASSES, DRAINED, "passed"),
        (LAST, LAST, "passed"),
        (LAST, WAITS, "wait"),
        (LAST, None, "harm"),
        (LAST, MAINT, "harm"),
        (LAST, DRAINED, "harm"),
        (FAILS, FAILS, "passed"),
        (FAILS, None, "passed"),
        (None, FAILS, "passed"),
    ],
)
def test_only_what_worked_before_is_judged(before, after, expected):
    trial = trial_after(before)
    outcome(trial, said(after), 0)
    assert outcome(trial, said(after), 10) == expected
    assert outcome(trial_after(before, ["web"]), said(after), 0) == "passed"


def test_result_of_the_old_port_does_not_count():
    trial = trial_after(PASSES)
    responses = [said(PASSES, "old"), {}, said(WAITS), said(PASSES), said(PASSES), said(PASSES)]
    outcomes = [outcome(trial, each, at) for each, at in zip(responses, (0, 10, 20, 30, 33, 34), strict=True)]
    assert outcomes == ["wait"] * 5 + ["passed"]


def test_tags_that_quarantine_the_node_are_harm():
    assert outcome(trial_after(PASSES), said(None, quarantined="bad tag"), 0) == "harm"


def test_pages_fit_and_have_every_service():
    services = {f"{number:064}": Standing(Check.FAILS, '"' * 500, checked_s=86_400) for number in range(20)}
    seen, more = [""], True
    while more:
        response = page_of(NodeServices("0" * 16, "", services), seen[-1])
        assert len(response) <= MAX_PAYLOAD
        page = services_in(response)
        seen, more = [*seen, *page.services], page.more
    assert seen[1:] == sorted(services)


def test_only_a_prepared_balancer_refuses_with_nothing_at_stake():
    assert services_in(refusal_before_swap()) == NodeServices()
    forged = '{"tags": "", "quarantined": "", "more": false, "services": {"web": {"check": "?"}}}'
    assert [services_in(each) for each in (refusal_of("not ready"), "", "[]", forged)] == [None] * 4


@pytest.mark.parametrize("line", ["tag a=b --allow-down web", "tag a=b --timeout 5", "join - --role a --allow-down a"])
def test_options_of_the_trial_need_verify(line, capsys):
    with pytest.raises(SystemExit):
        main(line.split())
    assert "without --verify" in capsys.readouterr().err
