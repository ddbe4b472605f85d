"""What the balancer knows at one moment. A message may say only what follows from it. Pure."""

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from rosterd.api import schema, wording
from rosterd.api.problems.kinds import Problem
from rosterd.api.problems.survey import Survey
from rosterd.model import Entry, Member, RunningServer, Status
from rosterd.model.counters import Sample
from rosterd_node.hosts.listing import HOST


@dataclass(frozen=True)
class Evidence:
    status: schema.Facts
    problems: Sequence[Problem]
    members: Mapping[str, Entry]
    discovered_servers: Callable[[str, str], Iterable[str]]
    """Returns a service's servers in a state. The status lists only some."""
    responses: Mapping[str, Sample]
    """The requests of each service since it was last degraded."""
    watched_files: Container[str]
    running: Mapping[str, Mapping[str, RunningServer]] = field(default_factory=dict)
    """By backend and name."""

    @classmethod
    def of(cls, survey: Survey, responses: Mapping[str, Sample], watched_files: Container[str]) -> Evidence:
        overview, status, problems = survey
        report = overview.report
        members = report.table.entries
        running = report.running.backends if report.running else {}
        return cls(status, problems, members, overview.servers_in, responses, watched_files, running)

    @cached_property
    def services(self) -> Mapping[str, schema.Service]:
        return {each["name"]: each for each in self.status["services"]}

    @cached_property
    def closed(self) -> frozenset[str]:
        """The services in maintenance, and their canaries."""
        closed = frozenset(name for name, each in self.services.items() if each["maintenance"])
        return closed.union(name for name, each in self.services.items() if wording.canary_of(each) in closed)

    @cached_property
    def alive(self) -> frozenset[str]:
        """Each name of the members that are alive: in Serf, as a node, and as a Docker host."""
        names: set[str] = set()
        for name, entry in self.members.items():
            member = entry.subject
            if entry.status is Status.ALIVE and isinstance(member, Member):
                names.update((name, entry.node))
                if HOST in member.tags and not member.is_listed:
                    names.add(member.tags[HOST])
        return frozenset(names)

    def servers_in(self, service: str, state: str) -> list[str]:
        """Return the names of a service's servers in this state, static ones included."""
        static = wording.static_servers(self.services[service])
        in_state = (row["name"] for row in static if wording.state_of(row)[0] == state)
        return [*self.discovered_servers(service, state), *in_state]

    def unchecked_in(self, backend: str) -> list[str]:
        """Return the servers that take requests without a health check."""
        return [
            name for name, server in self.running.get(backend, {}).items() if server.serves and not server.has_own_check
        ]
