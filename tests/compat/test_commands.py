"""Everyday commands exit as they did in each release: alone, beside a balancer of it, and with the daemon stopped."""

import pytest

from tests.compat.everyday import on_balancer, on_node, recorded_codes
from tests.compat.releases import COMMITS, PRESENT, V0_1, V0_1B, V0_2, sparing

DISAGREE = {
    V0_1: {f"{scene}: rosterd {state} web1/nodes" for scene in ("running", "stopped") for state in ("drain", "ready")},
    V0_1B: {"stopped: rosterd roll true"},
    V0_2: {"stopped: rosterd roll --dry-run true"},
}
"""Steps in which the releases differ, and another one's code stands. The first took NODE/SERVICE for a node's name."""


def changed(results, commit):
    """Return the steps with another exit code than the release had, each with both codes and the output."""
    codes = recorded_codes(commit)
    return [
        (commit, step, codes[step], code, output)
        for step, (code, output) in results.items()
        if codes.get(step, code) != code and step not in DISAGREE.get(commit, ())
    ]


@pytest.mark.parametrize(("program", "script"), [("rosterd", on_balancer), ("rosterd-node", on_node)])
def test_exit_codes_stay_with_and_without_the_daemon(tmp_path, program, script):
    results = script(tmp_path, PRESENT)
    assert set(results) == {step for commit in COMMITS for step in recorded_codes(commit) if f": {program} " in step}
    assert [each for commit in COMMITS for each in changed(results, commit)] == []


@pytest.mark.parametrize("commit", sparing(COMMITS))
def test_exit_codes_stay_beside_a_balancer_of_a_release(tmp_path, commit, release):
    results = on_balancer(tmp_path, PRESENT, release, only=recorded_codes(commit))
    assert len(results) > 15
    assert changed(results, commit) == []
    if commit != V0_1:
        _, output = results["running: rosterd drain web1 --wait 30 --reason update"]
        assert ("warning:" in output) == (commit == V0_1B)


@pytest.mark.parametrize("commit", sparing(each for each in COMMITS if each != V0_1))  # which had no rosterd-node
def test_exit_codes_of_a_node_stay_beside_a_balancer_of_a_release(tmp_path, commit, release):
    results = on_node(tmp_path, PRESENT, release, only=recorded_codes(commit))
    assert changed(results, commit) == []
    _, output = results["running: rosterd-node leave"]
    assert output.count("warning:") == (commit == V0_1B)
