"""Judges a node's new tags by what the balancers say before and after the change. No I/O.

Only a service in which the node passed its check, or was the last server, is at stake. So a repair always passes.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from rosterd_node.shared.node_services import Check, NodeServices, Standing

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping


class Finding(NamedTuple):
    """Why the tags have not passed in a service on a balancer. Unless it `is_harm`, they still may."""

    balancer: str
    service: str
    text: str
    is_harm: bool = False

    def __str__(self) -> str:
        return f"{self.balancer}: {self.service} {self.text}"


def at_stake(before: Mapping[str, NodeServices], may_go_down: Collection[str]) -> dict[str, dict[str, Standing]]:
    """Return the services that new tags can harm, by balancer. A balancer without any is left out."""
    found: dict[str, dict[str, Standing]] = {}
    for balancer, said in before.items():
        for service, standing in said.services.items():
            if service not in may_go_down and (standing.check is Check.PASSES or standing.is_last):
                found.setdefault(balancer, {})[service] = standing
    return found


@dataclass(slots=True, eq=False)
class TagTrial:
    """The trial of the tags with the digest `tags`.

    A server that has moved shows the result of its old port. So a check counts only if it began after the balancer
    was first seen to run the server as the tags want it.
    """

    stakes: Mapping[str, Mapping[str, Standing]]
    tags: str
    _applied_at: dict[tuple[str, str], float] = field(default_factory=dict, init=False)

    def findings(self, responses: Mapping[str, NodeServices], asked_at: float, answered_at: float) -> list[Finding]:
        """Take the responses to one query, and return what keeps the tags from passing."""
        found = []
        for balancer, services in self.stakes.items():
            said = responses.get(balancer)
            for service, before in services.items():
                if said is None or said.tags != self.tags:
                    found.append(Finding(balancer, service, "is not known to have the tags"))
                elif harm := _harm(before, said.services.get(service), said.quarantined):
                    found.append(Finding(balancer, service, harm, is_harm=True))
                elif wait := self._wait((balancer, service), said.services.get(service), asked_at, answered_at):
                    found.append(Finding(balancer, service, wait))
        return found

    def _wait(self, key: tuple[str, str], now: Standing | None, asked_at: float, answered_at: float) -> str:
        if now is None or now.check is Check.NONE:
            return ""
        if now.check is Check.WAITS:
            return f"has no passed health check of this machine ({now.why})"
        applied_at = self._applied_at.setdefault(key, answered_at)
        return "" if asked_at - now.checked_s >= applied_at else "has no new health check of this machine"


def _harm(before: Standing, now: Standing | None, quarantined: str) -> str:
    if quarantined:
        return f"refuses the tags ({quarantined})"
    if now is not None and now.check is Check.FAILS:
        return f"no longer passes its health check on this machine ({now.why})"
    has_ceased = now is None or now.check is Check.NONE or (now.check is Check.PASSES and not now.serves)
    return "loses its last server" if before.is_last and has_ceased else ""
