"""The probation of an edit: HAProxy has to stay alive with it."""

import pytest

from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import MIN_LIFE_S, Applied, EditRollout, Rejected
from rosterd.settings import Settings
from tests.support.loop import blueprint

SHORT, LONG = MIN_LIFE_S - 0.1, MIN_LIFE_S
BEFORE, EDITED, NEXT = (blueprint(Settings(), f"# {name}\n") for name in ("before", "edited", "next"))


def edited(before: ConfigRevision | None = BEFORE) -> EditRollout:
    """Return a rollout whose edit was proven at 1000 s."""
    rollout = EditRollout(EDITED, before)
    rollout.prove(EDITED, 1000.0)
    return rollout


def after_lives(rollout: EditRollout, *seconds: float) -> ConfigRevision | None:
    """Return the revision to restore after the last exit of HAProxy. Its first life begins with the edit."""
    now, found = 1000.0, None
    for life in seconds:
        rollout.note_alive(now)
        now += life
        found = rollout.note_exit(now)
        now += 1.0
    return found


@pytest.mark.parametrize("life_s", [0.0, SHORT])
def test_revision_before_the_edit_is_restored_after_two_short_lives(life_s: float) -> None:
    rollout = edited()
    assert after_lives(rollout, life_s, life_s) is BEFORE
    rollout.withdraw(BEFORE, "it crashes")
    assert (rollout.in_force(0), rollout.state, rollout.probation) == (BEFORE, Rejected(EDITED, "it crashes"), None)
    assert not rollout.is_fit(EDITED)


def test_next_edit_stays_on_trial_when_the_one_before_it_is_withdrawn() -> None:
    rollout = edited()
    rollout.propose(NEXT)
    assert after_lives(rollout, SHORT, SHORT) is BEFORE
    rollout.withdraw(BEFORE, "it crashes")
    assert (rollout.in_force(0), rollout.last_good, rollout.error) == (NEXT, BEFORE, "")


def test_reverted_edit_that_fails_its_probation_leaves_nothing_on_trial() -> None:
    rollout = edited()
    rollout.propose(BEFORE)
    assert after_lives(rollout, SHORT, SHORT) is BEFORE
    rollout.withdraw(BEFORE, "it crashes")
    assert isinstance(rollout.state, Applied)
    assert (rollout.in_force(0), rollout.is_on_trial(BEFORE), rollout.error) == (BEFORE, False, "")


def test_single_exit_after_an_edit_restores_nothing() -> None:
    """The exit may be a restart by the operator."""
    assert after_lives(edited(), SHORT) is None


@pytest.mark.parametrize("seconds", [(LONG, SHORT, SHORT), (SHORT, LONG, SHORT), (SHORT, LONG)])
def test_long_life_ends_the_probation(seconds: tuple[float, ...]) -> None:
    rollout = edited()
    assert (after_lives(rollout, *seconds), rollout.probation) == (None, None)


def test_probation_ends_while_haproxy_is_still_alive() -> None:
    """The daemon observes HAProxy less often after the probation."""
    rollout = edited()
    rollout.note_alive(1000.0 + SHORT)
    assert rollout.probation is not None
    rollout.note_alive(1000.0 + LONG)
    assert rollout.probation is None


def test_second_exit_without_a_life_in_between_is_not_counted() -> None:
    rollout = edited()
    assert [rollout.note_exit(1001.0), rollout.note_exit(1002.0)] == [None, None]


def test_first_configuration_has_no_revision_to_restore() -> None:
    assert after_lives(edited(None), SHORT, SHORT, SHORT) is None
