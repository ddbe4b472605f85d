"""The machines that gossip has lost although they serve: their agents have stopped, or a firewall blocks them. Pure."""

from collections.abc import Collection

from rosterd.api import schema
from rosterd.api.exclusions import MAX_NAMES
from rosterd.model import Entry, Member, Status, member_of
from rosterd.report import Report
from rosterd_node.hosts.listing import HOST


def silent_members(report: Report) -> list[Entry]:
    """Return the members that gossip has lost, and that still serve."""
    held = {member_of(hold.name) for hold in report.decided.held if _is_healthy(report, hold.service, hold.name)}
    entries = (report.table.entries.get(name) for name in held)
    return [each for each in entries if each and _is_lost(report, each)]


def still_serves(report: Report, entry: Entry) -> bool:
    """Return whether the member is one of the `silent_members`."""
    servers = ((each.service, name) for each in report.decided.backends for name in each.names_of(entry.name))
    return _is_lost(report, entry) and any(_is_healthy(report, *key) for key in servers)


def silent_answer(report: Report, members: Collection[Entry]) -> schema.SilentNodes | None:
    """Return the first machines of these members, with their gossip ports and the balancer's."""
    if not members:
        return None
    nodes = set(map(machine_of, members))
    agents = [report.table.entries.get(report.own_name), *members]
    if any(each.record and each.record.is_listed for each in members):  # only their hosts have an agent
        agents += (each for each in report.table.entries.values() if machine_of(each) in nodes)
    ports = {each.record.port for each in agents if each and each.record and not each.record.is_listed}
    return {"nodes": sorted(nodes)[:MAX_NAMES], "nodes_total": len(nodes), "ports": sorted(ports)[:MAX_NAMES]}


def machine_of(entry: Entry) -> str:
    """Return the name of a member's node or Docker host, as the missing nodes have it."""
    return entry.subject.tags.get(HOST, entry.node) if isinstance(entry.subject, Member) else entry.node


def _is_lost(report: Report, entry: Entry) -> bool:
    """Return whether the member has failed. Serf may have forgotten it since."""
    if report.agent_error:
        return False
    if entry.status is Status.UNSEEN:
        return machine_of(entry) in (each.node for each in report.missing_nodes)
    return entry.status is Status.FAILED


def _is_healthy(report: Report, service: str, name: str) -> bool:
    """Return whether a server takes requests, and has passed its last health check."""
    server = report.running.backends.get(service, {}).get(name) if report.running else None
    return bool(server and server.serves and server.has_own_check and server.checked and not server.check_failure)
