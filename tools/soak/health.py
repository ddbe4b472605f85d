"""Problems of the cluster, found in the daemon's status, in HAProxy and in the responses of the web nodes. Pure.

The expected state between two turns is always the same: every web node is alive and has one server with its usual
weight, and there are no other servers.
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from rosterd.model import Running

Json = dict[str, Any]

SERVICE = "nodes"
USUAL_WEIGHT = 100


def cluster_problems(
    status: Json, members: Json, running: Running | None, wanted: Collection[str], silent: Collection[str]
) -> list[str]:
    """Return the problems of the cluster; a healthy cluster has none.

    `wanted` has the addresses of all web nodes, and `silent` those that have answered no request since the fault.
    `status` and `members` are empty, and `running` is None, if the program does not answer.
    """
    return [
        *_of_daemon(status),
        *_of_members(members, wanted),
        *_of_proxy(running, wanted),
        *(f"{address} has answered no request" for address in sorted(silent)),
    ]


def _of_daemon(status: Json) -> Iterator[str]:
    if not status:
        yield "rosterd does not answer"
        return
    if not status["ready"]:
        error = status["agent"]["error"] or status["haproxy"]["error"]
        yield f"rosterd is not ready: {error or 'no complete state yet'}"
    if status["plan"]["action"] != "nothing":
        yield f"rosterd has something to do: {status['plan']}"
    if not status["file"]["in_sync"]:
        yield "the file is out of date"
    for name, text in (("edit", status["blueprint"]["error"]), ("action", status["action_error"])):
        if text:
            yield f"an {name} failed: {text}"
    for kind in ("damped", "quarantined"):
        if status[kind]:
            yield f"{kind}: {status[kind]}"


def _of_members(members: Json, wanted: Collection[str]) -> Iterator[str]:
    alive = {row["address"] for row in members.get("members", ()) if row["status"] == "alive"}
    for address in sorted(set(wanted) - alive):
        yield f"no member at {address} is alive"


def _of_proxy(running: Running | None, wanted: Collection[str]) -> Iterator[str]:
    if running is None:
        yield "HAProxy does not answer"
        return
    found: dict[str, list[str]] = {}
    for server in running.backends.get(SERVICE, {}).values():
        state = f"{server.state.value}, weight {server.weight}, {'up' if server.up else 'down'}"
        found.setdefault(str(server.address), []).append(state)
    usual = {address: [f"ready, weight {USUAL_WEIGHT}, up"] for address in wanted}
    for address in sorted(found.keys() | usual.keys()):
        if found.get(address) != usual.get(address):
            yield f"HAProxy's servers at {address}: {'; '.join(found.get(address, ())) or 'none'}"


def totals(rows: Mapping[str, int]) -> str:
    """Return counts as text: `3 x status 503, 1 x connection reset`."""
    return ", ".join(f"{number} x {what}" for what, number in rows.items())
