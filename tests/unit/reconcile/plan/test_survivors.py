"""Which reasons for a reload count as having survived it, and how long they wait."""

from dataclasses import replace

from rosterd.model import Reason, ReasonKind
from rosterd.policy import PolicyInput
from rosterd.reconcile.plan.survivors import FIRST_RETRY_S, MAX_RETRY_S, Survivors
from rosterd.settings import Settings
from testbed.members import table_of
from tests.support.deciding import web
from tests.support.rendering import WHOLE_TEMPLATE, blueprint_of, compile_template, outcome_of

GHOST, OTHER = Reason(ReasonKind.STRUCTURE, "service ghost is removed"), Reason(ReasonKind.TEXT, "1 line added")
REVISION = blueprint_of(Settings(), compile_template(WHOLE_TEMPLATE, "t.j2"))
VIEW = PolicyInput(served={}, answering={}, health_score=0)
ONE, TWO = (outcome_of(table_of(*map(web, numbers)), REVISION, VIEW, 0).desired for numbers in ([1], [1, 2]))
EDITED = replace(ONE, structure="edited")


def survived():
    survivors = Survivors()
    survivors.record_reload((GHOST,), ONE)
    assert survivors.record_plan((GHOST,), ONE, 0) == (GHOST,)
    return survivors


def test_wait_doubles_up_to_its_limit():
    survivors, now = Survivors(), 0
    for attempt in range(10):
        survivors.record_reload((GHOST,), ONE)
        survivors.record_plan((GHOST,), ONE, now)
        now += min(FIRST_RETRY_S * 2**attempt, MAX_RETRY_S)
        assert survivors.are_held(now - 1)
        assert not survivors.are_held(now)
        assert survivors.record_plan((GHOST,), ONE, now) == (GHOST,), "the problem lasts during the retry"


def test_join_keeps_the_hold_and_its_own_reason_is_free():
    survivors = survived()
    assert survivors.record_plan((GHOST, OTHER), TWO, 1) == (GHOST,)
    assert survivors.are_held(1)


def test_edit_ends_the_hold_and_its_reload_counts_as_an_attempt():
    survivors = survived()
    survivors.record_plan((OTHER,), EDITED, 1)
    assert not survivors.are_held(1)
    survivors.record_reload((OTHER,), EDITED)
    assert survivors.record_plan((GHOST,), EDITED, 2) == (GHOST,)
    assert survivors.are_held(2)


def test_same_words_for_a_later_change_have_not_survived():
    for changed in (TWO, EDITED):
        survivors = Survivors()
        survivors.record_reload((OTHER,), ONE)
        assert survivors.record_plan((OTHER,), changed, 0) == ()


def test_reason_that_has_ended_starts_anew():
    survivors = survived()
    survivors.record_plan((), ONE, 1)
    assert survivors.record_plan((GHOST,), ONE, 2) == ()
    survivors.record_reload((GHOST,), ONE)
    survivors.record_plan((GHOST,), ONE, 3)
    assert not survivors.are_held(3 + FIRST_RETRY_S)
