"""Properties of decisions that hold for any cluster."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import product
from random import Random
from typing import TypeAlias

from hypothesis import example, given, settings
from hypothesis import strategies as st

from rosterd.members.table import EMPTY, Table, advance
from rosterd.model import Member, MemberRecord, Server, Status
from rosterd.policy import LARGEST_ID, Category, Decision, PolicyInput, decide
from rosterd.recording.frames import reasons_of
from rosterd.settings import ServiceSettings
from testbed.members import STATUSES, clusters, record
from tests.support.deciding import HOLD, LIMITS, LONGEST, NODES, served_by, web

OTHER = ServiceSettings(name="other", match={"role": "other"}, hosts=("other.example",), port=80)
SERVICES = (NODES, OTHER)
WORD = re.compile(r"\A[A-Za-z0-9._-]+\Z")

_LINES = tuple(product(["nodes", "other"], [f"web-{number}" for number in range(6)]))
health = st.dictionaries(st.sampled_from(_LINES), st.booleans(), max_size=6)
moments = st.tuples(clusters, health, st.integers(0, 4), st.sampled_from([1.0, HOLD, LONGEST]))
sequences = st.lists(moments, min_size=1, max_size=4)
"""A few steps, each with the agent's reply, the health of servers, the health score and the time before the step."""

_SMALL = tuple(f"web-{number}" for number in (1, 2, 3))
small_clusters = st.tuples(*(st.sampled_from(["alive", *STATUSES, "gone"]) for _ in _SMALL)).map(
    lambda statuses: [
        web(number, status) for number, status in zip((1, 2, 3), statuses, strict=True) if status != "gone"
    ]
)
small_health = st.fixed_dictionaries({}, optional={("nodes", name): st.booleans() for name in _SMALL})
small_moments = st.tuples(small_clusters, small_health, st.just(0), st.sampled_from([1.0, HOLD, LONGEST]))
small_sequences = st.lists(small_moments, min_size=2, max_size=4)
"""Steps of three web nodes without tags: often only one of them answers, and is about to leave."""


Step: TypeAlias = tuple[Sequence[MemberRecord], Mapping[tuple[str, str], bool], int, float]


class Moment:
    """The last decision of a sequence, with all its inputs."""

    def __init__(self, sequence: Sequence[Step]) -> None:
        self.table: Table = EMPTY
        self.before: Mapping[str, Mapping[str, Server]] = {}
        now = 0.0
        decision: Decision | None = None
        for records, answering, score, wait in sequence:
            now += wait
            self.before = decision.lines if decision else {}
            self.now, self.records, self.answering, self.score = now, records, answering, score
            self.earlier = self.table
            self.served = served_by(decision)
            self.table, _ = advance(self.table, records, now, served=self.served)
            decision = self.decide_with(self.before, self.table)
        assert decision is not None
        self.decision = decision

    def decide_with(self, served: Mapping[str, Mapping[str, Server]], table: Table) -> Decision:
        """Decide at this moment, but with other lines or another table."""
        return decide(
            table,
            SERVICES,
            PolicyInput(served=served, answering=self.answering, health_score=self.score),
            LIMITS,
            self.now,
        )


@given(sequences.map(Moment))
def test_names_ids_and_endpoints_are_unique_in_a_backend(moment: Moment) -> None:
    """HAProxy refuses repeated names and ids, and balances wrongly with repeated endpoints."""
    for backend in moment.decision.backends:
        servers = backend.servers
        assert [line.name for line in servers] == sorted({line.name for line in servers})
        assert len({line.id for line in servers}) == len(servers)
        assert len({line.endpoint for line in servers}) == len(servers)
        for line in servers:
            assert 1 <= line.id <= LARGEST_ID
            assert 0 <= line.weight <= 256
            assert 1 <= line.port <= 65535
            assert WORD.match(line.name)


@given(sequences.map(Moment))
def test_alive_member_without_rivals_for_its_endpoint_is_served(moment: Moment) -> None:
    """Its tags decide how. A member that takes no traffic leaves its endpoint to a held server."""
    for service in SERVICES:
        held = {hold.name for hold in moment.decision.held if hold.service == service.name}
        tags = {member.name: member.tags for member in moment.table.members()}
        replaced = {
            each.name
            for each in moment.decision.excluded[Category.DISPLACED]
            if each.service == service.name and each.by in tags and not service.matches(tags[each.by])
        }
        wants = {
            entry.name: (entry.subject.address, entry.subject.port or service.port)
            for entry in moment.table.entries.values()
            if entry.status is Status.ALIVE
            and isinstance(entry.subject, Member)
            and service.matches(entry.subject.tags)
            and entry.name not in replaced
        }
        served = moment.decision.lines[service.name]
        kept = {served[name].endpoint for name in held - wants.keys()}
        for name, endpoint in wants.items():
            if list(wants.values()).count(endpoint) == 1 and not (name not in served and endpoint in kept):
                assert served[name].endpoint == endpoint
        # Of the members that claim the same endpoint, one has it.
        assert set(wants.values()) <= {line.endpoint for line in served.values()}


@given(sequences.map(Moment))
def test_only_alive_members_get_a_new_line(moment: Moment) -> None:
    """A failed, unseen, quarantined or departed member keeps its former line, or has none.

    Only its tags may take it out of service.
    """
    for service, served in moment.decision.lines.items():
        for name, line in served.items():
            entry = moment.table.entries[name]
            if entry.status is not Status.ALIVE or not isinstance(entry.subject, Member):
                before = moment.before[service][name]
                assert line in (before, replace(before, weight=0, state=line.state))


@given(sequences.map(Moment))
def test_guard_allows_removal_only_by_leaving_or_a_claim(moment: Moment) -> None:
    """A failed or unseen server is removed only for an alive member at its address."""
    if not moment.decision.guard:
        return
    displaced = {(lost.service, lost.name) for lost in moment.decision.excluded[Category.DISPLACED]}
    for service, lines in moment.before.items():
        for name in lines:
            entry = moment.table.entries.get(name)
            if entry is not None and entry.status in (Status.FAILED, Status.UNSEEN):
                assert name in moment.decision.lines[service] or (service, name) in displaced


@given(st.one_of(sequences, small_sequences).map(Moment))
def test_member_that_left_is_served_only_while_no_wanted_server_answers(moment: Moment) -> None:
    for hold in moment.decision.held:
        if hold.why != "left":
            continue
        served = moment.decision.lines[hold.service]
        left = {each.name for each in moment.decision.held if each.why == "left" and each.service == hold.service}
        wanted = [name for name, line in served.items() if name not in left and line.weight > 0]
        assert wanted
        assert not [name for name in wanted if moment.answering.get((hold.service, name))]


@settings(max_examples=5 * settings().max_examples)
@given(small_sequences.map(Moment))
def test_service_that_answers_keeps_a_server_that_answers(moment: Moment) -> None:
    """Exceptions are that all members leave, or that another server has the endpoint."""
    for service, served in moment.decision.lines.items():
        taken = {line.endpoint for line in served.values()}
        lost = {
            moment.table.entries[name].status
            for name, line in moment.before.get(service, {}).items()
            if name not in served and line.endpoint not in taken and moment.answering.get((service, name))
        }
        wanted = [name for name, line in served.items() if line.weight > 0]
        if [name for name in wanted if moment.answering.get((service, name))]:
            continue
        assert lost <= (frozenset() if wanted else {Status.LEAVING, Status.LEFT})


_FAILED = (web(1, "failed"), web(2, "failed"))
_CLAIM = record("web-3", "10.0.0.1")
_ANSWERING = {("nodes", "web-1"): False, ("nodes", "web-2"): False, ("nodes", "web-3"): True}
GUARD_ENDED_BY_A_CLAIM: Sequence[Step] = (
    ((web(1), web(2)), {}, 0, 1.0),
    (_FAILED, {}, 0, 1.0),
    ((*_FAILED, _CLAIM), _ANSWERING, 0, HOLD + 1),
)
"""Two of two servers have failed long ago, and a new member has the address of one. Then one of two has failed."""


@given(sequences.map(Moment))
@example(Moment(GUARD_ENDED_BY_A_CLAIM))
def test_decision_from_its_own_lines_has_the_same_lines(moment: Moment) -> None:
    """Otherwise the daemon would never converge. The exception is a decision that ends the guard."""
    again = moment.decide_with(moment.decision.lines, moment.table)
    if not moment.decision.guard or again.guard:
        assert again.lines == moment.decision.lines
    else:
        assert moment.decide_with(again.lines, moment.table).lines == again.lines


def test_guard_that_the_decision_itself_ends_holds_for_one_decision() -> None:
    """The claim displaces one of two failed servers. With these lines the guard ends, and the other's hold too."""
    moment = Moment(GUARD_ENDED_BY_A_CLAIM)
    again = moment.decide_with(moment.decision.lines, moment.table)
    assert moment.decision.guard
    assert not again.guard
    assert [list(decision.lines["nodes"]) for decision in (moment.decision, again)] == [["web-2", "web-3"], ["web-3"]]


def test_each_service_reports_its_own_exceptions() -> None:
    """The second service has the same members as the first, and the third one has none."""
    services = (
        *(ServiceSettings(name=name, max_servers=2) for name in ("nodes", "again")),
        ServiceSettings(name="empty", match={"role": "other"}),
    )
    members = web(1), web(2), web(3), web(4), record("rival", "10.0.0.1"), record("local", "127.0.0.1")
    table, _ = advance(EMPTY, members, 0.0, served=())
    view = PolicyInput(served={}, answering={}, health_score=0, damped_until={"web-4": 9.0})
    decision = decide(table, services, view, LIMITS, 1.0)
    excluded = {"local": Category.BARRED, "web-4": Category.DAMPED, "web-1": Category.DISPLACED, "web-3": Category.FULL}
    assert [(each.service, each.name, each.kind.category) for each in decision.exclusions] == [
        (service, *each) for service in ("nodes", "again") for each in excluded.items()
    ]
    # Recordings of released versions have these words, and a replay compares them.
    assert {name: words for (service, name), words in reasons_of(decision).items() if service == "nodes"} == {
        "local": "address 127.0.0.1 is loopback, which policy.networks does not name",
        "web-4": "damped",
        "web-1": "rival has its port",
    }


def test_member_that_left_is_not_reported_as_quarantined() -> None:
    """The agent lists it until it is reaped, but its tags need no correction any more."""
    bad = [record(f"web-{number}", port="x", status=status) for number, status in enumerate(("alive", "left"))]
    assert [each.name for each in Moment([(bad, {}, 0, 1.0)]).decision.quarantined] == ["web-0"]


@given(sequences.map(Moment), st.randoms(use_true_random=False))
def test_decision_does_not_depend_on_the_order_of_the_members(moment: Moment, rng: Random) -> None:
    """All balancers with the same members must decide and report the same."""
    shuffled = list(moment.records)
    rng.shuffle(shuffled)
    table, _ = advance(moment.earlier, shuffled, moment.now, served=moment.served)
    assert moment.decide_with(moment.before, table) == moment.decision
