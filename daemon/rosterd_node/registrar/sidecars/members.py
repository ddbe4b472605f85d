"""What the registrar reads from Serf's members. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rosterd_node.registrar.containers import HEALTHY
from rosterd_node.shared.tags import REGISTRAR, UNHEALTHY, is_unhealthy

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rosterd_node.member.membership import Member
    from rosterd_node.registrar.containers import Container


def by_mark(members: Iterable[Member]) -> dict[str, Member]:
    """Return the alive members that a registrar has started."""
    return {member.tags[REGISTRAR]: member for member in members if member.is_alive and REGISTRAR in member.tags}


def departed(members: Iterable[Member], owner: str, running: Collection[str]) -> list[str]:
    """Return the names of this registrar's members whose container has ended without a leave."""
    return [
        member.name
        for member in members
        if member.status in {"alive", "failed"}
        and (mark := member.tags.get(REGISTRAR, "")).startswith(f"{owner}/")
        and mark not in running
    ]


def states_of(member: Member) -> dict[str, str]:
    """Return the tags that `rosterd drain` and `maint` have set."""
    return {key: value for key, value in member.tags.items() if key.partition(".")[0] == "state"}


def has_outdated_health(member: Member, container: Container) -> bool:
    """Return whether Docker has another result than the member's tag. A restarted engine has none for a while."""
    return container.health == (HEALTHY if is_unhealthy(member.tags) else UNHEALTHY)
