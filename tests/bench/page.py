"""The tables of `docs/bench.md`: a selection from one run. `tools/generated_docs.py` writes them into the page."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.bench.machine import ABOUT
from tests.bench.report import Report, measured_in, shown

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

RESULTS: Final = Path(__file__).resolve().parents[2] / "docs" / "bench" / "results.json"

TABLES: Final = {
    "With real agents": (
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
        ("live: failed requests", "live", "failed"),
        ("live: new host name", "live", "host_p50_s"),
        ("live: new service", "live", "service_p50_s"),
        ("live: renewed certificate", "live", "certificate_p50_s"),
    ),
    "Large clusters": (
        ("10 members: join, median", "scale_10", "join_p50_s"),
        ("1,000 members: join, median", "scale_1000", "join_p50_s"),
        ("10,000 members: join, median", "scale_10000", "join_p50_s"),
        ("10,000 members: join, p99", "scale_10000", "join_p99_s"),
        ("10,000 members: CPU time for a new weight", "scale_10000", "weight_cpu_ms_per_event"),
        ("the same while all servers are in slow start", "scale_10000", "slow_start_cpu_ms_per_event"),
        ("10,000 members: 500 joins at once", "scale_10000", "burst_join_s"),
        ("10,000 members: slowest new weight beside bursts", "scale_10000", "beside_burst_longest_s"),
        ("10,000 members: restart of the daemon", "scale_10000", "restart_s"),
        ("10,000 members: idle CPU, share of a core", "scale_10000", "idle_cpu_percent"),
        ("10 members: memory of the daemon", "scale_10", "rss_mb"),
        ("10,000 members: memory of the daemon", "scale_10000", "rss_mb"),
        ("10,000 members: memory of its rendering process", "scale_10000", "renderer_rss_mb"),
        ("1,000 services: join, median", "services", "join_p50_s"),
        ("1,000 services: new service", "services", "add_service_s"),
        ("10 members: `rosterd status`", "scale_10", "command_status_s"),
    ),
}
"""Lower is better in all rows."""

PROXIES: Final = {
    "shipped": "HAProxy with the shipped configuration",
    "one_route": "the same with one path route",
    "many_routes": "the same with 1,000 path routes",
    "minimal": "minimal HAProxy with the same forwarding headers",
    "traefik": "Traefik",
}
_CONTROL: Final = "static"


def section() -> str:
    """Return the results as Markdown."""
    report: Report = json.loads(RESULTS.read_text(encoding="utf-8"))
    about = report[ABOUT]
    machine = about["machine"]
    python, haproxy, serf = (about[name]["version"] for name in ("python", "haproxy", "serf"))
    run = (
        f"One run of `make bench` at commit {about['run']['commit']}, on {machine['cores']} cores of an "
        f"{machine['cpu']} with {machine['memory_gb']} GB. "
        f"Python {python}, HAProxy {str(haproxy).split()[2]}, Serf {serf}."
    )
    lines = ["", run, ""]
    for title, rows in TABLES.items():
        lines += [f"### {title}", "", *_comparison(report, rows)]
    lines += ["### Throughput", "", *_throughput(report)]
    return "\n".join([*lines, ""])


def _comparison(report: Report, rows: Sequence[tuple[str, str, str]]) -> Iterator[str]:
    """Yield a table with a column for each contender. The best value of a row is bold, if the values differ."""
    values = [
        {name: figures[figure] for name, figures in measured_in(report[scenario]).items() if figure in figures}
        for _, scenario, figure in rows
    ]
    names = list(dict.fromkeys(name for row in values for name in row))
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


def _throughput(report: Report) -> Iterator[str]:
    figures = report["throughput"]["rosterd"]
    rows = (
        [
            f"{words} {figures.get(f'{name}_version', '')}".strip(),
            f"{figures[f'{name}_rps']:,}",
            f"{figures[f'{name}_rps'] / figures['minimal_rps']:.2f}",
            f"{figures[f'{name}_cpu_us']:.1f} µs",
        ]
        for name, words in PROXIES.items()
        if f"{name}_rps" in figures
    )
    return _table(["", "requests a second", "ratio to minimal", "CPU time for a request"], rows)


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> Iterator[str]:
    yield f"| {' | '.join(head)} |"
    yield "|" + "---|" * len(head)
    yield from (f"| {' | '.join(cells)} |" for cells in rows)
    yield ""
