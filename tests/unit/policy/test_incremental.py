"""A decision that considers only the changed members equals the complete decision."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.members.table import EMPTY, Table, advance, changed_names
from rosterd.model import AdminState, MemberRecord, ServerKey, member_of
from rosterd.policy import Category, Decision, PolicyInput, decide
from rosterd.policy.candidates import Ports
from rosterd.policy.guard_memory import GuardMemory
from rosterd.policy.incremental import Past, decide_changes
from rosterd.policy.inputs import EndpointHistory
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import clusters, record
from tests.support.deciding import LIMITS, NODES, served_by, web
from tests.support.seeds import seeds

OTHER = ServiceSettings(name="other", match={"role": "other"}, hosts=("other.example",), port=80)
SERVICES = (NODES, OTHER, ServiceSettings(name="few", match={"zone": "a"}, port=81, min_servers=0, max_servers=4))


class Balancer:
    """Decides in both ways at each step, and counts how often the incremental decision was possible.

    As in the daemon, an incremental decision builds on earlier ones, with what these have passed on.
    """

    def __init__(self, services: tuple[ServiceSettings, ...] = (NODES,), limits: PolicySettings = LIMITS) -> None:
        self.services, self.limits = services, limits
        self.ports = Ports(services)
        self.table: Table = EMPTY
        self.view = PolicyInput(served={}, answering={}, health_score=0)
        self.decision: Decision | None = None
        self.history = EndpointHistory()
        self.guard = GuardMemory()
        self.now = 0.0
        self.answered: frozenset[ServerKey] = frozenset()
        self.by_change = 0

    def step(
        self,
        *records: MemberRecord,
        silent: frozenset[str] = frozenset(),
        view: Mapping[str, object] | None = None,
        after_s: float = 1.0,
    ) -> Decision:
        """Take a reply and decide. The servers of all members but the `silent` answer. `view` has other differences."""
        self.now += after_s
        table, _ = advance(self.table, records, self.now, served=served_by(self.decision))
        served = self.decision.lines if self.decision else {}
        answering = {
            (service, name): silent.isdisjoint((name, member_of(name)))
            for service, lines in served.items()
            for name in lines
        }
        self.answered |= {key for key, answers in answering.items() if answers}
        self.history = self.history.after(self.view.served, served, LIMITS.max_hold_s, self.now, self.view)
        self.guard.record_checks({key: None for key, answers in answering.items() if not answers}, self.now)
        following = replace(
            self.view,
            served=served,
            answering=answering,
            history=self.history.uses,
            answered=self.answered,
            down_since=self.guard.down_since,
            written_off=self.guard.written_off,
            **(view or {}),  # type: ignore[arg-type]
        )
        ports = self.ports if self.ports.matching.services == self.services else Ports(self.services)
        decision = decide(table, self.services, following, self.limits, self.now)
        if self.decision is not None:
            past = Past(self.table, self.view, self.decision, self.ports)
            by_change = decide_changes(past, table, ports, following, self.limits, self.now)
            if by_change is not None:
                assert by_change == decision
                assert (by_change.taken, by_change.holds) == (decision.taken, decision.holds)
                assert by_change.last_resort_holds == decision.last_resort_holds
                self.by_change += 1
                decision = by_change
            self.guard.record_decision(self.decision, decision, table)
        self.table, self.view, self.decision, self.ports = table, following, decision, ports
        return decision


_NUMBERS = range(1, 8)
_NAMES = [f"web-{number}" for number in _NUMBERS]


@dataclass(frozen=True)
class Event:
    """One member gets this status and these tags. `address` is the number of the member whose address it has, or 0."""

    number: int
    status: str
    tags: dict[str, str]
    address: int
    silent: frozenset[str]
    view: dict[str, object]
    after_s: float


def random_event(rng: Random) -> Event:
    """Hypothesis takes several times as long to draw such an event as the policy takes to decide it."""

    def some(**choices):
        return {key: rng.choice(values) for key, values in choices.items() if rng.random() < 0.4}

    def names(most):
        return rng.sample(_NAMES, rng.randint(0, most))

    states, services = [AdminState.DRAIN, AdminState.MAINT], ["nodes", "other", "few"]
    tags = some(weight=["0", "7", "100", "heavy"], port=["80", "81"], state=["drain", "maint", "ready"], zone=["a"])
    return Event(
        number=rng.choice(_NUMBERS),
        status=rng.choice(["alive", "alive", "alive", "alive", "leaving", "left", "failed", "gone"]),
        tags={"role": rng.choice(["backend", "backend", "other"]), **tags},
        address=rng.choice([0, 0, 0, 0, 1, 2]),
        silent=frozenset(names(3)),
        view=some(
            agent_answers=[True, False],
            health_score=[0, 0, LIMITS.guard_health_score],
            guard_overridden=[True, False],
            forgotten=[frozenset(("nodes", name) for name in names(1))],
            unreachable=[frozenset(("nodes", name) for name in names(2))],
            long_out=[frozenset(("nodes", name) for name in names(4))],
            manual_states=[{(rng.choice(services), name): rng.choice(states) for name in names(2)}],
            damped_until=[{name: rng.choice([5.0, 1e6]) for name in names(2)}],
            strictly_damped_until=[{name: rng.choice([5.0, 1e6]) for name in names(2)}],
        ),
        after_s=rng.choice([0.1, 1.0, LIMITS.hold_s, LIMITS.max_hold_s]),
    )


def _event(number: int, address: int = 0, **tags: str) -> Event:
    return Event(number, "alive", {"role": "backend", **tags}, address, frozenset(), {}, 1.0)


FULL_AND_ONE_PLACE = [
    _event(1),
    _event(2, address=1, weight="0", zone="a"),
    *(_event(number, zone="a") for number in (4, 5, 3, 1)),
]
"""There is no room for the last member, and another member has the same address."""


@pytest.mark.seeded
@pytest.mark.parametrize(
    ("max_servers", "limits"), [(3, LIMITS), (1_000, LIMITS), (4, PolicySettings(stable_addresses=False))]
)
def test_incremental_decision_for_single_members_equals_the_complete_one(max_servers, limits):
    """Members fail, flap, have invalid tags and claim addresses of others. An operator and the guard interfere."""
    rng = Random(max_servers)  # noqa: S311  a seeded test
    sequences = [FULL_AND_ONE_PLACE, *([random_event(rng) for _ in range(12)] for _ in seeds(80))]
    incremental = sum(run(sequence, max_servers, limits).by_change for sequence in sequences)
    assert incremental > sum(map(len, sequences)) / 2


@pytest.mark.seeded
@pytest.mark.parametrize("max_servers", [6, 1_000])
def test_incremental_decision_for_ranges_equals_the_complete_one(max_servers):
    rng = Random(max_servers)  # noqa: S311  a seeded test

    def with_range(event):
        counts = {tag: rng.choice("123") for tag in ("port_count", "port_count.few") if rng.random() < 0.5}
        return replace(event, tags=event.tags | counts, silent=event.silent | {f"{rng.choice(_NAMES)}:81"})

    sequences = [[with_range(random_event(rng)) for _ in range(16)] for _ in seeds(60)]
    incremental = sum(run(sequence, max_servers, LIMITS).by_change for sequence in sequences)
    assert incremental > sum(map(len, sequences)) / 2


def test_incremental_decision_for_other_services_equals_the_complete_one():
    """Services come, go and change, which moves the tag `port` to others, while members do all of the above."""
    rng = Random(1)  # noqa: S311  a seeded test
    edits = [{}, {}, {"port": 81}, {"max_servers": 2}, {"match": {"role": "other"}}, {"min_servers": 3}]

    def services():
        return tuple(each.model_copy(update=rng.choice(edits)) for each in SERVICES if rng.random() < 0.8)

    sequences = [[random_event(rng) for _ in range(12)] for _ in range(60)]
    incremental = sum(run(sequence, 1_000, services=services).by_change for sequence in sequences)
    assert incremental > sum(map(len, sequences)) / 2


def run(sequence: list[Event], max_servers: int, limits: PolicySettings = LIMITS, services=None) -> Balancer:
    balancer = Balancer((NODES.model_copy(update={"max_servers": max_servers}), *SERVICES[1:]), limits)
    members = {number: web(number) for number in _NUMBERS[:4]}
    for _ in range(2):
        balancer.step(*members.values())
    for event in sequence:
        place = web(event.address or event.number).address
        members[event.number] = web(event.number, event.status, **event.tags)._replace(address=place)
        if event.status == "gone":
            del members[event.number]
        balancer.services = services() if services else balancer.services
        balancer.step(*members.values(), silent=event.silent, view=event.view, after_s=event.after_s)
    return balancer


@given(st.lists(st.tuples(clusters, st.frozensets(st.sampled_from(["web-0", "web-1", "web-2"]))), max_size=4))
def test_incremental_decision_for_any_change_equals_the_complete_one(
    sequence: list[tuple[list[MemberRecord], frozenset[str]]],
) -> None:
    """Members may claim one address, have invalid tags, and be outside the networks."""
    balancer = Balancer(SERVICES)
    for records, silent in sequence:
        balancer.step(*records, silent=silent)


def settled(*records: MemberRecord) -> Balancer:
    """Return a balancer that serves these members, and has seen that they answer."""
    balancer = Balancer()
    for _ in range(3):
        balancer.step(*records)
    balancer.by_change = 0
    return balancer


USUAL = {
    "join": (web(1), web(2), web(3)),
    "leave": (web(1), web(2, "left")),
    "weight": (web(1), web(2, weight="7")),
    "drain": (web(1), web(2, state="drain")),
    "move": (web(1), web(2, port="81")),
    "role": (web(1), web(2, role="other")),
    "failure": (web(1), web(2, "failed")),
    "two failures": (web(1, "failed"), web(2, "failed")),
    "unfit": (web(1), web(2, weight="heavy")),
    "the last that answers": (web(1, "left"), web(2, state="drain")),
    "nothing": (web(1), web(2)),
}


@pytest.mark.parametrize("change", USUAL)
def test_usual_change_needs_no_complete_decision(change: str) -> None:
    balancer = settled(web(1), web(2))
    balancer.step(*USUAL[change])
    assert balancer.by_change == 1


def test_many_members_join_one_after_another_without_a_complete_decision() -> None:
    balancer = settled(web(1))
    for count in range(2, 32):
        balancer.step(*(web(number) for number in range(1, count)))
    assert balancer.by_change == 30


def test_full_service_needs_no_complete_decision_while_its_servers_stay() -> None:
    balancer = Balancer((ServiceSettings(name="nodes", max_servers=2),))
    for _ in range(3):
        balancer.step(web(1))
    balancer.by_change = 0
    balancer.step(web(1), web(2))
    assert balancer.by_change == 1
    assert balancer.step(web(1), web(2), web(3)).left_out
    assert not balancer.step(web(1, "left"), web(2), web(3)).left_out
    assert balancer.by_change == 3


def test_members_without_room_in_a_service_are_not_examined_again() -> None:
    """There may be thousands more than `max_servers`."""
    balancer = Balancer((ServiceSettings(name="nodes", max_servers=2),))
    members = [web(number) for number in range(2, 10)]
    for _ in range(3):
        balancer.step(web(1), *members)
    full = balancer.step(web(1), *members).left_out
    assert balancer.step(web(1, weight="7"), *members).lines["nodes"]["web-1"].weight == 7
    assert balancer.decision is not None
    assert balancer.decision.left_out is full
    assert len(full["nodes"]) == 7


def test_changes_beside_held_servers_need_no_complete_decision() -> None:
    """Among thousands of members, some always have failed, flap, or have invalid tags."""
    others = web(3, "failed"), web(4, weight="heavy"), record("local", "127.0.0.1")
    balancer = settled(*(web(number) for number in range(1, 5)))
    view: dict[str, object] = {"damped_until": {"web-2": 99.0}, "manual_states": {("nodes", "web-2"): AdminState.DRAIN}}
    balancer.step(web(1), web(2), *others, view=view)
    assert balancer.step(web(1, weight="7"), web(2), *others).held
    assert balancer.by_change == 2


SPECIAL = {
    "address of another": (web(1), record("web-2", "10.0.0.1")),
    "address of another by a new member": (web(1), web(2), record("web-3", "10.0.0.1")),
}


@pytest.mark.parametrize("change", SPECIAL)
def test_change_also_concerns_the_other_members_at_its_address(change: str) -> None:
    balancer = settled(web(1), web(2))
    assert [each.by for each in balancer.step(*SPECIAL[change]).excluded[Category.DISPLACED]] == ["web-1"]


VIEWS: dict[str, dict[str, object]] = {
    "template has servers": {"template_servers": {"nodes": {"web-9": 9}}},
    "balance first": {"filled_in_order": frozenset({"nodes"})},
    "services track others": {"tracked_services": {"nodes": "nodes"}},
}


@pytest.mark.parametrize("view", VIEWS)
def test_other_servers_of_the_template_need_a_complete_decision(view: str) -> None:
    """Each step, also the last one, asserts that an incremental decision equals the complete one."""
    balancer = settled(web(1), web(2))
    before = {name: getattr(balancer.view, name) for name in VIEWS[view]}
    balancer.step(web(1), web(2, weight="7"), view=VIEWS[view])
    assert balancer.by_change == 0
    balancer.step(web(1), web(2), view=before)


def test_manual_state_stays_when_the_tags_change() -> None:
    balancer = settled(web(1), web(2))
    view: dict[str, object] = {"manual_states": {("nodes", "web-2"): AdminState.DRAIN}}
    for _ in range(2):
        balancer.step(web(1), web(2), view=view)
    assert balancer.step(web(1), web(2, weight="7")).lines["nodes"]["web-2"].state is AdminState.DRAIN
    assert balancer.by_change == 3


def test_barred_member_serves_once_its_address_is_allowed() -> None:
    balancer = settled(web(1), record("local", "127.0.0.1"))
    assert balancer.step(web(1), web(2), record("local", "127.0.0.1")).excluded[Category.BARRED]
    assert not balancer.step(web(1), web(2), record("local", "10.0.0.9")).excluded[Category.BARRED]
    assert balancer.by_change == 2


def test_decision_has_no_overridden_guard_once_the_guard_has_ended() -> None:
    balancer = settled(web(1), web(2))
    bad = {"health_score": LIMITS.guard_health_score, "guard_overridden": True}
    assert balancer.step(web(1), web(2), view=bad).guard_overridden
    assert not balancer.step(web(1), web(2), view={"health_score": 0, "guard_overridden": False}).guard_overridden


def test_new_server_gets_no_id_of_a_server_of_the_template() -> None:
    wanted = settled(web(1), web(2)).step(web(1), web(2)).lines["nodes"]["web-2"].id
    balancer = settled(web(1))
    view: dict[str, object] = {"template_servers": {"nodes": {"sorry": wanted, "far": None}}}
    balancer.step(web(1), view=view)
    balancer.by_change = 0
    assert balancer.step(web(1), web(2)).lines["nodes"]["web-2"].id == wanted + 1
    assert balancer.by_change == 1


def test_two_new_names_with_the_same_id_get_different_ids() -> None:
    """`tests/unit/policy/test_ids.py` has the same names. The id of a server that has left is free."""
    one, other = record("web-58225", "10.0.0.8"), record("web-59763", "10.0.0.9")
    balancer = settled(web(1))
    balancer.step(web(1), one, other)
    assert balancer.by_change == 1
    balancer = settled(web(1), one)
    number = balancer.step(web(1), one).lines["nodes"]["web-58225"].id
    left = record("web-58225", "10.0.0.8", "left")
    assert balancer.step(web(1), left, other).lines["nodes"]["web-59763"].id == number
    assert balancer.by_change == 2


def test_lines_of_another_decision_need_a_complete_one() -> None:
    """HAProxy may have been found with other lines, or the decision of a candidate was discarded."""
    balancer = settled(web(1), web(2))
    assert balancer.decision is not None
    past = Past(balancer.table, balancer.view, balancer.decision, balancer.ports)
    other = replace(balancer.view, served=dict(balancer.decision.lines))
    assert decide_changes(past, balancer.table, Ports((NODES,)), other, PolicySettings(), 9.0) is None


def test_names_of_changed_members_are_found() -> None:
    before, _ = advance(EMPTY, [web(1), web(2), web(3)], 0.0, served=())
    after, _ = advance(before, [web(1), web(2, weight="7"), web(4)], 1.0, served=())
    assert changed_names(before, after) == {"web-2", "web-3", "web-4"}
    assert changed_names(after, after) == frozenset()


def test_departed_member_is_barred_only_while_it_has_a_line() -> None:
    """The template gets a server with the name of a member when the member leaves the service."""
    balancer = settled(web(1), web(2))
    view: dict[str, object] = {"template_servers": {"nodes": {"web-2": 9}}}
    assert balancer.step(web(1), web(2, role="other"), view=view).excluded[Category.BARRED]
    assert not balancer.step(web(1), web(2, role="other"), view=view).excluded[Category.BARRED]


def test_change_beside_a_service_that_is_down_needs_no_complete_decision() -> None:
    """Among a thousand services, some are always empty or down."""
    balancer = Balancer(SERVICES)
    down = frozenset({"web-9"})
    for _ in range(3):
        balancer.step(web(1), web(2), web(9, role="other"), silent=down)
    balancer.by_change = 0
    balancer.step(web(1), web(2, weight="7"), web(9, role="other"), silent=down)
    assert balancer.by_change == 1
    balancer.step(web(1), web(2, weight="7"), web(9, role="other", weight="7"), silent=down)
    assert balancer.by_change == 2
