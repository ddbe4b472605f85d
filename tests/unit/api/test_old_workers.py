"""HAProxy's old workers in the status."""

from dataclasses import replace

import pytest

from rosterd.api.schema import OldWorker as OldWorkerAnswer
from rosterd.api.status import MAX_SESSIONS, old_workers_answer
from rosterd.api.wording import details_of
from rosterd.proxy.runtime_api.master import OldWorker
from testbed.reports import OLD_WORKER
from tests.page.scenes import quiet


def answer(worker: OldWorker) -> OldWorkerAnswer:
    """Return the answer for this worker."""
    return (old_workers_answer([worker], 100.0) or [])[0]


def lines(*workers: OldWorker) -> tuple[str, ...]:
    """Return the lines for these workers."""
    status = quiet()
    proxy = {**status["haproxy"], "old_workers": old_workers_answer(workers or None, 100.0)}
    return tuple(text for title, text in details_of({**status, "haproxy": proxy}) if title == "Old worker")


def test_longest_session_is_listed_first() -> None:
    found = answer(OLD_WORKER)
    assert (found["old_for_s"], found["connections"], found["sessions"]) == (60.0, 3, 2)
    assert [each["age_s"] for each in found["oldest_sessions"]] == [3605, 61]


def test_status_lists_only_some_sessions_of_thousands() -> None:
    found = answer(replace(OLD_WORKER, sessions=(OLD_WORKER.sessions or ())[:1] * 5000))
    assert (found["sessions"], len(found["oldest_sessions"])) == (5000, MAX_SESSIONS)


@pytest.mark.parametrize(
    ("worker", "text"),
    [
        (
            OLD_WORKER,
            "pid 98, replaced 60 s ago, 3 connections, 2 sessions, the oldest from 192.0.2.8:50002 to nodes for 60 min",
        ),
        (replace(OLD_WORKER, connections=1, sessions=()), "pid 98, replaced 60 s ago, 1 connection, 0 sessions"),
        (replace(OLD_WORKER, connections=None, sessions=None), "pid 98, replaced 60 s ago, not responding"),
    ],
)
def test_line_has_the_session_that_keeps_the_worker_running(worker: OldWorker, text: str) -> None:
    assert lines(worker) == (text,)


def test_daemon_that_does_not_know_its_old_workers_has_no_line() -> None:
    assert old_workers_answer(None, 100.0) is None
    assert lines() == ()
