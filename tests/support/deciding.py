"""Policy over time for tests: a balancer that receives replies of an agent and decides."""

from rosterd.members.table import EMPTY, advance
from rosterd.model import MemberRecord, Server, Status, members_of
from rosterd.policy import Decision, PolicyInput, decide
from rosterd.policy.inputs import EndpointHistory, ServersByBackend
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import record

NODES = ServiceSettings(name="nodes")
NO_MINIMUM = ServiceSettings(name="nodes", min_servers=0)
"""The same service without a minimum: a held server is removed when its own hold time has expired."""

LIMITS = PolicySettings()
VIEW = PolicyInput(served={}, answering={}, health_score=0)
HOLD, LONGEST = LIMITS.hold_s, LIMITS.max_hold_s


class Balancer:
    """Policy over time: each decision is given the lines of the one before, as in the daemon.

    Servers of members that are alive pass their health check, unless `check_of` sets another result. The results of all
    other servers are unknown.
    """

    def __init__(self, *services: ServiceSettings, limits: PolicySettings = LIMITS) -> None:
        self.services = services or (NODES,)
        self.limits = limits
        self.table = EMPTY
        self.decision: Decision | None = None
        self.answering: dict[tuple[str, str], bool] = {}
        self.health_score = 0
        self.agent_answers = True
        self.history = EndpointHistory()
        self.view = VIEW
        self._noted: ServersByBackend = {}

    def receives(self, now: float, *records: MemberRecord) -> Decision:
        """Receive a reply of the agent, and decide."""
        self.table, _ = advance(self.table, records, now, served=served_by(self.decision))
        return self.decides(now)

    def decides(self, now: float) -> Decision:
        """Decide without a new reply."""
        lines = self.decision.lines if self.decision else {}
        answering = {
            (service, name): True
            for service, servers in lines.items()
            for name in servers
            if (entry := self.table.entry_of(name)) and entry.status is Status.ALIVE
        }
        self.history = self.history.after(self._noted, lines, self.limits.max_hold_s, now, self.view)
        self._noted = lines
        self.view = PolicyInput(
            served=lines,
            answering={**answering, **self.answering},
            health_score=self.health_score,
            agent_answers=self.agent_answers,
            history=self.history.uses,
        )
        self.decision = decide(self.table, self.services, self.view, self.limits, now)
        return self.decision

    def check_of(self, name: str, *, passes: bool) -> None:
        """Set the result of HAProxy's health check of a server from now on."""
        self.answering["nodes", name] = passes


def served_by(decision: Decision | None) -> frozenset[str]:
    """Return the members with a server in any service, as the daemon gives them to the table."""
    lines = decision.lines.values() if decision else ()
    return members_of(name for servers in lines for name in servers)


def names(decision: Decision, service: str = "nodes") -> list[str]:
    """Return the names of a service's servers."""
    return list(decision.lines[service])


def server(decision: Decision, name: str = "web-1", service: str = "nodes") -> Server:
    """Return one server line."""
    return decision.lines[service][name]


def web(number: int, status: str = "alive", **tags: str) -> MemberRecord:
    """Return the web node of this number, at an address of its own."""
    return record(f"web-{number}", f"10.0.0.{number}", status, **tags)
