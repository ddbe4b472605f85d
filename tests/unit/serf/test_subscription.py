"""The intervals of the settings reach the session with the Serf agent."""

from rosterd.serf.subscription import SerfTiming


def test_session_has_the_intervals_of_the_settings() -> None:
    rhythm = SerfTiming(request_timeout=5.0, poll_interval=0.1, members_interval=20.0).rhythm
    assert (rhythm.request_timeout, rhythm.poll_interval, rhythm.members_interval) == (5.0, 0.1, 20.0)
