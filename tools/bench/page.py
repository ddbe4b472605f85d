"""The tables of `docs/project/benchmark.md`: a selection from one run.

`tools/generated_docs.py` writes them into the page.
"""

import json
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from tools.bench.machine import ABOUT
from tools.bench.report import Cell, Report, shown

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

RESULTS: Final = Path(__file__).resolve().parents[2] / "docs" / "bench" / "results.json"


class Comparison(NamedTuple):
    """A table with a column for each contender. A row has its words, a scenario and a figure; lower is better."""

    title: str
    introduction: str
    rows: Sequence[tuple[str, str, str]]


COMPARISONS: Final = (
    Comparison(
        "Start-up and memory on a Docker host",
        "A time runs from the command to the first response, and includes the start of the application. The memory is "
        "that of all containers except the applications.",
        (
            ("the quick start with Compose: `rosterctl setup`, and the first deploy", "startup", "quick_start_p50_s"),
            ("start the balancer and one app, by the script `rosterd-host`", "startup", "cold_p50_s"),
            ("start one more app", "startup", "app_p50_s"),
            ("memory with 5 apps", "startup", "few_pss_mib"),
            ("memory with 5 apps, on a host without a balancer", "startup", "no_balancer_pss_mib"),
            ("memory with 50 apps", "startup", "many_pss_mib"),
            ("memory with 5 apps, without program files", "startup", "few_anon_mib"),
            ("memory with 50 apps, without program files", "startup", "many_anon_mib"),
        ),
    ),
    Comparison(
        "Commands over ssh",
        "A release is timed until the new version serves, and Compose until it returns. Compose always builds on the "
        "host.",
        (
            ("release a build with a tiny change", "deploy", "p50_s"),
            ("the same with an image of 500 MB", "deploy", "large_p50_s"),
            ("the same with an image of 50,000 files", "deploy", "many_files_p50_s"),
            ("a tiny change, built on the host", "deploy", "on_host_p50_s"),
            ("the same with an image of 500 MB", "deploy", "on_host_large_p50_s"),
            ("the same with an image of 50,000 files", "deploy", "on_host_many_files_p50_s"),
            ("`status` (Compose: `ps`)", "deploy", "status_p50_s"),
            ("`ps`", "deploy", "ps_p50_s"),
            ("`logs`", "deploy", "logs_p50_s"),
            ("`exec`", "deploy", "exec_p50_s"),
            ("`--version`", "deploy", "version_p50_s"),
        ),
    ),
    Comparison(
        "Large projects",
        "This is the CPU time in which `rosterctl` plans a release. Each service depends on three others.",
        (
            ("the first plan of 20 services", "plan", "first_20_cpu_s"),
            ("the first plan of 200 services", "plan", "first_200_cpu_s"),
            ("a later plan of 20 services", "plan", "later_20_cpu_s"),
            ("a later plan of 200 services", "plan", "later_200_cpu_s"),
        ),
    ),
    Comparison(
        "Failed requests while containers change",
        "Each row is one change to an application that is serving requests. Traefik has no deploy command.",
        (
            ("scale from 1 container to 5", "containers", "scale_up_failed"),
            ("scale from 5 containers to 2", "containers", "scale_down_failed"),
            ("`docker stop` of one of two", "containers", "stop_failed"),
            ("`docker kill` of one of two", "containers", "kill_failed"),
            ("`docker compose up -d` with a new image", "containers", "new_tag_failed"),
            ("a deploy of a good version", "containers", "deploy_failed"),
            ("a deploy of a broken version: reads", "containers", "broken_failed_gets"),
            ("a deploy of a broken version: writes", "containers", "broken_failed_posts"),
            ("an upgrade of rosterd, with a slow response and a WebSocket", "containers", "upgrade_failed"),
            ("`docker restart` of the registrar", "containers", "registrar_restart_failed"),
            ("`docker restart` of the balancer", "containers", "balancer_restart_failed"),
        ),
    ),
    Comparison(
        "Servers that come and go",
        "Each server has a real Serf agent, which tells the cluster that the server is there. A reload makes the proxy "
        "start new processes with a new configuration.",
        (
            ("a server starts, until its first response, among 5 members", "join_5", "p50_s"),
            ("the same among 50 members", "join_50", "p50_s"),
            ("a server leaves, until its last request, among 5 members", "leave_5", "p50_s"),
            ("the same among 50 members", "leave_50", "p50_s"),
            ("50 servers return at once, until all of them serve", "burst", "p50_s"),
            ("a server crashes: failed requests", "crash", "failed"),
            ("a server crashes: highest latency", "crash", "longest_s"),
            ("servers keep joining and leaving: failed requests", "churn", "failed"),
            ("servers keep joining and leaving: reloads", "churn", "reloads"),
            ("servers keep joining and leaving: p99 latency", "churn", "p99_s"),
        ),
    ),
    Comparison(
        "Changes to the configuration",
        "A time runs from the change until the proxy uses it.",
        (
            ("a new site beside ten others (rosterd on HAProxy 3.4)", "site", "p50_s"),
            ("a new service beside 10 others (rosterd with a reload)", "services_10", "tag_p50_s"),
            ("the same beside 1,000 others", "services_1000", "tag_p50_s"),
            ("a new host name for a service", "live", "host_p50_s"),
            ("a renewed certificate", "live", "certificate_p50_s"),
            ("one line in a list of 100 addresses", "lists", "line_100_p50_s"),
            ("one line in a list of 100,000", "lists", "line_100000_p50_s"),
            ("all lines of that list", "lists", "whole_100000_p50_s"),
            ("one line in a list of a million (with a reload)", "lists", "line_1000000_p50_s"),
            ("an edit that needs a reload", "template", "edit_p50_s"),
            ("failed requests during such edits", "template", "failed"),
            ("failed requests during many changes and the loss of a zone", "live", "failed"),
        ),
    ),
    Comparison(
        "Trials and drains",
        "The balancer has an own file, and its four servers have stock Serf agents.",
        (
            ("an edit of a timeout", "operations", "edit_p50_s"),
            ("an edit of the health check, which is tried first", "operations", "trial_p50_s"),
            ("`serf tags -set state=drain` on a node, until it gets no new requests", "operations", "tag_p50_s"),
            ("the same by `rosterd drain` on the balancer", "operations", "drain_p50_s"),
            ("until that command returns", "operations", "drain_command_p50_s"),
        ),
    ),
    Comparison(
        "Large clusters",
        "The members are simulated, and the proxies are real. A join lasts until the proxy uses the new server.",
        (
            ("a join among 10 members", "scale_10", "join_p50_s"),
            ("a join among 1,000 members", "scale_1000", "join_p50_s"),
            ("a join among 10,000 members", "scale_10000", "join_p50_s"),
            ("a join among 10,000 members, p99", "scale_10000", "join_p99_s"),
            ("a join among 10,000 with the proxy slowed down", "scale_slowed", "join_p50_s"),
            ("a join among 10,000 with the proxy slowed down, p99", "scale_slowed", "join_p99_s"),
            ("a join with an own file of 100 backends", "services_own_file", "join_100_p50_s"),
            ("the same with 1,000 backends", "services_own_file", "join_1000_p50_s"),
            ("an edit of that file", "services_own_file", "edit_1000_p50_s"),
            ("500 joins at once among 10,000", "wave", "p50_s"),
            ("the same if every change is a reload", "wave", "reload_p50_s"),
            ("500 leaves at once among 10,000", "scale_10000", "burst_leave_s"),
            ("a restart of the daemon with 10,000 members", "scale_10000", "restart_s"),
            ("idle CPU use of the daemon with 10,000 members", "idle", "cpu_percent"),
            ("memory of the daemon's main process with 10 members", "scale_10", "rss_mb"),
            ("the same with 10,000 members", "scale_10000", "rss_mb"),
            ("`rosterd status` with 10 members", "scale_10", "command_status_s"),
            ("`rosterd plan` with 10 members", "scale_10", "command_plan_s"),
            ("`rosterd check` with 10 members", "scale_10", "command_check_s"),
        ),
    ),
)

_COLUMNS: Final = {
    "rosterd": "rosterd",
    "rosterd_sidecars": "rosterd with sidecars",
    "traefik": "Traefik",
    "compose": "Compose alone",
    "nginx": "nginx",
    "envoy": "Envoy",
    "dns": "HAProxy with DNS",
    "handlers": "HAProxy with handlers",
}
_PROXIES: Final = {
    "shipped": "HAProxy with rosterd's configuration",
    "many_routes": "the same with 1,000 path routes",
    "retrying": "minimal HAProxy with the same headers and retries",
    "minimal": "minimal HAProxy with the same headers",
    "traefik": "Traefik",
    "caddy": "Caddy",
}
_LOADS: Final = {"throughput": "requests", "tls_requests": "requests over TLS", "tls_handshakes": "TLS handshakes"}
_THROUGHPUT: Final = "The rates are per second, and higher is better. In brackets is the proxy's CPU time for each."


def published() -> Report:
    """Return the run that the manual shows."""
    report: Report = json.loads(RESULTS.read_text(encoding="utf-8"))
    return report


def section() -> str:
    """Return the published run as Markdown."""
    return markdown(published())


def markdown(report: Report) -> str:
    """Return a run as Markdown, without the rows and tables of which it has no figure."""
    about = report[ABOUT]
    machine = about["machine"]
    python, haproxy, serf = (about[name]["version"] for name in ("python", "haproxy", "serf"))
    run = (
        f"The figures of a scenario are from one run, on {machine['cores']} cores "
        f"({machine['cpu']}) with {machine['memory_gb']} GB of memory. Outside the containers, it used "
        f"Python {str(python).rpartition('.')[0]}, HAProxy {str(haproxy).split()[2]} and Serf {serf}."
    )
    parts = [(title, introduction, _comparison(report, rows)) for title, introduction, rows in COMPARISONS]
    parts.append(("Throughput on one core", _THROUGHPUT, _throughput(report)))
    lines = ["", run, ""]
    for title, introduction, table in parts:
        if table:
            lines += [f"### {title}", "", introduction, "", *table, ""]
    return "\n".join([*lines, ""])


def _comparison(report: Report, rows: Sequence[tuple[str, str, str]]) -> list[str]:
    """Return a table with a column for each contender. The best value of a row is bold, unless all look alike."""
    values = [
        {name: value for name in _COLUMNS if (value := Cell(scenario, figure, name).of(report)) is not None}
        for _, scenario, figure in rows
    ]
    names = [name for name in _COLUMNS if any(name in row for row in values)]
    lines = []
    for (words, _, figure), row in zip(rows, values, strict=True):
        texts = {name: shown(figure, value) for name, value in row.items()}
        best = shown(figure, min(row.values())) if len(set(texts.values())) > 1 else None
        cells = {name: f"**{text}**" if text == best else text for name, text in texts.items()}
        lines.append([words, *(cells.get(name, "") for name in names)])
    return _table(["", *(_COLUMNS[name] for name in names)], lines)


def _throughput(report: Report) -> list[str]:
    """Return a table of rates, each with the proxy's CPU time for one request or handshake."""

    def rate(scenario: str, proxy: str) -> str:
        figures = f"{proxy}_rps", f"{proxy}_cpu_us"
        rps, cpu_time = (shown(figure, Cell(scenario, figure).of(report)) for figure in figures)
        return f"{rps} ({cpu_time})" if rps else ""

    rows = [
        [
            f"{words} {Cell('throughput', f'{proxy}_version').of(report) or ''}".strip(),
            *(rate(scenario, proxy) for scenario in _LOADS),
        ]
        for proxy, words in _PROXIES.items()
    ]
    return _table(["", *_LOADS.values()], rows)


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    """Return the lines of a table with the rows that have a value; none without such rows."""
    lines = [f"| {' | '.join(cells)} |" for cells in rows if any(cells[1:])]
    return [f"| {' | '.join(head)} |", "|" + "---|" * len(head), *lines] if lines else []
