"""Each case of a rollback's target. Releases 1 and 2 are kept, and differ."""

from dataclasses import replace

import pytest

from rosterd_ctl.planning.rollback import Case, is_done_by_recovery, rollback_target
from rosterd_ctl.state.history import Outcome
from tests.unit.ctl.world import World


@pytest.fixture
def history(tmp_path):
    world = World(tmp_path)
    world.deploy()
    world.rebuild()
    world.deploy()
    return world.history


def with_third(history, outcome, **fields):
    third = replace(history.releases[0], number=3, outcome=outcome, **fields)
    return replace(history, releases=(*history.releases, third)), third


def chosen(history, requested=None, **facts):
    target = rollback_target(history, requested, **facts)
    return target.case, target.release.number


def test_usual_cases(history):
    assert chosen(history) == (Case.PREVIOUS_VERSION, 1)
    assert chosen(history, 2) == (Case.REQUESTED, 2)


def test_repeated_rollback_goes_no_step_further(history):
    finished, third = with_third(history, Outcome.KEPT, rollback_to=1)
    assert chosen(finished, recovered=third) == (Case.INTERRUPTED_ROLLBACK, 1)
    assert chosen(finished, 2, recovered=third) == (Case.REQUESTED, 2)
    assert chosen(finished) == (Case.PREVIOUS_VERSION, 2)
    assert chosen(with_third(history, Outcome.PARTIAL, rollback_to=1)[0]) == (Case.PARTIAL_ROLLBACK, 1)


def test_failed_undo_leads_to_the_current_release(history):
    failed, third = with_third(history, Outcome.PARTIAL, project=None)
    assert chosen(failed, recovered=third) == (Case.FAILED_UNDO, 2)


def test_only_undoing_a_deploy_is_a_step_back(history):
    _, undone = with_third(history, Outcome.UNDONE, project=None)
    assert is_done_by_recovery(None, undone)
    assert not is_done_by_recovery(1, undone)
    assert not is_done_by_recovery(None, replace(undone, is_restart=True))
    assert not is_done_by_recovery(None, replace(undone, rollback_to=1))
