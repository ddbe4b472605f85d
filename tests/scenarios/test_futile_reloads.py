"""A reason for a reload survives that reload. Each real cause is a bug to fix, so this daemon is given one."""

import sys

from testbed.balancer import Balancer

MISREADS_A_BACKEND = """
import os, runpy
from rosterd.model import Reason, ReasonKind
from rosterd.reconcile.plan import planner, survivors
from rosterd.reconcile.plan.backend_changes import BackendChanges, backend_changes

def with_a_ghost(*arguments):
    if os.path.exists({flag!r}):
        return BackendChanges(reasons=(Reason(ReasonKind.STRUCTURE, "service ghost is removed"),))
    return backend_changes(*arguments)

planner.backend_changes = with_a_ghost
survivors.FIRST_RETRY_S = survivors.MAX_RETRY_S
runpy.run_module("rosterd", run_name="__main__")
"""
WITH_A_HEADER = """{% extends "rosterd:shipped" %}
{% block frontend %}
    http-response set-header X-Edit yes
{% endblock %}
"""


def test_surviving_reason_backs_off_and_holds_up_no_other_change(tmp_path):
    with Balancer(tmp_path) as balancer:
        daemon, flag = balancer.daemon, tmp_path / "ghost"

        def is_reported():
            return any(each["kind"] == "futile reload" for each in daemon.status()["problems"])

        flag.touch()
        daemon.program = (sys.executable, "-c", MISREADS_A_BACKEND.format(flag=str(flag)))
        balancer.start()
        daemon.wait_event("daemon.ready")
        balancer.until(is_reported, "the problem")
        assert daemon.wait_event("reload.futile")["reasons"] == ["service ghost is removed"]

        web = balancer.add_web()
        balancer.wait_served(web)
        assert daemon.status()["sync"]["text"] == "not in sync"
        with balancer.traffic(rate=20):
            other = balancer.add_web()
            balancer.wait_served(other)
            balancer.leave(web)
            balancer.wait_gone(web.name)
            assert daemon.status()["reloads"] == 1

            balancer.edit_template(WITH_A_HEADER)
            balancer.until(lambda: "x-edit" in balancer.get()[2], "the edit")
            assert daemon.command("reload").returncode == 0
            balancer.until(is_reported, "the problem after two more reloads")
            assert daemon.status()["reloads"] == 3

        flag.unlink()
        balancer.until(lambda: not is_reported(), "the end of the problem")
        balancer.wait_converged()
        assert daemon.status()["reloads"] == 3
        assert not daemon.events("proxy.drifted")
