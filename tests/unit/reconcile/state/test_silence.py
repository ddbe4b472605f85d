"""When a worker that does not answer is replaced."""

import pytest

from rosterd.proxy.runtime_api.master import Processes, Worker
from rosterd.reconcile.observe.silence import GONE_AFTER_S, IDLE_AFTER_S, UNRESPONSIVE_AFTER_S, Silence

NOW = 1000.0
RUNS = Processes(1, 0, 0, (Worker(2, 0),), ())
IDLE = Processes(1, 0, 0, (), (Worker(2, 0),))


@pytest.mark.parametrize(
    ("processes", "is_gone", "patience_s", "reason"),
    [
        pytest.param(
            RUNS, False, UNRESPONSIVE_AFTER_S, "it does not answer on proxy.runtime_socket", id="the worker hangs"
        ),
        pytest.param(RUNS, True, GONE_AFTER_S, "there is nothing at proxy.runtime_socket", id="no socket"),
        pytest.param(IDLE, False, IDLE_AFTER_S, "it does not answer on proxy.runtime_socket", id="no worker"),
        pytest.param(
            IDLE, True, IDLE_AFTER_S, "it does not answer on proxy.runtime_socket", id="no worker and no socket"
        ),
    ],
)
def test_silent_worker_is_replaced_after_the_patience_for_its_case(
    processes: Processes,
    is_gone: bool,  # noqa: FBT001
    patience_s: float,
    reason: str,
) -> None:
    first = Silence().after(processes, NOW, is_gone=is_gone)
    later = first.after(processes, NOW + 0.9 * patience_s, is_gone=is_gone)
    assert first == later == Silence(NOW)
    last = later.after(processes, NOW + patience_s, is_gone=is_gone)
    assert reason in last.reason
    assert last.has_lost_socket == (is_gone and processes is RUNS)


def test_silence_is_reset_while_there_is_no_master() -> None:
    """HAProxy has ended, and may be started again."""
    silence = Silence().after(RUNS, NOW, is_gone=False)
    assert silence.after(None, NOW + 1.0, is_gone=True) == Silence()
