"""What waits for a receiver, also across a restart."""

from dataclasses import replace

import pytest

from rosterd.notify.incidents import Announcement, Finding, Notice
from rosterd.notify.outbox import MAX_ENDS, Outbox
from rosterd.notify.store import Store, Stored

RAISED = Notice(Finding("disk full", "", 1, "no room in /\udcff", "free some"), 10.0)
ENDED = replace(RAISED, ended_at=20.0)
WAITS = Notice(Finding("message waits", "", 1, "", "", is_about_messages=True), 10.0)


def test_retries_slow_down_and_never_stop():
    outbox, attempts = Outbox().with_news([RAISED]), []
    for now in range(400):
        if outbox.is_due(now):
            attempts.append(now)
            outbox = outbox.after_failure("refused", now)
    assert attempts == [0, 5, 15, 35, 75, 155, 275, 395]
    assert outbox.after_success([RAISED]) == Outbox()


def test_end_replaces_its_problem_and_outlasts_a_delivery_that_was_under_way():
    outbox = Outbox().with_news([RAISED]).with_news([ENDED])
    assert outbox.notices == outbox.after_success([RAISED]).notices == (ENDED,)


def test_outbox_of_a_dead_receiver_drops_only_old_ends():
    ends = [replace(ENDED, finding=replace(ENDED.finding, subject=str(n))) for n in range(MAX_ENDS + 5)]
    assert Outbox().with_news([RAISED, *ends]).notices == (RAISED, *ends[5:])


def test_only_other_receivers_hear_that_a_message_waits():
    over = replace(WAITS, ended_at=20.0)
    failing = Outbox().with_news([RAISED]).after_failure("refused", 0).with_news([WAITS])
    assert failing.after_success([RAISED]).with_news([over]).notices == ()
    other = Outbox().with_news([WAITS])
    assert other.notices == (WAITS,)
    assert other.after_success([WAITS]).with_news([over]).notices == (over,)


def test_newest_state_is_read_whether_or_not_the_state_directory_could_be_written(tmp_path):
    store = Store(tmp_path / "state", tmp_path)
    stored = Stored("lb1", (Announcement(RAISED, 70.0),), {"abc": Outbox((ENDED,), "refused")})
    with pytest.raises(FileNotFoundError):
        store.write(stored)
    assert store.read() == stored
    (tmp_path / "state").mkdir()
    store.write(Stored("lb2"))
    assert store.read() == Stored("lb2")


def test_recipient_that_works_gets_only_the_news_and_at_once():
    outbox = Outbox().with_news([RAISED]).after_partial_success([RAISED], ["a"]).after_failure("refused", 0)
    assert not outbox.is_due(1)
    outbox = outbox.with_news([WAITS])
    assert outbox.is_due(1)
    assert outbox.batches() == [[WAITS], [replace(RAISED, accepted_by=("a",))]]
    assert len(outbox.after_partial_success([WAITS], ["a"]).batches()) == 1
