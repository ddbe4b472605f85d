"""What to say if an agent may announce an address at which its machine cannot be reached. Pure.

A stock agent takes its machine's first private address. Many machines have the same one on `docker0`, or behind NAT.
"""

from dataclasses import replace
from typing import Final

from rosterd.model import Address, Entry, Member, Status, member_of
from rosterd.policy.candidates import Ports
from rosterd.policy.exclusions import ENDPOINT_CONFLICT, LOCAL_PORT, OUTSIDE_NETWORKS, OWN_LISTENER, Exclusion
from rosterd.report import Report
from rosterd_node.shared.tags import REGISTRAR

SET_INTERFACE: Final = "set Serf's key `interface` on that machine"


def doubt_about(entry: Entry | None) -> str:
    """Return the first part of a remedy for a machine that was never reached; empty for a container."""
    if entry is None or not isinstance(entry.subject, Member) or REGISTRAR in entry.subject.tags:
        return ""
    address = entry.subject.address
    return f"its agent announces {address}: if that is a NAT address or docker0, {SET_INTERFACE}; otherwise, "


def was_never_reached(report: Report, entry: Entry) -> bool:
    """Return whether the member matches a service, and none of its servers has ever passed a health check."""
    member = entry.subject
    view = report.view
    if not isinstance(member, Member) or view is None or view.answered is None:
        return False
    if had_failed_before_start(report, entry):
        return False  # it may have served before the daemon started
    ports = Ports(report.services)
    services = ports.matching.services_of(member.tags)
    servers = [(each.name, name) for each in services for name in ports.servers_of(member, each)]
    return bool(servers) and not any(view.has_answered(*key) for key in servers)


def had_failed_before_start(report: Report, entry: Entry) -> bool:
    """Return whether the member has been failed since the agent's first list, which had the agent itself too."""
    own = report.table.entries.get(report.own_name)
    return entry.status is Status.FAILED and own is not None and entry.since <= own.since


def with_cause(report: Report, exclusion: Exclusion) -> Exclusion:
    """Return the exclusion, in other words if a wrong address may have caused it."""
    kind = exclusion.kind
    entry = report.table.entry_of(exclusion.name)
    if entry is None or entry.subject is None or not (doubt := doubt_about(entry)):
        return exclusion
    if kind is ENDPOINT_CONFLICT:
        fact = Exclusion.conflict(exclusion.service, exclusion.name, member_of(exclusion.by)).reason  # for all ports
        if entry.status is Status.ALIVE and _share_gossip_port(entry, report.table.entry_of(exclusion.by)):
            return _for_wrong_address(exclusion, fact, entry.subject.address)
        return replace(exclusion, reason=fact)
    if kind in (LOCAL_PORT, OWN_LISTENER) and _share_gossip_port(entry, report.table.entries.get(report.own_name)):
        return _for_wrong_address(exclusion, "this balancer has the same address", entry.subject.address)
    if kind in (LOCAL_PORT, OWN_LISTENER, OUTSIDE_NETWORKS):
        return replace(exclusion, kind=replace(kind, remedy=doubt + kind.remedy))
    return exclusion


def _for_wrong_address(exclusion: Exclusion, fact: str, address: Address | None) -> Exclusion:
    """Return the exclusion without its usual remedy, which would send the requests to another machine's program."""
    reason = f"{fact}, so its agent probably announces a NAT address or docker0 ({address}): {SET_INTERFACE}"
    return replace(exclusion, reason=reason, kind=replace(exclusion.kind, remedy="", setting=""))


def _share_gossip_port(one: Entry, other: Entry | None) -> bool:
    """Return whether the agents of two different nodes have the same port, which suggests two machines."""
    if other is None or one.record is None or other.record is None:
        return False
    return one.node != other.node and one.record.port == other.record.port
