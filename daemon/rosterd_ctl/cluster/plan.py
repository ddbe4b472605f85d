"""Decides what `rosterctl setup` does on each host, and in which order. No I/O."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl_on


@dataclass(frozen=True, slots=True)
class Member:
    """What a survey has found on a host that is in a cluster."""

    has_balancer: bool
    address: str
    key: bytes | None = field(repr=False)
    image_ids: tuple[str, ...] = ()


class Action(Enum):
    FOUND = "start a new cluster"
    KEEP = "stay in the cluster"
    SUCCEED = "take the place of the lost balancer's host"
    REJOIN = "leave the cluster and join it again"
    JOIN = "join the cluster"


@dataclass(frozen=True, slots=True)
class SetupStep:
    """`address` is empty unless the host is to get one that it does not use yet, in place of `old_address`."""

    url: str
    action: Action
    has_balancer: bool
    address: str
    old_address: str = ""

    @property
    def host(self) -> str:
        return title_of(self.url)

    def __str__(self) -> str:
        words = f"{self.host}: {self.action.value}"
        if self.has_balancer:
            words += ", with a balancer"
        if self.address:
            words += f", at {self.address}"
        if self.old_address:
            words += f" instead of {self.old_address}"
        return words


def title_of(url: str) -> str:
    return url or "this machine"


def steps_for(
    found: Mapping[str, Member | None], balancers: Collection[str], addresses: Mapping[str, str]
) -> list[SetupStep]:
    """All are keyed by URLs, and `found` has the order of the Compose file. Raises Refused."""
    members = {url: member for url, member in found.items() if member}
    _require_one_cluster(members)
    founder = None if members else next(iter(found))
    successor = _successor_among(members, balancers)
    steps = []
    for url, member in found.items():
        address = addresses.get(url, "")
        if url == founder:
            action = Action.FOUND
            has_balancer = True
        elif member is None:
            action = Action.JOIN
            has_balancer = url in balancers
        elif url == successor:
            action = Action.SUCCEED
            has_balancer = True
        elif url in balancers and not member.has_balancer:
            action = Action.REJOIN
            has_balancer = True
        else:
            action = Action.KEEP
            has_balancer = member.has_balancer
            if address == member.address:
                address = ""
        old_address = member.address if member and address not in ("", member.address) else ""
        steps.append(SetupStep(url, action, has_balancer, address, old_address))
    return sorted(steps, key=_turn)


def _require_one_cluster(members: Mapping[str, Member]) -> None:
    first = next(iter(members), "")
    for url, member in members.items():
        if member.key != members[first].key:
            raise Refused(
                f"{title_of(first)} and {title_of(url)} are in different clusters: take one out of its own, "
                f"which ends its sites there, as with {rosterctl_on(url or 'default', 'leave')}"
            )


def _successor_among(members: Mapping[str, Member], balancers: Collection[str]) -> str | None:
    if not members or any(member.has_balancer for member in members.values()):
        return None
    named = [url for url in members if url in balancers]
    return (named or list(members))[0]


def _turn(step: SetupStep) -> tuple[bool, bool]:
    """A host joins a cluster that runs and is upgraded, with the token of a balancer."""
    return step.action in (Action.JOIN, Action.REJOIN), not step.has_balancer


def questions(steps: Sequence[SetupStep]) -> Iterator[str]:
    for step in steps:
        if step.action is Action.REJOIN:
            yield f"{step.host} leaves the cluster for a moment, to join it again with a balancer"
