"""When a canary is rolled back, and how that is kept."""

from pathlib import Path

import pytest
from pydantic import ValidationError

from rosterd.model.counters import NOTHING, Sample
from rosterd.releases.canary import AFTER_SWITCH, Release, Rollback, Trial
from rosterd.settings import Settings
from rosterd.steering import rollback_file

SOME, ALL = Release(10, "a"), Release(100, "a")


def test_long_good_past_does_not_hide_a_failure() -> None:
    trial = Trial(SOME)
    for _ in range(1000):
        trial = trial.after(SOME, Sample(100, 2), Sample(900, 18))
        assert trial.rollback is None
    assert trial.after(SOME, Sample(25, 25), Sample(225, 4)).rollback


def test_errors_of_an_earlier_release_do_not_count() -> None:
    bad = Sample(4, 4), Sample(36, 1)
    trial = Trial(SOME).after(SOME, *bad)
    assert trial.after(SOME, *bad).rollback
    assert not trial.after(Release(10, "b"), *bad).after(Release(10, "b"), *bad).rollback


def test_switch_is_judged_by_the_last_requests_before_it_for_a_while() -> None:
    before = Trial(Release(0, "a")).after(Release(0, "a"), NOTHING, Sample(2000, 100))
    switched = before.after(ALL, NOTHING, NOTHING)
    assert switched.after(ALL, Sample(10, 10), NOTHING).rollback
    assert not switched.after(ALL, Sample(1000, 50), NOTHING).rollback
    assert not switched.after(ALL, Sample(AFTER_SWITCH, 500), NOTHING).after(ALL, Sample(9000, 9000), NOTHING).rollback
    assert (switched.is_blind, Trial(ALL).is_blind) == (False, True)


def test_key_is_refused_on_a_service_that_is_no_canary() -> None:
    with pytest.raises(ValidationError, match="canary_of"):
        Settings(services=[{"name": "shop", "canary_rollback": True}])


@pytest.mark.parametrize("content", [b"", b"[]", b'{"version": 2}', b'{"version": 1, "canaries": {"a": {}}}'])
def test_file_that_is_newer_or_damaged_is_not_replaced(tmp_path: Path, content: bytes) -> None:
    rollbacks = {"next": Rollback(SOME, Sample(5, 5), Sample(50, 1))}
    file = rollback_file.stored_in(tmp_path)
    file.write(rollback_file.fields_of(rollbacks))
    assert file.read() == rollbacks
    file.path.write_bytes(content)
    with pytest.raises(ValueError, match="remove the file"):
        file.write(rollback_file.fields_of({}))
    assert file.path.read_bytes() == content
