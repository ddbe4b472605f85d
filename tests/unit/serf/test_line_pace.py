"""When the reader of the agent's log pauses."""

from __future__ import annotations

from rosterd.serf.subscription import LINES_PER_S, MAX_LINES, REST_S, LinePace


def test_reader_does_not_pause_after_a_usual_number_of_lines() -> None:
    """There are ten joins a second for a minute, each with ten lines at once."""
    pace = LinePace()
    assert not any(pace.is_storm(10, 5.0 + number / 10) for number in range(600))


def test_many_lines_are_read_once_in_each_pause() -> None:
    """A thousand lines a second, for ten seconds, cause fewer than 60 reads a second."""
    pace, now, reads, read_until = LinePace(), 5.0, 0, 5.0
    while now < 15.0:
        reads += 1
        rests = pace.is_storm(round((now - read_until) * 1000), now)
        read_until, now = now, now + (REST_S if rests else 0.001)
    assert reads < 600 + MAX_LINES


def test_pauses_end_soon_after_the_many_lines() -> None:
    """The number of lines before does not matter."""
    pace = LinePace()
    assert all(pace.is_storm(10_000, float(second)) for second in range(5, 100))
    assert not pace.is_storm(1, 99.1 + MAX_LINES / LINES_PER_S)
