"""Gets a new server its first health check when HAProxy has skipped it. Pure.

HAProxy times the first check from `add server`, and further commands have to enable it. If the check falls due before
they have run, HAProxy postpones it by a whole `inter`. No command brings it forward or changes `inter`, and a busy or
large HAProxy loses that race most of the time.

A probe is a copy of the server with a short `inter`, so its check soon comes however slow HAProxy is. It stays in
maintenance and never gets a request. When its check has passed, the server is marked up and the probe is deleted.
A server that has passed the daemon's own check needs none: see `own_checks`.
"""

from typing import Final

from rosterd.model import AddProbe, Options, RemoveProbe, Server
from rosterd.model.running import Probe, ProbeResult
from rosterd_node.shared.server_keywords import without

LARGE_BACKEND: Final = 3000
"""Each command searches the backend's list of servers. Among this many the check is usually skipped, so a server
that the daemon has not checked is added together with its probe."""

MIN_INTERVAL_S: Final = 0.01
MAX_INTERVAL_S: Final = 1.0
"""HAProxy also takes `inter` as a timeout of the check. So a probe that has timed out is replaced by one whose interval
is the time that the server has waited by then."""

_SLOW_AFTER_PASSING: Final = ("rise", "100", "fastinter", "1s")
"""A probe that has passed is still rising, so `fastinter` applies. At their short `inter`, a few dozen probes would
take a whole core, and a later timeout could overwrite the result."""

_NOT_COPIED: Final = frozenset({"cookie", "guid", "inter", "rise", "fastinter"})


def has_passed(probe: Probe | None, server: Server) -> bool:
    return probe is not None and _is_at(probe, server) and probe.result is ProbeResult.PASSED


def options_of(server_options: Options, *, has_cookies: bool) -> Options:
    """Return the options of a probe, apart from `inter`, from those with which its server is added."""
    options = [*_SLOW_AFTER_PASSING, *without(_NOT_COPIED, server_options)]
    if has_cookies:  # at the server's address the probe would get the same dynamic cookie, about which HAProxy warns
        options += ("cookie", "probe")
    return tuple(options)


def next_steps(
    service: str, server: Server, options: Options, probe: Probe | None, waited_s: float
) -> tuple[AddProbe | RemoveProbe, ...]:
    """Return the actions that leave a server with a probe that can pass."""

    def addition(interval_s: float) -> AddProbe:
        return AddProbe(service, server, (*options, "inter", f"{round(interval_s * 1000)}ms"))

    if probe is None:
        return (addition(MIN_INTERVAL_S),)
    if not _is_at(probe, server):
        return RemoveProbe(service, server.name), addition(MIN_INTERVAL_S)
    if probe.result is ProbeResult.TIMED_OUT:
        return RemoveProbe(service, server.name), addition(min(MIN_INTERVAL_S + waited_s, MAX_INTERVAL_S))
    return ()


def _is_at(probe: Probe, server: Server) -> bool:
    return (probe.address, probe.port) == (server.address, server.port)
