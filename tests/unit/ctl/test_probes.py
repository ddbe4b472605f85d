"""rosterctl's own runs of a HEALTHCHECK, and the time that it allows one."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container, parse_healthcheck
from rosterd_node.registrar.containers import LIST_NOW
from rosterd_node.registrar.engine import Engine
from rosterd_node.shared.deploy_protocol import Judging
from tests.unit.ctl.socket_tables import IDLE, ON_PORT

SECOND = 10**9


def starting(**check):
    healthcheck = parse_healthcheck({"Healthcheck": {"Test": ["CMD-SHELL", "probe"], **check}})
    return Container("c1", "app", {}, health="starting", healthcheck=healthcheck)


class Api:
    def __init__(self, exit_code):
        self.exit_code, self.events, self.started = exit_code, [], []

    def exec_create(self, container, command, **_):
        self.events.append({"Actor": {"ID": container}, "Action": f"exec_create: {command[0]} {' '.join(command[1:])}"})
        return {"Id": command}

    def exec_start(self, process, **_):
        self.started.append(process)

    def exec_inspect(self, _process):
        return {"ExitCode": self.exit_code}


@pytest.mark.parametrize(
    ("exit_code", "timeout", "health"),
    [(0, 0, "healthy"), (1, 0, "starting"), (None, 0, "starting"), (0, 1, "starting")],
)
def test_only_a_probe_that_passes_in_time_counts_and_only_for_that_start(exit_code, timeout, health):
    probes, engine, container = Probes(), SimpleNamespace(api=Api(exit_code)), starting(Timeout=timeout)
    assert [probes.checked(engine, container, is_up=True).health for _ in range(2)] == ["starting", health]
    assert any(LIST_NOW in event["Action"] for event in engine.api.events) is (health == "healthy")
    assert engine.api.started[0] == ["/bin/sh", "-c", "probe"]
    assert probes.checked(engine, replace(container, started_at=1), is_up=True).health == "starting"


@pytest.mark.parametrize(
    ("is_up", "tables", "restarts", "is_probed"),
    [
        (True, IDLE, 0, True),
        (False, IDLE + ON_PORT, 0, False),
        (None, IDLE, 0, False),
        (None, IDLE + ON_PORT, 0, True),
        (None, IDLE + ON_PORT, 1, False),
        (None, "no such program: cat", 0, True),
    ],
    ids=["checked", "fails the check", "closed", "listens", "has crashed", "cannot tell"],
)
def test_a_probe_needs_a_sign_that_the_container_is_up(is_up, tables, restarts, is_probed):
    engine = SimpleNamespace(api=Api(1), execute=lambda *_: (0, tables, ""))
    Probes().checked(engine, replace(starting(), restarts=restarts), is_up=is_up)
    assert bool(engine.api.started) is is_probed


@pytest.mark.parametrize(
    ("is_asked", "later", "listed"), [(True, [], {"c1"}), (True, ["die"], set()), (False, [], set())]
)
def test_registrar_lists_a_container_early_only_on_request_and_once(is_asked, later, listed):
    api, registrar = Api(1), Engine(None)
    Probes(lists_early=is_asked).checked(SimpleNamespace(api=api), starting(), is_up=False)
    registrar.follow([*api.events, *({"Actor": {"ID": "c1"}, "Action": action} for action in later)], lambda: None)
    assert registrar.listed_early == listed


@pytest.mark.parametrize(
    ("wait_s", "check", "limit_s"),
    [
        (None, {"Test": ["NONE"]}, 60),
        (None, {"Interval": SECOND, "Timeout": SECOND}, 60),
        (None, {}, 180),
        (None, {"Interval": 60 * SECOND, "StartPeriod": 100 * SECOND, "Retries": 1}, 190),
        (60, {}, 60),
    ],
)
def test_time_for_a_start(wait_s, check, limit_s):
    assert ApplyContext("shop", "ann", [], None, Judging(wait_s)).start_limit_s([starting(**check)]) == limit_s
