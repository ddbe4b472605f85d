"""The daemon works and ends as usual while the reader of its log is stopped."""

import signal
from pathlib import Path

from testbed.balancer import Balancer
from tests.support.stalled_reader import stopped_reader

ENDS_WITHIN_S = 60.0


def test_daemon_works_and_ends_while_its_log_reader_is_stopped(tmp_path: Path) -> None:
    pipe = tmp_path / "log-pipe"
    with stopped_reader(pipe), Balancer(tmp_path) as balancer:
        balancer.daemon.prefix = ("sh", "-c", 'exec "$@" 2>"$0"', str(pipe))
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        with balancer.traffic():
            late = balancer.add_web()
            balancer.wait_served(web, late)
            assert balancer.daemon.status()["ready"] is True
        assert balancer.daemon.end(signal.SIGTERM, ENDS_WITHIN_S) == 0
