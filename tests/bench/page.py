"""The tables of `docs/bench.md`: a selection from one run. `tools/generated_docs.py` writes them into the page."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.bench.goals import GOALS
from tests.bench.machine import ABOUT
from tests.bench.report import Cell, Report, shown

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

RESULTS: Final = Path(__file__).resolve().parents[2] / "docs" / "bench" / "results.json"

TABLES: Final = {
    "Small clusters": (
        ("agent starts, to first response: median, 5 agents", "join_5", "p50_s"),
        ("of that, after the balancer's agent knows it", "join_5", "visible_p50_s"),
        ("agent starts, to first response: median, 50 agents", "join_50", "p50_s"),
        ("agent stops, to last request: median, 5 agents", "leave_5", "p50_s"),
        ("the same, 50 agents", "leave_50", "p50_s"),
        ("50 nodes at once, until all serve", "burst", "p50_s"),
        ("crash: failed requests", "crash", "failed"),
        ("crash: highest latency", "crash", "longest_s"),
        ("churn: failed requests", "churn", "failed"),
        ("churn: reloads", "churn", "reloads"),
        ("churn: p99 latency", "churn", "p99_s"),
        ("churn: CPU time for a change", "churn", "cpu_ms_per_event"),
        ("template edits: failed requests", "template", "failed"),
        ("template edits: until applied, median", "template", "edit_p50_s"),
        ("a new site among 10, to first response", "site", "p50_s"),
        ("live: failed requests", "live", "failed"),
        ("live: new host name", "live", "host_p50_s"),
        ("live: renewed certificate", "live", "certificate_p50_s"),
    ),
    "Large clusters": (
        ("10 members: join, median", "scale_10", "join_p50_s"),
        ("1,000 members: join, median", "scale_1000", "join_p50_s"),
        ("10,000 members: join, median", "scale_10000", "join_p50_s"),
        ("10,000 members: join, p99", "scale_10000", "join_p99_s"),
        ("10,000 members: CPU time for a new weight", "scale_10000", "weight_cpu_ms_per_event"),
        ("the same while all servers are in slow start", "scale_slow_start", "slow_start_cpu_ms_per_event"),
        ("10,000 members: 500 leaves at once", "scale_10000", "burst_leave_s"),
        ("10,000 members: slowest drain or weight beside any burst", "scale_10000", "beside_burst_longest_s"),
        ("10,000 members: restart of the daemon", "scale_10000", "restart_s"),
        ("10,000 members: idle CPU, share of a core", "scale_10000", "idle_cpu_percent"),
        ("10 members: memory of the daemon", "scale_10", "rss_mb"),
        ("10,000 members: memory of the daemon", "scale_10000", "rss_mb"),
        ("10,000 members: memory of its rendering process", "scale_10000", "renderer_rss_mb"),
        ("1,000 services: join, median", "services_1000", "join_p50_s"),
        ("10 members: `rosterd status`", "scale_10", "command_status_s"),
    ),
}
"""Lower is better in all rows."""

PROXIES: Final = {
    "shipped": "HAProxy with the shipped configuration",
    "many_routes": "the same with 1,000 path routes",
    "retrying": "minimal HAProxy with the same headers and retries",
    "minimal": "minimal HAProxy with the same headers",
    "traefik": "Traefik",
    "caddy": "Caddy",
}
LOADS: Final = {"throughput": "requests", "tls_requests": "requests over TLS", "tls_handshakes": "TLS handshakes"}

CHANGES: Final = {
    "scale_up_failed": "scale from 1 to 5",
    "scale_down_failed": "scale from 5 to 2",
    "stop_failed": "`docker stop`",
    "kill_failed": "`docker kill`",
    "new_tag_failed": "`up -d` with a new tag",
    "deploy_failed": "`rosterd-deploy`",
    "broken_failed": "a broken version (Traefik: by `up -d`)",
    "restart_failed": "restart of the registrar, or of Traefik",
    "start_p50_s": "`docker start` to first response, median",
    "after_listening_p50_s": "of that, after the application listens",
    "replica_mb": "memory added to each replica",
}
_APPS: Final = {"containers_fastapi": "FastAPI", "containers_node": "Node"}
_COLUMNS: Final = ("rosterd", "rosterd_reload", "handlers", "dns", "nginx", "envoy", "traefik", "static")
_CONTROL: Final = "static"


def section() -> str:
    """Return the published run as Markdown."""
    return markdown(json.loads(RESULTS.read_text(encoding="utf-8")))


def markdown(report: Report) -> str:
    """Return a run as Markdown, without the rows and tables of which it has no figure."""
    about = report[ABOUT]
    machine = about["machine"]
    python, haproxy, serf = (about[name]["version"] for name in ("python", "haproxy", "serf"))
    run = (
        f"One run of `make bench` at commit {about['run']['commit']}, on {machine['cores']} cores of an "
        f"{machine['cpu']} with {machine['memory_gb']} GB. "
        f"Python {python}, HAProxy {str(haproxy).split()[2]}, Serf {serf}."
    )
    tables = {
        "Goals": _goals(report),
        **{title: _comparison(report, rows) for title, rows in TABLES.items()},
        "Throughput on one core": _throughput(report),
        "Containers: failed requests": _containers(report),
    }
    lines = ["", run, ""]
    for title, table in tables.items():
        lines += [f"### {title}", "", *table, ""] if table else []
    return "\n".join([*lines, ""])


def _goals(report: Report) -> list[str]:
    rows = [
        [
            goal.work,
            shown(goal.ours.figure, outcome.ours),
            f"{goal.beside}: {shown(goal.ours.figure, outcome.theirs)}" if goal.beside else "",
            f"{outcome.ours / outcome.theirs:.2f}" if goal.beside else "",
            f"{'at least' if goal.is_minimum else 'at most'} {goal.limit:g}{'' if goal.beside else ' s'}",
            "yes" if outcome.is_met else "**no**",
        ]
        for goal in GOALS
        if (outcome := goal.outcome(report))
    ]
    return _table(["", "rosterd", "beside it", "ratio", "goal", "met"], rows)


def _comparison(report: Report, rows: Sequence[tuple[str, str, str]]) -> list[str]:
    """Return a table with a column for each contender. The best value of a row is bold, if the values differ."""
    values = [
        {name: value for name in _COLUMNS if (value := Cell(scenario, figure, name).of(report)) is not None}
        for _, scenario, figure in rows
    ]
    names = [name for name in _COLUMNS if any(name in row for row in values)]
    lines = []
    for (words, _, figure), row in zip(rows, values, strict=True):
        rivals = {value for name, value in row.items() if name != _CONTROL}
        best = min(rivals) if len(rivals) > 1 else None
        cells = {
            name: f"**{shown(figure, value)}**" if value == best and name != _CONTROL else shown(figure, value)
            for name, value in row.items()
        }
        lines.append([words, *(cells.get(name, "") for name in names)])
    return _table(["", *names], lines)


def _throughput(report: Report) -> list[str]:
    """Return a table of rates, each with the proxy's CPU time for one request or handshake."""

    def rate(scenario: str, proxy: str) -> str:
        rps, cpu_us = (Cell(scenario, f"{proxy}_{unit}").of(report) for unit in ("rps", "cpu_us"))
        return f"{rps:,} ({cpu_us:,.0f} µs)" if rps else ""

    rows = [
        [
            f"{words} {Cell('throughput', f'{proxy}_version').of(report) or ''}".strip(),
            *(rate(scenario, proxy) for scenario in LOADS),
        ]
        for proxy, words in PROXIES.items()
    ]
    return _table(["a second (CPU time for one)", *LOADS.values()], rows)


def _containers(report: Report) -> list[str]:
    columns = {
        f"{name}, {app}": (scenario, name.lower()) for name in ("rosterd", "Traefik") for scenario, app in _APPS.items()
    }
    rows = [
        [words, *(shown(figure, Cell(scenario, figure, name).of(report)) for scenario, name in columns.values())]
        for figure, words in CHANGES.items()
    ]
    return _table(["", *columns], rows)


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    """Return the lines of a table with the rows that have a value; none without such rows."""
    lines = [f"| {' | '.join(cells)} |" for cells in rows if any(cells[1:])]
    return [f"| {' | '.join(head)} |", "|" + "---|" * len(head), *lines] if lines else []
