"""Finds the problems of the balancer itself: its parts, its configuration and its files."""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rosterd.api import wording
from rosterd.api.problems import kinds
from rosterd.api.problems.gossip_words import restore_gossip
from rosterd.api.problems.kinds import Kind, Problem
from rosterd.api.wording import states_in
from rosterd.escaping import first_few
from rosterd_node.outgoing import describe_pause
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema

OPEN_GOSSIP: Final = (
    "gossip is not encrypted and policy.networks is empty, so any host that reaches the gossip port can receive "
    "traffic: set encrypt_key for the agents, or policy.networks"
)

MAX_NAMED: Final = 3

_LEADING_FILE = re.compile(r"(?:\S+ \()?(?P<file>[\w./-]+\.(?:toml|j2|cfg))[:,) ]")
"""As in `FILE:3: ...` and `KEY (FILE): ...`."""


def of_parts(status: schema.Facts) -> Iterator[Problem]:
    agent = status["agent"]
    proxy = status["haproxy"]
    if folders := status["full_disks"]:
        yield _problem(kinds.DISK_FULL, f"this balancer has no room in {', '.join(folders)}: free some space")
    if not agent["reachable"]:
        kind = kinds.AGENT if status["ready"] else kinds.AGENT_LONG_LOST
        yield _problem(kind, f"unreachable, using the last known members: {agent['error']}")
    if not proxy["reachable"]:
        yield _problem(kinds.HAPROXY, f"unreachable: {proxy['error']}")
    if agent["reachable"] and proxy["reachable"] and not status["ready"]:
        yield _problem(kinds.NOT_READY, "the initial configuration has not been applied yet")
    for name in status.get("paused_frontends", ()):
        yield _problem(
            kinds.PAUSED, f"{name} takes no clients since a reload: free its port, if another program has it", name
        )
    if endpoint := status["closed_check_port"]:
        text = f"no `bind` line listens at {endpoint}, where keepalived checks HAProxy"
        yield _problem(kinds.CLOSED_CHECK_PORT, f"{text}: restore the line, or set the shared address up again")
    for container in status["paused_containers"]:
        yield _problem(kinds.REPLACING, describe_pause(container))
    if error := status["message_error"]:
        yield _problem(kinds.MESSAGE_WAITS, error)


def of_gossip(status: schema.Facts) -> Iterator[Problem]:
    if status["guard"] and (silent := status["silent_nodes"]):
        yield _no_gossip(silent, status["guard"])
    elif status["guard"]:
        yield _problem(kinds.GUARD, _guard_text(status))
    if overridden := status["guard_overridden"]:
        yield _problem(kinds.GUARD_OVERRIDDEN, f"failed members are removed although {overridden}")
    if blocked := status["blocked_udp"]:
        members = first_few(blocked["members"], 1, blocked["members_total"])
        text = f"gossip reaches {members} by TCP, but not by UDP, so drains fail and changes arrive late"
        ports = " and ".join(map(str, blocked["ports"]))
        remedy = f"open UDP port {ports} in both directions, in each firewall"
        yield Problem(kinds.UDP_BLOCKED, "", f"{text}: {remedy}", names=tuple(blocked["members"]))
    if status["agent"]["admits_anyone"]:
        yield _problem(kinds.OPEN, OPEN_GOSSIP)
    if status["agent"]["alone"] and any(map(_lacks_members, status["services"])):
        remedy = "if the nodes' agents run, run `serf join BALANCER` on one of them, and list some nodes in serf.seeds"
        yield _problem(kinds.ALONE, f"this balancer is alone in its cluster: {remedy}")


def _guard_text(status: schema.Facts) -> str:
    """Say what the guard does. With gossip blocked, the health score rises long before the first member fails."""
    if _removes_dead(status):
        return f"failed members are kept, and those that are down go after policy.max_hold_s: {status['guard']}"
    text = f"no failed member is removed: {status['guard']}"
    agent = status["agent"]
    port = agent["gossip_port"]
    if not (port and agent["reachable"] and agent["health_score"]):
        return text
    states = [states_in(service) for service in status["services"]]
    if any(each["up"] for each in states) and not any(each["down"] for each in states):
        text += "; the machines still serve"
    return f"{text}; unless this machine is overloaded, open port {port} for TCP and UDP in both directions"


def _removes_dead(status: schema.Facts) -> bool:
    """Return whether the hold of a dead server has an end, as it has after a scale-in."""
    rows = (row for service in status["services"] for row in service["servers"])
    return any(row["up"] is False and row["kept_for_s"] is not None for row in rows)


def _no_gossip(silent: schema.SilentNodes, guard: str) -> Problem:
    """Return the one problem for the guard, and for the machines that it keeps in service."""
    nodes = first_few(silent["nodes"], MAX_NAMED, silent["nodes_total"])
    serve = "serves" if silent["nodes_total"] == 1 else "serve"
    text = f"gossip does not reach {nodes}, which still {serve}: {restore_gossip(silent)} ({guard})"
    return Problem(kinds.NO_GOSSIP, "", text, detail=nodes)


def _lacks_members(service: schema.Service) -> bool:
    return wording.has_only_static_up(service) or (wording.is_down(service) and not states_in(service).total())


def of_configuration(status: schema.Facts) -> Iterator[Problem]:
    if error := status["blueprint"]["error"]:
        text = f"{error}; until this is corrected, no edit of settings or template applies"
        yield _failed_change(kinds.EDIT_REJECTED, text, "the settings or the template")
    if error := status["action_error"]:
        yield _failed_change(kinds.ACTION_FAILED, error, "HAProxy's configuration")
    survived = status["plan"]["survived"]
    for reason in survived:
        text = f"a reload has not ended this difference, so the next one for it waits: {reason['detail']}"
        yield replace(_problem(kinds.FUTILE_RELOAD, text), detail="HAProxy's configuration")
    for reason in status["plan"]["left"]:
        if reason not in survived:
            yield _problem(kinds.NOT_APPLIED, reason["detail"])
    for row in status["rule_differences"]:
        yield _problem(kinds.RULES_DIFFER, row["text"])


def of_findings(status: schema.Facts) -> Iterator[Problem]:
    for row in status.get("new_findings", ()):
        kind = kinds.NEW_FINDING if row["warning"] else kinds.LASTING_FINDING
        places = first_few([row["place"]], 1, row["total"])
        yield _problem(kind, f"an edit was applied although it has the error {row['id']}, at {places}", row["id"])


def of_restart(status: schema.Facts) -> Iterator[Problem]:
    if status["restart_drops_rpc_key"]:
        text = "the settings no longer have the RPC key in use, so the daemon's next start may not reach its agent"
        yield _problem(kinds.RPC_KEY, f"{text}: restore the key in [serf], or give the agent the new one too")
    if keys := status["awaits_restart"]:
        yield _problem(kinds.AWAITS_RESTART, f"the edit of {', '.join(keys)} applies when the daemon restarts")


def _failed_change(kind: Kind, error: str, default_file: str) -> Problem:
    """Return the problem, with the file that begins its error. A later name might be part of a quoted line.

    The file is not the subject, since the problem goes on when the next attempt fails in another one.
    """
    found = _LEADING_FILE.match(error)
    return replace(_problem(kind, error), detail=found["file"] if found else default_file)


def of_files(status: schema.Facts) -> Iterator[Problem]:
    if copy := status["live_edit"]:
        text = f"HAProxy runs an edit of the generated file, kept as {copy}, and loses it at the next reload"
        remedy = f"make the change in the template, or drop it with `{advice.rosterd('reload')}`"
        yield _problem(kinds.HAND_EDIT, f"{text}: {remedy}")
    for mount in status["stale_mounts"]:
        fate = f"renamed it to {mount['renamed_to']}" if mount["renamed_to"] else "replaced or deleted it"
        text = f"{mount['file']} is mounted alone, and the host has {fate}, so no edit of it arrives"
        remedy = "restart the container, and mount the file's folder instead of the file"
        yield _problem(kinds.STALE_MOUNT, f"{text}: {remedy}", mount["file"])
    for row in status["changed_files"]:
        text = f"{row['file']}: {row['reason'].removesuffix('.')}"
        if row["rejected"]:
            yield _problem(kinds.FILE_REJECTED, f"{text}; HAProxy goes on with the content that it has", row["file"])
        else:
            yield _problem(kinds.FILE_WAITS, text, row["file"], row["due_in_s"])


def _problem(kind: Kind, text: str, subject: str = "", for_s: float | None = None) -> Problem:
    """Return a problem on one line, although the errors of other programs may have several."""
    return Problem(kind, subject, text.replace("\n", "; "), for_s=for_s)
