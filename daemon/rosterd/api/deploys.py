"""Finds deploys among log events, so that the recent changes show each as one line. Pure.

Any tool may make a deploy, without announcing it. It is a series of joins, drains and leaves in one service.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from rosterd.api.wording import Json, counted

MIN_STEPS: Final = 3
MAX_PAUSE_S: Final = 60.0

NEXT_AFTER_S: Final = 5.0
"""Once as many servers have left as joined, a join after this pause begins another deploy."""

_MOVES: Final = {
    "member.joined": "joined",
    "member.returned": "joined",
    "member.leaving": "left",
    "member.left": "left",
}
_STATE_TAG: Final = re.compile(r"tag state(?:\.\S+)? (?:removed \(was \w+\)|\w+ to (\w+))")
_SERVER: Final = re.compile(r"([^\s/]+)/(\S+) ")
_LOSSES: Final = frozenset({"member.failed", "member.unseen"})
_ACTS: Final = frozenset({"drain", "maint", "ready"})


@dataclass(slots=True)
class Series:
    """`steps` are its events, oldest first. `moves` has the members by what they did, such as `joined`."""

    services: str
    steps: list[Json] = field(default_factory=list)
    moves: dict[str, set[str]] = field(default_factory=dict)

    def members(self, move: str) -> set[str]:
        return self.moves.setdefault(move, set())

    @property
    def text(self) -> str:
        joined, left, returned = map(self.members, ("joined", "left", "returned"))
        counts = {"joined": len(joined), "left": len(left)}
        if joined == left:
            counts = {"joined and left again": len(joined)}
        elif len(joined) == len(left) and joined.isdisjoint(left):
            counts = {"replaced": len(joined)}
        with_new_role = self.members("changed role") - left
        gone = left | with_new_role
        counts |= {"back in service": len(returned - gone), "drained": len(self.members("drained") - gone)}
        counts |= {"changed role": len(with_new_role)}
        (verb, number), *others = (each for each in counts.items() if each[1])
        rest = "".join(f", {number} {verb}" for verb, number in others)
        return f"{self.services}: {counted(number, 'server')} {verb}{rest}"

    def add(self, event: Json) -> None:
        self.steps.append(event)
        if move := _move(event):
            was_there_before = event["member"] in self.members("left") - self.members("joined")
            if move == "joined" and was_there_before:  # as after a restart of its agent
                self.members("left").remove(event["member"])
                move = "returned"
            for undone in {"drained": ["returned"], "returned": ["drained"]}.get(move, ()):
                self.members(undone).discard(event["member"])
            self.members(move).add(event["member"])

    def is_continued_by(self, event: Json) -> bool:
        is_complete = 0 < len(self.members("joined")) <= len(self.members("left"))
        limit_s = NEXT_AFTER_S if is_complete and _move(event) == "joined" else MAX_PAUSE_S
        return _seconds(event) - _seconds(self.steps[-1]) <= limit_s


def deploys_in(candidates: Iterable[Json], events: Sequence[Json]) -> Sequence[Series]:
    """Group the `candidates`, oldest first. All `events` are read for the services of members."""
    services = _services_by_name(events)
    found = list[Series]()
    current: dict[str, Series] = {}
    for event in _without_lost_members(candidates, events):
        if event.get("event") == "daemon.ready":  # the members before it were there already
            current.clear()
        if not (of := next((services[name] for name in _names(event) if name in services), "")):
            continue
        if of not in current or not current[of].is_continued_by(event):
            if not _move(event):
                continue
            current[of] = Series(of)
            found.append(current[of])
        if "server" not in event or any(event["server"] in each for each in current[of].moves.values()):
            current[of].add(event)
    return [each for each in found if len(each.steps) >= MIN_STEPS]


def _without_lost_members(candidates: Iterable[Json], events: Sequence[Json]) -> Iterator[Json]:
    """Yield the candidates but those about a member that stays lost, or its removal would read as part of its join."""
    candidate_ids = set(map(id, candidates))
    lost = set[str]()
    for event in events:
        if _move(event):
            lost.discard(event["member"])
        if id(event) not in candidate_ids:
            if event.get("event") in _LOSSES:
                lost.add(event["member"])
        elif lost.isdisjoint(_names(event)):
            yield event


def _move(event: Json) -> str:
    if "member" not in event:
        return ""
    if event.get("event") == "member.updated" and "tag role " in str(event.get("detail")):
        return "changed role"
    if event.get("event") == "member.updated" and (tag := _STATE_TAG.search(str(event.get("detail")))):
        return "drained" if tag[1] in {"drain", "maint"} else "returned"
    return _MOVES.get(str(event.get("event")), "")


def _names(event: Json) -> Sequence[str]:
    """Return the members or nodes that an event is about, if it can be a step of a deploy."""
    if _move(event):
        return [event["member"]]
    match event.get("event"):
        case "server.up" | "server.down" | "server.kept":
            return [event.get("server", "")]
        case "servers.changed" if event.get("actions_total") == len(event.get("changes", ())):
            return [server for _, server in _servers(event)]
        case "operator.acted":
            act, *nodes = str(event.get("act")).split(" ")
            return [node.partition("/")[0] for node in nodes] if act in _ACTS else ()
        case _:
            return ()


def _servers(event: Json) -> Iterator[tuple[str, str]]:
    if "service" in event and "server" in event:
        yield event["service"], event["server"]
    elif event.get("event") == "servers.changed":
        yield from ((found[1], found[2]) for each in event.get("changes", ()) if (found := _SERVER.match(each)))


def _services_by_name(events: Sequence[Json]) -> Mapping[str, str]:
    """Return the services of each member as text, by its Serf name and by its node's name."""
    services: dict[str, set[str]] = {}
    for event in events:
        for service, server in _servers(event):
            services.setdefault(server, set()).add(service)
    members = {name: ", ".join(sorted(each)) for name, each in services.items()}
    return {
        str(each.get("node")): members[each["member"]] for each in events if each.get("member") in members
    } | members


def _seconds(event: Json) -> float:
    return datetime.fromisoformat(event["time"]).timestamp()
