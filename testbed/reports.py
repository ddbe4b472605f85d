"""Reports of daemons in known states, from which tests and generated documents make the answers of a daemon."""

from dataclasses import replace
from ipaddress import IPv4Address

from rosterd.certificates.changes import CertificateFile
from rosterd.config.listeners import Binds, Listeners, binds_of_settings
from rosterd.members.table import EMPTY, advance, inherit
from rosterd.model import AdminState, Backend, Desired, Nothing, Running, RunningServer
from rosterd.model.fingerprint import of_desired, of_running
from rosterd.model.plan import Planned
from rosterd.policy import PolicyInput, decide
from rosterd.proxy.runtime_api.master import OldWorker, Session
from rosterd.proxy.runtime_api.stats import Figures, Reading, Traffic
from rosterd.reconcile.journal.reload_history import LastReload
from rosterd.reconcile.state.health import NO_DETAILS
from rosterd.report import Report
from rosterd.settings import PolicySettings, ServiceSettings, Settings
from testbed.members import EVERY_NAME, record, table_of

NODES = ServiceSettings(name="nodes")
SEEN = RunningServer("web-1", 1, IPv4Address("10.0.0.1"), 3000, 100, AdminState.READY, up=False, checked=True)
RUNNING = Running("2.6.12", 99, "digest", {"nodes": {"web-1": SEEN}}, {})
DESIRED = Desired("digest", (Backend("nodes", ()),), "text")
EARLY = Report(
    version="1.2.3",
    pid=4711,
    now=100.0,
    started_at=90.0,
    complete=False,
    table=EMPTY,
    decision=None,
    view=None,
    weights={},
    planned=Planned(None),
    template_servers=frozenset(),
    refused={},
    desired=None,
    on_disk=None,
    running=None,
    runs=None,
    health={},
    check_details=NO_DETAILS,
    health_score=0,
    own_address=None,
    encrypted=None,
    limits=PolicySettings(),
    agent_since=90.0,
    agent_error="not reached yet",
    proxy_since=90.0,
    proxy_error="not reached yet",
    revision_error="",
    action_error="",
    config_file_pending=False,
    departed={},
    penalties={},
    services=(NODES,),
    listeners=Listeners(Binds.of(binds_of_settings(Settings()))),
    keeps_counters=False,
    certificates=(),
    time_of_day=1_800_000_000.0,
    check_interval_factors={},
    reloads=0,
    reloads_failed=0,
    last_reload=None,
)
"""A daemon that has only just started."""

TRAFFIC = Reading(
    99.25,
    Traffic({"nodes": Figures(8, 5, 41, 4, "", 99)}, {("nodes", "web-1"): Figures(7, 2, 40, 3, "L7OK", 65)}),
    "",
)
"""HAProxy's statistics of traffic."""


OLD_WORKER = OldWorker(
    pid=98,
    since=40.0,
    connections=3,
    sessions=(
        Session("0x1", "192.0.2.7:50001", "nodes", "web-1", 61),
        Session("0x2", "192.0.2.8:50002", "nodes", "", 3605),
    ),
)
"""A worker that was replaced a minute ago and still has two sessions."""


def at_work() -> Report:
    """Return the report of a daemon that serves one of two servers, one failed, and has one member in quarantine."""
    table = table_of(
        record("web-1", "10.0.0.1"), record("web-2", "10.0.0.2"), record("bad", port="x"), record("web-3", "10.0.0.1")
    )
    first = decide(table, (NODES,), PolicyInput(served={}, answering={}, health_score=0), PolicySettings(), 0)
    fallen = (record("web-1", "10.0.0.1"), record("web-2", "10.0.0.2", "failed"), record("bad", port="x"))
    web_3 = record("web-3", "10.0.0.1")
    table, _ = advance(table, (*fallen, web_3), 50.0, served=EVERY_NAME)
    table, _ = advance(
        table, (*fallen, web_3, record("web-4", "10.0.0.4"), record("lo", "127.0.0.1")), 55.0, served=EVERY_NAME
    )
    decision = decide(
        table,
        (NODES,),
        PolicyInput(served=first.lines, answering={}, health_score=0, damped_until={"web-4": 140.0}),
        PolicySettings(),
        60,
    )
    return replace(
        EARLY,
        complete=True,
        certificates=(CertificateFile("site.pem", ("www.example.org",), EARLY.time_of_day + 60 * 86400),),
        table=table,
        decision=decision,
        planned=Planned(Nothing()),
        desired=of_desired(DESIRED, 95.0, None),
        on_disk=of_desired(DESIRED, 97.5, None),
        runs=of_running(RUNNING, 90.0, None),
        running=RUNNING,
        agent_error="",
        agent_since=91.5,
        proxy_error="",
        health_score=1,
        reloads=3,
        reloads_failed=1,
        last_reload=LastReload(95.25, ("nodes/web-2 at 10.0.0.2 port 3000",), ""),
    )


def each_status() -> Report:
    """Return the report of a daemon that serves one of each: alive, failed, unseen, quarantined and inherited."""
    all_names = ("alive", "bad", "failed", "unseen")
    at = {name: f"10.0.0.{number}" for number, name in enumerate(all_names, 1)}
    table, _ = advance(inherit(["inherited"], 0), [record(name, at[name]) for name in all_names], 0, served=EVERY_NAME)
    inherited = decide(
        table_of(record("inherited", "10.0.0.9")),
        (NODES,),
        PolicyInput(served={}, answering={}, health_score=0),
        PolicySettings(),
        0,
    )
    first = decide(
        table, (NODES,), PolicyInput(served=inherited.lines, answering={}, health_score=0), PolicySettings(), 0
    )
    later = [
        record("alive", at["alive"]),
        record("bad", at["bad"], port="x"),
        record("failed", at["failed"], "failed"),
    ]
    table, _ = advance(table, later, 1, served=EVERY_NAME)
    decision = decide(
        table, (NODES,), PolicyInput(served=first.lines, answering={}, health_score=0), PolicySettings(), 1
    )
    return replace(
        EARLY, table=table, decision=decision, planned=Planned(Nothing()), complete=True, agent_error="", proxy_error=""
    )
