"""Everyday commands exit as in the last release: alone, beside a balancer of it, and with the daemon stopped."""

import pytest

from tests.compat.everyday import on_balancer, on_node, recorded_codes
from tests.compat.releases import PRESENT

WITHDRAWN = ()
"""Commands that are gone on purpose. The changelog names each."""

CODES = {step: code for step, code in recorded_codes().items() if step not in WITHDRAWN}


def changed(results):
    """Return the steps with another exit code than the release had, each with both codes and the output."""
    return [(step, CODES[step], code, output) for step, (code, output) in results.items() if CODES[step] != code]


@pytest.mark.parametrize(("program", "script"), [("rosterd", on_balancer), ("rosterd-node", on_node)])
def test_exit_codes_stay_with_and_without_the_daemon(tmp_path, program, script):
    results = script(tmp_path, PRESENT)
    assert set(results) == {step for step in CODES if f": {program} " in step}
    assert changed(results) == []


def test_exit_codes_stay_beside_a_balancer_of_the_release(tmp_path, release):
    results = on_balancer(tmp_path, PRESENT, release, only=CODES)
    assert len(results) > 15
    assert changed(results) == []
    _, output = results["running: rosterd drain web1 --wait 30 --reason update"]
    assert "warning:" not in output


def test_exit_codes_of_a_node_stay_beside_a_balancer_of_the_release(tmp_path, release):
    results = on_node(tmp_path, PRESENT, release, only=CODES)
    assert changed(results) == []
    _, output = results["running: rosterd-node leave"]
    assert "warning:" not in output
