"""The daemon without changes: processor time, commands, and a start beside a running HAProxy."""

import subprocess
import time
from typing import TYPE_CHECKING

import psutil

from testbed.balancer import PROGRAM
from tools.bench.accounting import children_of, cpu_s, rss_mb
from tools.bench.figures import Figures, median, rounded
from tools.bench.place import LONG_S, Place
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Iterable

SETTLE_S = 6
"""The first full poll after a start reads every server again, and must not count as idle use."""


def idle(place: Place) -> tuple[float, Figures]:
    """Return the share of a core that the idle daemon uses, and the figures of the idle balancer."""
    process, span = psutil.Process(place.cluster.daemon.pid), place.bench.of(7, 1)
    proxies = [psutil.Process(pid) for pid in place.cluster.haproxy.workers()]
    time.sleep(place.bench.of(SETTLE_S, 0))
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


def commands(place: Place, names: Iterable[str]) -> Figures:
    """Return the median time of each command. The commands take turns, and one that fails has no figure."""
    took: dict[str, list[float]] = {name: [] for name in names}
    for _ in range(place.bench.of(5, 1)):
        for name, times in took.items():
            line = [*PROGRAM, name, "--settings", str(place.cluster.daemon.settings)]
            begin = time.monotonic()
            done = subprocess.run(line, capture_output=True, text=True, timeout=LONG_S, check=False)
            if done.returncode:
                place.bench.log(f"rosterd {name} ended with {done.returncode}: {(done.stdout + done.stderr)[-500:]}")
            else:
                times.append(time.monotonic() - begin)
    return {f"command_{name}_s": rounded(median(times)) for name, times in took.items() if times}


def restart(place: Place) -> Figures:
    """Restart the daemon several times beside the running HAProxy."""
    took = [restart_once(place) for _ in range(place.bench.of(3, 1))]
    return {"restart_s": rounded(median(took))}


def restart_once(place: Place) -> float:
    """Stop the daemon, and return the time from its next start until it is ready."""
    daemon = place.cluster.daemon
    daemon.end()
    begin = time.monotonic()
    daemon.spawn()
    until(daemon.is_ready, "rosterd to be ready", LONG_S)
    return time.monotonic() - begin
