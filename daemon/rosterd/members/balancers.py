"""The balancers among the members, for templates that name them, such as in a `peers` section. Pure.

Rules:

- A balancer is a member with the tag `role=balancer`; the one at the address of the local agent is this one.
- A balancer that failed stays, since it usually comes back; one that left goes.
- Each name stands once, that of this balancer included: of several members, an alive one and then the newest counts.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address

from rosterd.members.table import Table
from rosterd.model import Address, Balancer, Balancers, Member, MemberRecord, Status

ROLE = "balancer"

UNKNOWN = Balancers(Balancer("localhost", IPv4Address("127.0.0.1")), ())
"""The balancers before the agent has named this one."""


def balancers_of(table: Table, own: Address | None) -> Balancers:
    """Return the balancers of the table; `own` is the address of the local agent's member, None if it is not known."""
    members = [
        (entry.status is Status.ALIVE, entry.since, entry.name, Balancer(entry.node, entry.subject.address))
        for entry in table.entries.values()
        if isinstance(entry.subject, Member)
        and entry.subject.role == ROLE
        and entry.status not in (Status.LEAVING, Status.LEFT)
    ]
    found = {balancer.name: balancer for *_, balancer in sorted(members, key=lambda member: member[:3])}
    this = next((each for each in found.values() if each.address == own), UNKNOWN.this)
    return Balancers(this, tuple(each for _, each in sorted(found.items()) if each is not this))


def lost_balancers(records: Iterable[MemberRecord]) -> list[MemberRecord]:
    """Return the balancers whose agent has failed, and has not restarted under another name.

    Their HAProxy may still serve, with the servers that it had.
    """
    balancers = [record for record in records if record.tags.get(b"role") == ROLE.encode()]
    alive = [record for record in balancers if record.status == b"alive"]
    nodes, endpoints = {_node(each) for each in alive}, {(each.address, each.port) for each in alive}
    failed = (record for record in balancers if record.status == b"failed")
    lost = (each for each in failed if _node(each) not in nodes and (each.address, each.port) not in endpoints)
    return list({_node(each): each for each in lost}.values())


def _node(record: MemberRecord) -> bytes:
    return record.tags.get(b"node") or record.name
