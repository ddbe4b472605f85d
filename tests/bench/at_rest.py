"""The daemon without changes: processor time, admin answers, commands, and a start beside a running HAProxy."""

from __future__ import annotations

import subprocess
import time
import urllib.request
from typing import TYPE_CHECKING

import psutil

from rosterd.admin.cache import KEPT_S, MAX_HAPROXY_SHARE, MAX_KEPT_S
from tests.bench.accounting import children_of, cpu_s, rss_mb
from tests.bench.figures import Figures, median, rounded
from tests.bench.place import LONG_S, Place
from tests.bench.waiting import until
from tests.support.balancer import PROGRAM

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

ANSWERS = {
    "members": "/v1/members",
    "metrics": "/metrics",
    "ready": "/readyz",
    "status": "/v1/status",
    "part": "/v1/status?limit=50",
    "page": "/",
}
_OF_TRAFFIC = {"status", "part", "page"}
"""Answers with HAProxy's figures for each server, which the daemon caches for a while."""

COMMANDS = (("status",), ("plan",), ("version",))
_SETTLE_S = 6
"""The first full poll after a start reads every server again, and must not count as idle use."""


def idle(place: Place) -> tuple[float, Figures]:
    """Return the share of a core that the idle daemon uses, and the figures of the idle balancer."""
    process, span = psutil.Process(place.cluster.daemon.pid), place.bench.of(7, 1)
    proxies = [psutil.Process(pid) for pid in place.cluster.haproxy.workers()]
    time.sleep(place.bench.of(_SETTLE_S, 0))
    place.settle()

    def read() -> tuple[float, int, float]:
        of_proxies = sum(sum(proxy.cpu_times()[:2]) for proxy in proxies)
        return cpu_s(process.pid), process.num_ctx_switches().voluntary, of_proxies

    before = read()
    time.sleep(span)
    after = read()
    own, wakeups, proxy = (late - early for late, early in zip(after, before, strict=True))
    return own / span, {
        "idle_cpu_percent": rounded(100 * own / span),
        "idle_haproxy_cpu_percent": rounded(100 * proxy / span),
        "idle_wakeups": rounded(wakeups / span),
        "rss_mb": rounded(rss_mb(process.pid)),
        "renderer_rss_mb": rounded(sum(map(rss_mb, children_of(process.pid)))),
    }


def answers(place: Place) -> Iterator[tuple[str, float]]:
    """Yield the median time of each answer of the admin interface.

    The daemon caches answers and HAProxy's figures for a while. The pauses are longer, so each answer is new.
    """
    took: dict[str, list[float]] = {name: [] for name in ANSWERS}
    for _ in range(place.bench.of(3, 1)):
        for name, path in ANSWERS.items():
            took[name].append(_answer_s(place, path))
            if name in _OF_TRAFFIC:
                time.sleep(min(MAX_KEPT_S, max(KEPT_S, took[name][-1] / MAX_HAPROXY_SHARE)) + 0.1)
    yield from ((f"answer_{name}_s", rounded(median(times))) for name, times in took.items())


def _answer_s(place: Place, path: str) -> float:
    host, port = place.cluster.daemon.admin
    begin = time.monotonic()
    with urllib.request.urlopen(f"http://{host}:{port}{path}", timeout=LONG_S) as answer:
        answer.read()
    return time.monotonic() - begin


def commands(place: Place, named: Iterable[Sequence[str]] = COMMANDS) -> Iterator[tuple[str, float]]:
    """Yield the median time of each command."""
    for command in named:
        line = [*PROGRAM, *command, "--settings", str(place.cluster.daemon.settings)]
        took = []
        for _ in range(place.bench.of(3, 1)):
            begin = time.monotonic()
            subprocess.run(line, stdout=subprocess.DEVNULL, timeout=LONG_S, check=False)
            took.append(time.monotonic() - begin)
        yield f"command_{command[0]}_s", rounded(median(took))


def restart(place: Place) -> Figures:
    """Restart the daemon several times beside the running HAProxy."""
    daemon, took = place.cluster.daemon, []
    for _ in range(place.bench.of(3, 1)):
        daemon.end()
        begin = time.monotonic()
        daemon.spawn()
        until(daemon.is_ready, "rosterd to be ready", LONG_S)
        took.append(time.monotonic() - begin)
    return {"restart_s": rounded(median(took))}
