"""What is shown of a failed container's log."""

from contextlib import closing

from rosterd_ctl.apply.log_excerpt import SHOWN_LINES, excerpt
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import World


def crash(place):
    return ["Traceback (most recent call last):", '  File "main.py"', f'  File "{place}.py"', f"KeyError: {place}"]


def test_crash_of_each_restart_is_shown_once_and_another_crash_whole():
    log = crash("migration")
    for run in range(5):
        log += [f"[2027-01-02 10:00:0{run} +0000] [{run}] Booting worker with pid: {run}", *crash("settings")]
    assert excerpt("\n".join(log))[1:] == [*crash("migration"), *log[-5:]]


def test_log_without_repeats_is_only_cut():
    log = [f"GET / {status}" for status in range(400, 500)]
    assert excerpt("\n".join(log)) == log[-SHOWN_LINES:]


def test_replicas_that_fail_alike_show_one_log(tmp_path):
    with closing(World(tmp_path)) as world:
        world.services["web"]["scale"] = 2
        world.deploy()
        version = world.build(web=Behaviour.CRASHES)
        assert world.deploy().output.count(f"  | this is {version}") == 1
