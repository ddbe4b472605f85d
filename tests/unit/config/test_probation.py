"""The probation of an edit: HAProxy has to stay alive with it."""

from __future__ import annotations

import pytest

from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import MIN_LIFE_S, Probation
from rosterd.settings import Settings
from tests.support.loop import blueprint

SHORT, LONG = MIN_LIFE_S - 0.1, MIN_LIFE_S


@pytest.fixture(scope="module")
def before() -> ConfigRevision:
    """Return the blueprint before the edit."""
    return blueprint(Settings())


def blueprint_after_lives(before: ConfigRevision | None, *seconds: float) -> ConfigRevision | None:
    """Return the blueprint to restore after the last exit of HAProxy.

    Its first life begins with the reload of the edit.
    """
    probation, now, found = Probation(), 1000.0, None
    probation.begin(before, now)
    for life in seconds:
        probation.note_alive(now)
        now += life
        found = probation.note_end(now)
        now += 1.0
    return found


def test_blueprint_before_the_edit_is_restored_after_two_short_lives(before: ConfigRevision) -> None:
    assert blueprint_after_lives(before, SHORT, SHORT) is before
    assert blueprint_after_lives(before, 0.0, 0.0) is before


def test_single_exit_after_an_edit_restores_nothing(before: ConfigRevision) -> None:
    """The exit may be a restart by the operator."""
    assert blueprint_after_lives(before, SHORT) is None


@pytest.mark.parametrize("seconds", [(LONG, SHORT, SHORT), (SHORT, LONG, SHORT), (SHORT, LONG)])
def test_long_life_ends_the_probation(before: ConfigRevision, seconds: tuple[float, ...]) -> None:
    assert blueprint_after_lives(before, *seconds) is None


def test_probation_ends_while_haproxy_is_still_alive(before: ConfigRevision) -> None:
    """The daemon observes HAProxy less often after the probation."""
    probation = Probation()
    probation.begin(before, 1000.0)
    probation.note_alive(1000.0 + SHORT)
    assert probation.replaced is before
    probation.note_alive(1000.0 + LONG)
    assert probation.replaced is None


def test_second_exit_without_a_life_in_between_is_not_counted(before: ConfigRevision) -> None:
    probation = Probation()
    probation.begin(before, 1000.0)
    assert [probation.note_end(1001.0), probation.note_end(1002.0)] == [None, None]


def test_first_configuration_has_no_blueprint_to_restore() -> None:
    assert blueprint_after_lives(None, SHORT, SHORT, SHORT) is None
