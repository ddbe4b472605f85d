"""The report of a daemon with one service, for tests of `rosterd explain`."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_network
from typing import Any

from rosterd.model import MemberRecord, Running, RunningServer
from rosterd.policy import PolicyInput, decide
from rosterd.report import Report
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import table_of
from testbed.reports import EARLY

NODES = ServiceSettings(name="nodes", max_servers=2)
LIMITS = PolicySettings(networks=(ip_network("10.0.0.0/8"),))


EMPTY = PolicyInput(served={}, answering={}, health_score=0)


def report(*records: MemberRecord, view: PolicyInput = EMPTY, runs: Mapping[str, Any] | None = None) -> Report:
    """Return the report of a daemon that knows these members.

    HAProxy runs what was decided; `runs` has other fields of these servers there, None for one that it lacks.
    """
    table = table_of(*records)
    decision = decide(table, (NODES,), view, LIMITS, 10.0)
    running = {}
    for server in decision.backends[0].servers:
        line = RunningServer(
            server.name, server.id, server.address, server.port, server.weight, server.state, up=True, checked=True
        )
        if (fields := (runs or {}).get(server.name, {})) is not None:
            running[server.name] = replace(line, **fields)
    return replace(
        EARLY,
        table=table,
        view=view,
        limits=LIMITS,
        decision=decision,
        services=(NODES,),
        running=Running("3.0", 7, "digest", {"nodes": running}, {}),
        agent_error="",
        proxy_error="",
    )
