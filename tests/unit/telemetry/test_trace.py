"""A trace has the causes of a change, and the time that each part of it took."""

from itertools import islice

from rosterd.model import Change, Transition
from rosterd.telemetry.events import MAX_LISTED
from rosterd.telemetry.trace import Trace, traces


def changes(transition: Transition, number: int) -> tuple[Change, ...]:
    """Return this number of changes of one kind."""
    return tuple(Change(transition, f"web-{each}", "", "") for each in range(number))


def test_trace_has_each_cause_once_and_a_limited_number_of_members() -> None:
    """Many changes at once must not make a log line of unlimited length."""
    trace = Trace("ab.1")
    trace.add_word("agent", 5.0)
    trace.add_word("file", 6.0)
    trace.add_word("agent", 7.0)
    trace.add_changes(changes(Transition.JOINED, MAX_LISTED - 1))
    trace.add_changes(changes(Transition.FAILED, 5))
    assert trace.woken_by == ["agent", "file"]
    assert trace.members[-2:] == [f"web-{MAX_LISTED - 2} joined", "web-0 failed"]
    trace.add_changes(changes(Transition.LEFT, 1))
    assert len(trace.members) == MAX_LISTED


def test_poll_is_a_cause_only_without_another_one() -> None:
    trace, woken = Trace("ab.1"), Trace("ab.2")
    trace.add_word("poll", 1.0)
    woken.add_word("agent", 1.0)
    woken.add_word("poll", 2.0)
    assert (trace.woken_by, woken.woken_by) == (["poll"], ["agent"])


def test_times_of_a_trace_count_from_the_first_wake_up() -> None:
    """They end with the newest plan and with its result."""
    trace = Trace("ab.1")
    trace.add_word("agent", 5.0)
    trace.note_plan(5.25)
    trace.add_word("file", 5.5)
    trace.note_plan(5.75)
    assert (trace.seconds_to_plan(6.0), trace.seconds_to_applied(6.0)) == (0.75, 1.0)


def test_trace_without_a_wake_up_has_taken_no_time() -> None:
    trace = Trace("ab.1")
    assert not trace.has_begun
    assert (trace.seconds_to_plan(6.0), trace.seconds_to_applied(6.0)) == (0.0, 0.0)


def test_trace_of_a_failed_change_continues_with_later_causes() -> None:
    """A failed reload still has to be made, and all members that changed meanwhile are named."""
    trace, later = Trace("ab.1"), Trace("ab.2")
    trace.add_word("agent", 5.0)
    trace.add_changes(changes(Transition.JOINED, MAX_LISTED - 1))
    later.add_word("agent", 6.0)
    later.add_word("file", 6.5)
    later.add_changes(changes(Transition.LEFT, 2))
    trace.absorb(later)
    assert (trace.woken_by, trace.since) == (["agent", "file"], 5.0)
    assert (len(trace.members), trace.members[-1]) == (MAX_LISTED, "web-0 left")


def test_ids_are_numbered_and_distinct_between_processes() -> None:
    """A restarted daemon must not use the ids of the one before."""
    assert [trace.id for trace in islice(traces("7f3a"), 3)] == ["7f3a.1", "7f3a.2", "7f3a.3"]
    assert next(traces("c001")).id == "c001.1"
