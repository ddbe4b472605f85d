"""The backends of HAProxy that are no service, for `proxy.watch_all`. Witnesses are down by design."""

from collections.abc import Collection

from rosterd.api import schema
from rosterd.api.exclusions import MAX_NAMES
from rosterd.model import AdminState, RunningServer
from rosterd.model.running import is_internal_backend
from rosterd.report import Report


def other_backends_answer(report: Report) -> list[schema.OtherBackend]:
    if not report.watches_all or report.running is None:
        return []
    services = {each.name for each in report.services}
    witnesses = {name for name, facts in report.facts.items() if facts.is_witness}
    return [
        _row(name, servers.values())
        for name, servers in report.running.backends.items()
        if name not in services and name not in witnesses and not is_internal_backend(name)
    ]


def _row(name: str, servers: Collection[RunningServer]) -> schema.OtherBackend:
    serving = sum(each.serves for each in servers)
    failed = sorted(filter(_has_failed, servers), key=lambda each: each.id)
    return {
        "name": name,
        "down": bool(failed) and not serving,
        "serving": serving,
        "failed": [each.name for each in failed[:MAX_NAMES]],
        "down_reason": _why_down(failed[0]) if failed else "",
    }


def _has_failed(server: RunningServer) -> bool:
    """Return whether a server is down although nobody has taken it out."""
    if server.unresolved:
        return not server.disabled_in_file
    states = {server.state, server.out_by_agent, server.out_by_tracked}
    return states == {AdminState.READY} and server.has_weight and not (server.up or server.stopping)


def _why_down(server: RunningServer) -> str:
    if server.unresolved:
        return "its host name does not resolve"
    return server.check_failure.value or "still recovering, or set down by a tracked server, an agent or a command"
