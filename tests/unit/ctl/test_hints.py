"""Advice is about the project that the user has chosen."""

import pytest

from rosterd_ctl.hints import Invocation


@pytest.mark.parametrize(
    ("running", "advised", "pasted"),
    [
        ("run", "exec db sh", "-p pr7 --on=ssh://web1 exec db sh"),
        ("deploy", "rollback", "-p pr7 --on=ssh://web1 rollback"),
        ("exec", "deploy", "-p pr7 deploy YOUR-DEPLOY-OPTIONS"),
        ("deploy", "restore-snapshot 2 --on web2", "-p pr7 restore-snapshot 2 --on web2"),
        ("deploy", "setup", "setup"),
        ("deploy", "down -p other", "down -p other"),
    ],
)
def test_advice_repeats_the_options_but_moves_no_project(running, advised, pasted):
    invocation = Invocation(running, ["-p", "pr7"], ["ssh://web1"])
    completed = invocation.completed(f"run `rosterctl {advised}` now")
    assert completed == invocation.completed(completed) == f"run `rosterctl {pasted}` now"
