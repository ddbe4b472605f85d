"""When the reader of the agent's log pauses."""

from rosterd.serf.subscription import BURST_LINES, LINES_PER_S, READ_PAUSE_S, LineRateLimit


def test_reader_does_not_pause_after_a_usual_number_of_lines() -> None:
    """There are ten joins a second for a minute, each with ten lines at once."""
    limit = LineRateLimit()
    assert not any(limit.is_exceeded_by(10, 5.0 + number / 10) for number in range(600))


def test_many_lines_are_read_once_in_each_pause() -> None:
    """A thousand lines a second, for ten seconds, cause fewer than 60 reads a second."""
    limit, now, reads, read_until = LineRateLimit(), 5.0, 0, 5.0
    while now < 15.0:
        reads += 1
        pauses = limit.is_exceeded_by(round((now - read_until) * 1000), now)
        read_until, now = now, now + (READ_PAUSE_S if pauses else 0.001)
    assert reads < 600 + BURST_LINES


def test_pauses_end_soon_after_the_many_lines() -> None:
    """The number of lines before does not matter."""
    limit = LineRateLimit()
    assert all(limit.is_exceeded_by(10_000, float(second)) for second in range(5, 100))
    assert not limit.is_exceeded_by(1, 99.1 + BURST_LINES / LINES_PER_S)
