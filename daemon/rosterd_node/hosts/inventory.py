"""The containers of a host, with the ports that it has given them and their drains. No I/O.

- A port of the host belongs to one container, also while that is stopped, until the container is removed.
- Ports are given out in rotation, so a balancer with an outdated list finds a closed port and not another container.
- A container is listed from the first pass of its HEALTHCHECK until it gets its stop signal. Its ports stay open until
  its network is gone. A deploy that runs the HEALTHCHECK itself can have it listed earlier.
- A drain lasts as long as the container runs. So does the name of its run, although Docker can rename the container.
"""

from __future__ import annotations

import json
from copy import deepcopy
from dataclasses import asdict, dataclass, field, replace
from typing import TYPE_CHECKING, Any, NamedTuple

from rosterd_node.hosts.listing import MAX_BYTES_OF_TAGS, MAX_CONTAINERS, PORTS, SINCE, TARGET, port_tags
from rosterd_node.shared.tags import HEALTH, REGISTRAR, UNHEALTHY

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

    from rosterd_node.hosts.listing import Listing


@dataclass(frozen=True, slots=True)
class Run:
    """A labelled container from one start to its end, as the registrar reports it.

    `name` is new at each start. `veth` is the host's end of its network interface, which the kernel removes when it
    ends. The ports in `tags` are the container's own.
    """

    id: str
    name: str
    address: str
    veth: str
    tags: dict[str, str]
    is_fit: bool = True
    is_unhealthy: bool = False
    is_stopping: bool = False

    @property
    def size(self) -> int:
        return len(json.dumps(self.tags))

    @property
    def ports(self) -> list[str]:
        return sorted({self.tags[key] for key in port_tags(self.tags)})


class Forward(NamedTuple):
    """A port of the host, and where it leads."""

    host_port: int
    address: str
    port: int
    veth: str


@dataclass(slots=True)
class Inventory:
    """`ports` has the host's port for each container id and port of it. `states` has the tags `state` of each run."""

    next_port: int
    ports: dict[str, dict[str, int]] = field(default_factory=dict)
    runs: dict[str, Run] = field(default_factory=dict)
    states: dict[str, dict[str, str]] = field(default_factory=dict)
    since: dict[str, str] = field(default_factory=dict)
    """The tag `SINCE` of the first run of each recent role."""

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> Inventory:
        stored = deepcopy(stored)
        runs = {name: Run(**fields) for name, fields in stored["runs"].items()}
        return cls(stored["next_port"], stored["ports"], runs, stored["states"], stored.get("since", {}))

    def as_json(self) -> dict[str, Any]:
        return asdict(self)

    def take_report(
        self, reported: Iterable[Run], containers: Mapping[str, bool], is_free: Callable[[int], bool]
    ) -> list[Run]:
        """Take the registrar's runs, and whether each container runs, by id. Return the runs that find no room.

        A known run stays while its container runs, also if a registrar that has just started cannot report it yet.
        """
        self.ports = {container: ports for container, ports in self.ports.items() if container in containers}
        admitted = {run.id: run for run in self.runs.values() if containers.get(run.id)}
        refused = []
        size = sum(run.size for run in admitted.values())
        for each in reported:
            run = _as_first_named(each, admitted.get(each.id))
            if run.name not in self.runs and not run.is_fit:
                continue
            has_room = run.id in admitted or len(admitted) < MAX_CONTAINERS
            growth = run.size - (admitted[run.id].size if run.id in admitted else 0)
            if has_room and size + growth <= MAX_BYTES_OF_TAGS and self._give_ports(run, is_free):
                admitted[run.id] = run
                size += growth
            else:
                refused.append(run)
        self._keep({run.name: run for run in admitted.values()})
        self._note_new_roles()
        return refused

    def drop_ended(self, interfaces: Collection[str]) -> None:
        """Drop the runs whose interface is gone, which needs no word from the registrar."""
        self._keep({name: run for name, run in self.runs.items() if run.veth in interfaces})

    def set_state(self, run: str, state: str, services: Sequence[str]) -> None:
        """Set the state of a run in these services, or without any as a whole."""
        states = self.states[run]
        for tag in [f"state.{service}" for service in services] or ["state"]:
            if state == "ready":
                states.pop(tag, None)
            else:
                states[tag] = state

    def forwards(self, retired: Collection[str] = ()) -> list[Forward]:
        """The ports of `retired` containers stay closed, for a balancer that has not learned of that yet."""
        return sorted(
            Forward(self.ports[run.id][port], run.address, int(port), run.veth)
            for run in self.runs.values()
            if run.id[:12] not in retired
            for port in run.ports
        )

    def listing(self) -> Listing:
        return {name: self.tags_of(run) for name, run in self.runs.items() if not run.is_stopping}

    def tags_of(self, run: Run) -> dict[str, str]:
        tags = {key: value for key, value in run.tags.items() if not _is_state_tag(key)}
        for key in port_tags(run.tags):
            tags[key] = str(self.ports[run.id][run.tags[key]])
        tags[TARGET] = f"{run.address}:{run.tags['port']}"
        if SINCE in tags:
            tags[SINCE] = self.since.get(tags["role"], tags[SINCE])
        if run.is_unhealthy:
            tags[HEALTH] = UNHEALTHY
        return tags | self.states[run.name]

    def _keep(self, runs: dict[str, Run]) -> None:
        self.runs = runs
        self.states = {name: self.states.get(name, _states_in(run.tags)) for name, run in runs.items()}

    def _note_new_roles(self) -> None:
        present = {run.tags["role"]: run.tags[SINCE] for run in self.runs.values() if SINCE in run.tags}
        self.since = present | self.since
        if len(self.since) > 2 * MAX_CONTAINERS:
            self.since = {role: self.since[role] for role in present}

    def _give_ports(self, run: Run, is_free: Callable[[int], bool]) -> bool:
        given = self.ports.setdefault(run.id, {})
        for port in run.ports:
            if port not in given:
                host_port = self._next_free(is_free)
                if host_port is None:
                    return False
                given[port] = host_port
        return True

    def _next_free(self, is_free: Callable[[int], bool]) -> int | None:
        taken = {host_port for ports in self.ports.values() for host_port in ports.values()}
        for _ in PORTS:
            port = self.next_port
            self.next_port = port + 1 if port + 1 in PORTS else PORTS[0]
            if port not in taken and is_free(port):
                return port
        return None


def _as_first_named(run: Run, known: Run | None) -> Run:
    """The tag of the registrar is new at each start, and stays when the container is renamed."""
    if known is None or REGISTRAR not in run.tags or run.tags[REGISTRAR] != known.tags.get(REGISTRAR):
        return run
    return replace(run, name=known.name)


def _is_state_tag(key: str) -> bool:
    return key.partition(".")[0] == "state"


def _states_in(tags: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in tags.items() if _is_state_tag(key)}
