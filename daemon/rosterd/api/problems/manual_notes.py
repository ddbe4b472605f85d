"""Names the manual states of members that are away, and those that have outlasted a return."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from rosterd.api.problems import kinds
from rosterd.api.problems.kinds import Problem
from rosterd.api.server_names import is_renamed_at_each_start, joint_name, machine_in
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema


def note_text(row: schema.ManualNote) -> str:
    """Say what becomes of the state of a member that has no server."""
    fact = f"{row['state']} was set manually"
    member = machine_in(row["server"])
    if row["alive"]:
        return f"{fact}, and applies again if the member gets that server back"
    if is_renamed_at_each_start(member, row["node"]):
        return f"{fact}, but ends when its agent restarts, since that takes a new name"
    return f"{fact}, and applies again if it returns as {member} at {row['address']}"


def how_to_end(server: str, state: str = "that") -> str:
    return f"to end {state}, run `{advice.rosterd('ready', '--local', machine_in(server))}`"


def joint_notes(rows: Iterable[schema.ManualNote]) -> Iterator[schema.ManualNote]:
    """Yield one note for the ports of a machine that have the same state in a service."""
    groups: dict[tuple[str, str, str], list[schema.ManualNote]] = {}
    for row in rows:
        groups.setdefault((row["service"], machine_in(row["server"]), row["state"]), []).append(row)
    for alike in groups.values():
        yield {**alike[0], "server": joint_name([row["server"] for row in alike])}


def _absence(row: schema.ManualNote) -> str:
    if not row["alive"]:
        return "is away"
    return "is not served" if row["in_haproxy"] else "is not in HAProxy"


def of_manual_notes(status: schema.Facts) -> Iterator[Problem]:
    for row in joint_notes(status["manual_notes"]):
        server = row["server"]
        absence = _absence(row)
        text = f"{row['service']}/{server} {absence}: {note_text(row)}; {how_to_end(server)}"
        yield Problem(kinds.MANUAL_STATE, row["service"], text, node=machine_in(server))
    for out in status["still_out"]:
        node = out["node"]
        services = ", ".join(out["services"])
        text = f"{node} returned at {out['returned_at']}, and still has its manual state in {services}"
        yield Problem(kinds.STILL_OUT, node, f"{text}; {how_to_end(node)}")
