"""Single members of a large table are read alone, and the table equals the agent's although log lines are lost."""

import re
from dataclasses import dataclass, field
from itertools import pairwise
from random import Random

import msgpack
import pytest

from serf_rpc.errors import AgentUnreachable
from serf_rpc.known_members import MAX_NAMES, MIN_MEMBERS
from serf_rpc.rhythm import Rhythm
from serf_rpc.session import MemberList, Session
from serf_rpc.session_steps import State
from tests.support.seeds import seeds

RHYTHM = Rhythm(members_interval=2.0)
STEP_S = 0.01
SEEN_WITHIN_S = RHYTHM.members_interval + 0.1


@dataclass
class Agent:
    """An agent with a large table, and a session with it. It answers at once, except for the commands in `takes_s`.

    While `holds` is set, its replies are delayed. They have the state at the time of the request.
    """

    session: Session = field(default_factory=lambda: Session(None, RHYTHM))
    members: dict[str, dict[str, object]] = field(default_factory=dict)
    now: float = 0.0
    clock: int = 1
    asked: list[str] = field(default_factory=list)
    tables: list[MemberList] = field(default_factory=list)
    takes_s: dict[str, float] = field(default_factory=dict)
    holds: bool = False
    held: list[bytes] = field(default_factory=list)
    last_lines: list[str] = field(default_factory=list)
    """The end of the log, which the agent repeats at the start of a conversation."""

    def __post_init__(self) -> None:
        """Add the members, and let the session read its first table."""
        for number in range(MIN_MEMBERS):
            self.put(f"web-{number:03}")
        self.session.open(self.now)
        self.answer()
        assert self.session.state is State.LIVE
        self.asked.clear()

    def put(self, name: str, status: str = "alive", **tags: str) -> None:
        """Add a member, or change one."""
        self.clock += 1
        number = len(self.members)
        self.members[name] = {
            "Name": name,
            "Addr": bytes((10, 0, number // 256, number % 256)),
            "Port": 7946,
            "Tags": tags,
            "Status": status,
        }

    def log(self, line: str) -> None:
        """Write a line into the log, which the session receives."""
        self.now += STEP_S
        self.last_lines = [*self.last_lines[-9:], line]
        self.send("monitor", {"Log": f"2026/12/22 10:00:00 [INFO] {line}"})
        self.answer()

    def reconnect(self) -> None:
        """Begin another conversation. Delayed replies of the last one are lost."""
        self.session, self.held, self.holds = Session(None, RHYTHM), [], False
        self.session.open(self.now)
        self.answer()

    def send(self, command: str, body: object) -> None:
        """Send a reply or record after those that are delayed."""
        self.held.append(self.packed(command, body))
        self.deliver()

    def deliver(self) -> None:
        """Deliver the delayed replies, unless the agent holds them."""
        while self.held and not self.holds:
            data = self.held.pop(0)
            self.tables += [event for event in self.session.receive(data, self.now) if isinstance(event, MemberList)]

    def run(self, seconds: float) -> None:
        """Let time pass, from one timer of the session to the next."""
        until = self.now + seconds
        while self.now < until:
            self.now = max(self.now + STEP_S, min(self.session.next_timer(), until))
            try:
                if self.now >= self.session.next_timer():
                    self.session.timer(self.now)
            except AgentUnreachable:  # a reply was lost
                self.reconnect()
            self.answer()

    def answer(self) -> None:
        """Answer every request."""
        while data := self.session.data_to_send():
            unpacker = msgpack.Unpacker()
            unpacker.feed(data)
            items = list(unpacker)
            for number, item in enumerate(items):
                if "Command" not in item:
                    continue
                command = item["Command"]
                self.asked.append(command)
                self.seqs[command] = item["Seq"]
                self.now += self.takes_s.get(command, 0.0)
                self.send(command, self.body(command, items[number + 1] if number + 1 < len(items) else {}))
                if command == "monitor":
                    for line in self.last_lines:
                        self.send("monitor", {"Log": f"2026/12/22 10:00:00 [INFO] {line}"})

    @property
    def seqs(self) -> dict[str, int]:
        """The newest request of each command."""
        return self.__dict__.setdefault("_seqs", {})  # type: ignore[no-any-return]

    def packed(self, command: str, body: object) -> bytes:
        """Return a reply or record."""
        header: bytes = msgpack.packb({"Error": "", "Seq": self.seqs[command]})
        return header if body is None else header + msgpack.packb(body)

    def body(self, command: str, request: dict[str, str]) -> object:
        """Return the body of the agent's reply."""
        match command:
            case "stats":
                statuses = [member["Status"] for member in self.members.values()]
                serf = {"members": len(statuses), "failed": statuses.count("failed"), "left": statuses.count("left")}
                serf |= {"member_time": self.clock, "event_time": 1, "health_score": 0}
                return {"agent": {"name": "lb"}, "serf": {key: str(value) for key, value in serf.items()}}
            case "members":
                return {"Members": list(self.members.values())}
            case "members-filtered":
                found = [each for name, each in self.members.items() if re.fullmatch(request["Name"], name)]
                return {"Members": found}
        return None

    @property
    def is_known(self) -> bool:
        """True if the newest table of the session equals the agent's."""
        known = {each.name: (each.status, dict(each.tags)) for each in self.tables[-1].members}
        return known == {name: (each["Status"], each["Tags"]) for name, each in self.members.items()}


CHANGES = {
    "tags": ("EventMemberUpdate: web-007", {"name": "web-007", "weight": "7"}),
    "join": ("EventMemberJoin: web-0.5 10.1.2.3", {"name": "web-0.5"}),
    "leaving": ("messageLeaveType: web-007", {"name": "web-007", "status": "leaving"}),
    "left": ("EventMemberLeave: web-007 10.0.0.7", {"name": "web-007", "status": "left"}),
    "failed": ("EventMemberFailed: web-007 fe80::7", {"name": "web-007", "status": "failed"}),
}


@pytest.mark.parametrize("change", CHANGES)
def test_member_in_a_log_line_is_read_alone(change: str) -> None:
    agent = Agent()
    line, member = CHANGES[change]
    before = agent.tables[-1].members
    agent.put(**member)
    agent.log(f"serf: {line}")
    assert agent.asked == ["stats", "members-filtered"]
    assert agent.is_known
    names = [each.raw_name for each in agent.tables[-1].members]
    assert names == sorted(names)
    kept = {id(each) for each in before} & {id(each) for each in agent.tables[-1].members}
    assert len(kept) >= MIN_MEMBERS - 1


LINES = {
    "a name with a blank": "serf: EventMemberUpdate: web 007",
    "a line in a name": "serf: EventMemberUpdate: x serf: EventMemberUpdate: web-001",
    "no name": "serf: EventMemberUpdate: ",
    "a pattern": "serf: EventMemberUpdate: (",
    "a member that is not there": "serf: EventMemberReap: web-999",
}


@pytest.mark.parametrize("line", LINES)
def test_whole_table_is_read_after_a_line_that_names_no_member(line: str) -> None:
    agent = Agent()
    agent.put("web-007", weight="7")
    agent.log(LINES[line])
    agent.run(0.1)
    assert "members" in agent.asked
    assert agent.is_known


def test_small_table_is_read_whole() -> None:
    agent = Agent()
    for name in list(agent.members)[5:]:
        del agent.members[name]
    agent.run(5.0)
    agent.asked.clear()
    agent.put("web-001", weight="7")
    agent.log("serf: EventMemberUpdate: web-001")
    assert agent.asked == ["stats", "members"]


def test_whole_table_is_read_after_more_than_max_names() -> None:
    agent = Agent()
    for number in range(MAX_NAMES + 2):
        agent.put(f"web-{number:03}", weight="7")
        data = agent.packed("monitor", {"Log": f"[INFO] serf: EventMemberUpdate: web-{number:03}"})
        agent.session.receive(data, agent.now)
    agent.tables.clear()
    agent.answer()
    agent.run(0.1)
    assert [command for command in agent.asked if command != "stats"] == ["members-filtered", "members"]
    assert agent.is_known
    assert len(agent.tables) == 1, "a table with some of the changes would cost the daemon a turn"


def test_whole_table_is_read_if_the_counters_do_not_match() -> None:
    """The log line of another member was lost."""
    agent = Agent()
    agent.put("web-001", "failed")
    agent.put("web-002", weight="7")
    agent.log("serf: EventMemberUpdate: web-002")
    agent.run(0.1)
    assert agent.is_known


def test_later_change_of_the_member_clock_alone_needs_no_table() -> None:
    """Gossip repeats its messages, and the agent counts them."""
    agent = Agent()
    agent.put("web-001", weight="7")
    agent.log("serf: EventMemberUpdate: web-001")
    agent.clock += 1
    agent.run(0.5)
    assert "members" not in agent.asked
    agent.run(2.0)
    agent.asked.clear()
    agent.clock += 1
    agent.run(1.1)
    assert "members" in agent.asked


def test_member_that_changes_after_a_read_of_the_table_is_read_alone_at_once() -> None:
    """Otherwise each of several changes would wait until the whole table is read."""
    agent = Agent()
    agent.takes_s["members"] = 0.4
    agent.log("serf: EventMemberUpdate: a name with blanks")
    assert "members" in agent.asked
    agent.asked.clear()
    agent.put("web-0.5")
    agent.log("serf: EventMemberJoin: web-0.5 10.1.2.3")
    assert "members-filtered" in agent.asked
    assert agent.is_known
    agent.run(0.5)
    assert "members" not in agent.asked


def test_counters_of_a_change_that_waits_to_be_read_need_no_table() -> None:
    """The agent took long to find the last member, and has a pause."""
    agent = Agent(takes_s={"members-filtered": 0.4})
    for name in "web-0.5", "web-0.6", "web-0.7":
        agent.put(name)
        agent.log(f"serf: EventMemberJoin: {name} 10.1.2.3")
    assert agent.asked.count("members-filtered") == 2
    agent.run(1.0)
    assert agent.is_known
    assert "members" not in agent.asked


def test_whole_table_is_read_when_it_is_due_despite_a_pause_for_the_agent() -> None:
    """The pause follows slow reads of single members."""
    agent = Agent(takes_s={"members-filtered": 2.5})
    for name in "web-0.5", "web-0.6", "web-0.7":
        agent.put(name)
        agent.log(f"serf: EventMemberJoin: {name} 10.1.2.3")
    assert not agent.is_known
    agent.run(RHYTHM.members_interval)
    assert agent.is_known


@dataclass
class UnreliableLog:
    """Changes of members with log lines that are missing, late, repeated, or about another member."""

    rng: Random
    agent: Agent = field(default_factory=Agent)
    unlogged: list[str] = field(default_factory=list)
    """The members whose last change has no line yet."""

    def change(self) -> None:
        """Change a member, and write its line into the log or not."""
        agent, rng = self.agent, self.rng
        name = f"web-{rng.randrange(MIN_MEMBERS + 20):03}"
        status = rng.choice(["alive", "alive", "alive", "leaving", "left", "failed", "gone"])
        if status == "gone":
            agent.members.pop(name, None)
            agent.clock += 1
        else:
            agent.put(name, status, version=str(agent.clock))
        self.unlogged.append(name)
        match rng.choice(["logged", "logged", "logged", "lost", "twice", "other", "late"]):
            case "logged":
                self.log_change(name)
            case "twice":
                self.log_change(name)
                self.log_change(name)
            case "other":
                agent.log("serf: EventMemberUpdate: web-000")
            case "late":
                self.log_change(rng.choice(self.unlogged))

    def log_change(self, name: str) -> None:
        """Write the line about a member."""
        self.unlogged = [each for each in self.unlogged if each != name]
        self.agent.log(f"serf: EventMemberUpdate: {name}")

    def run(self, seconds: float) -> None:
        """Let the agent answer for some time."""
        self.agent.holds = False
        self.agent.deliver()
        self.agent.answer()
        self.agent.run(seconds)

    def disturb(self) -> None:
        """Let changes overtake the next replies, or lose replies: the agent hangs, or the connection breaks."""
        match self.rng.randrange(30):
            case 0:
                self.agent.reconnect()
            case 1:
                self.agent.holds = True
                self.agent.run(RHYTHM.quiet_poll_interval + RHYTHM.request_timeout + 0.1)
            case 2 | 3 | 4 | 5 | 6:
                self.agent.holds = True


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(100))
def test_table_equals_the_agents_although_log_lines_are_lost(seed: int) -> None:
    """It is equal at once if each change had its line, and else after a pause. No member returns to an old state."""
    faults = UnreliableLog(Random(seed))  # noqa: S311  no secret
    agent = faults.agent
    for _ in range(60):
        faults.disturb()
        faults.change()
        if faults.rng.random() < 0.2:
            faults.run(SEEN_WITHIN_S)
            faults.unlogged.clear()
        elif not faults.unlogged:
            faults.run(0.1)
        if not faults.unlogged:
            assert agent.is_known
    faults.run(SEEN_WITHIN_S)
    assert agent.is_known
    versions = [{each.name: int(each.tags.get("version", 0)) for each in table.members} for table in agent.tables]
    assert not [name for old, new in pairwise(versions) for name in old.keys() & new.keys() if new[name] < old[name]]


@pytest.mark.parametrize("line", ["messageJoinType: web-007", "EventMemberUpdate: web-008"])
def test_member_that_refutes_its_leave_is_seen_at_once(line: str) -> None:
    """After `serf force-leave` of an alive member, its return to `alive` moves the clock but has no event line.

    The line of another member may arrive at the same time.
    """
    agent = Agent()
    agent.put("web-007", "leaving")
    agent.log("serf: messageLeaveType: web-007")
    agent.run(0.1)
    agent.put("web-007", "alive")
    agent.log(f"serf: {line}")
    agent.run(0.1)
    assert agent.is_known
    assert "members" not in agent.asked
