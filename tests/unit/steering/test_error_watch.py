"""Degraded services beside other states; tests/integration/test_error_watch.py has HAProxy's counters."""

from rosterd.model.counters import Sample
from rosterd.steering.error_watch import ErrorWatch
from testbed.reports import NODES


def test_errors_of_a_service_that_is_out_are_forgotten() -> None:
    """The sample in which it returns has errors of its outage too."""
    watch, seen = ErrorWatch(), []
    for now, out in enumerate([(), ("nodes",), (), ()]):
        watch.note([NODES], {"nodes": Sample(50, 50)}, out, now)
        seen.append("nodes" in watch.degraded)
    assert seen == [True, False, False, True]
