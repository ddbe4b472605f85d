"""Plans for the runtime API, step after step, on an HAProxy with slow or failing checks and long requests.

In addition to `test_diff_runtime.py`, these tests vary: two services, servers that are down or were never checked,
manual drains, first checks of any length, traffic that arrives while a server has weight, and requests that end a
moment after they were cut.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address

from hypothesis import event, given, settings
from hypothesis import strategies as st

from rosterd.model import (
    Action,
    AddProbe,
    AddServer,
    AdminState,
    Backend,
    CutSessions,
    Desired,
    Nothing,
    Plan,
    Reload,
    RemoveProbe,
    RemoveServer,
    Running,
    RunningServer,
    Runtime,
    Server,
    SetEndpoint,
    SetState,
    SetWeight,
)
from rosterd.model.running import Probe, ProbeResult
from rosterd.reconcile.plan.diff import PlanningContext, compare, is_settled
from rosterd.reconcile.plan.transitions import Transitions
from rosterd.reconcile.state.drain_deadline import DrainDeadline
from tests.support.desired import parsed_desired

READY, DRAIN, MAINT = AdminState.READY, AdminState.DRAIN, AdminState.MAINT
DRAIN_S = 10.0
CHECK_S = 3.0
SLOWEST_CHECK = 15
MOST_REQUESTS = 20
ENOUGH_STEPS = SLOWEST_CHECK + MOST_REQUESTS + 20
SERVICES = ("nodes", "cache")

Key = tuple[str, str]


def desired(wanted: Mapping[str, Sequence[Server]], balance: str = "roundrobin") -> Desired:
    """Return a desired state with its text."""
    backends = tuple(Backend(service, tuple(wanted.get(service, ()))) for service in SERVICES)
    text = "".join(
        f"backend {backend.service}\n    balance {balance}\n"
        + "".join(f"    server {each.name} {each.address}:{each.port} id {each.id} check\n" for each in backend.servers)
        for backend in backends
    )
    return parsed_desired("digest", backends, text)


@dataclass
class Proxy:
    """An HAProxy.

    `load` is the number of requests that a server has while it serves, `first_check_after` the seconds from its
    addition to the result of its first check, `passes` that result. The first check of a server in `put_off` begins
    late. With `hides_checks`, HAProxy never shows that a check is running.
    """

    servers: dict[Key, RunningServer]
    load: Mapping[str, int]
    first_check_after: Mapping[str, int]
    passes: Mapping[str, bool]
    put_off: set[str] = field(default_factory=set)
    hides_checks: bool = False
    now: float = 0.0
    requests: dict[Key, int] = field(default_factory=dict)
    cut: set[Key] = field(default_factory=set)
    added_at: dict[Key, float] = field(default_factory=dict)
    probes: dict[Key, Probe] = field(default_factory=dict)

    def __post_init__(self) -> None:
        """Begin with running requests on every server, also on those in maintenance."""
        self.requests = {key: self.load.get(key[1], 0) for key in self.servers}

    def shows(self, *, with_sessions: bool) -> Running:
        """Return what HAProxy reports."""
        backends: dict[str, dict[str, RunningServer]] = {}
        for (service, name), server in self.servers.items():
            under_way = not server.checked and name not in self.put_off and not self.hides_checks
            backends.setdefault(service, {})[name] = replace(server, checking=under_way)
        sessions = dict(self.requests) if with_sessions else {}
        return Running("2.6.12", 1, "digest", backends, sessions, probes=dict(self.probes))

    def serving(self, service: str) -> set[str]:
        """Return the names of the servers that get requests."""
        return {
            name
            for (where, name), server in self.servers.items()
            if where == service and server.weight > 0 and server.up and server.state is READY
        }

    @property
    def looks_manual(self) -> set[Key]:
        """Servers whose maintenance seems to be set by an operator: in that of rosterd, the weight is 0."""
        return {key for key, server in self.servers.items() if server.state is MAINT and server.weight > 0}

    def carry_out(self, action: Action) -> None:
        """Do and refuse what HAProxy does and refuses. An action that HAProxy answers with an error fails the test."""
        key = (action.service, action.name)
        if isinstance(action, AddProbe | RemoveProbe):
            self.change_probe(key, action)
            return
        assert isinstance(action, AddServer) is (key not in self.servers), f"no such server, or one too many: {action}"
        match action:
            case AddServer(_, server, _):
                self.servers[key] = RunningServer(
                    server.name,
                    server.id,
                    server.address,
                    server.port,
                    server.weight,
                    READY,
                    up=False,
                    checked=False,
                    stopping=True,
                )
                self.requests[key] = 0
                self.added_at[key] = self.now
            case SetWeight(_, _, weight):
                self.servers[key] = replace(self.servers[key], weight=weight)
            case SetEndpoint(_, _, address, port):
                self.servers[key] = replace(self.servers[key], address=address, port=port)
            case SetState(_, _, state):
                self.servers[key] = replace(self.servers[key], state=state)
            case CutSessions():
                self.cut.add(key)
            case RemoveServer():
                assert self.servers[key].state is MAINT, "only servers in maintenance can be removed"
                if self.requests[key] == 0:
                    del self.servers[key], self.requests[key]
                    self.put_off.discard(action.name)

    def change_probe(self, key: Key, action: AddProbe | RemoveProbe) -> None:
        if isinstance(action, AddProbe):
            assert key not in self.probes
            self.probes[key] = Probe(0, action.server.address, action.server.port, ProbeResult.PENDING)
            return
        probe = self.probes.pop(key)
        if action.marks_up:
            assert probe.result is ProbeResult.PASSED, "traffic before the first check"
            self.servers[key] = replace(self.servers[key], up=True, stopping=False)

    def advance_one_second(self) -> None:
        """Let checks return results, and requests begin and end."""
        self.now += 1.0
        for key, probe in self.probes.items():
            self.probes[key] = replace(probe, result=ProbeResult.PASSED if self.passes[key[1]] else ProbeResult.PENDING)
        for key, server in list(self.servers.items()):
            name = key[1]
            after = SLOWEST_CHECK if name in self.put_off else self.first_check_after[name]
            if server.state is not MAINT and self.now >= self.added_at.get(key, 0.0) + after:
                self.servers[key] = replace(server, checked=True, up=self.passes[name], stopping=False)
        for key, number in self.requests.items():
            serves = key[1] in self.serving(key[0])
            self.requests[key] = 0 if key in self.cut else self.load[key[1]] if serves else max(0, number - 1)
        self.cut.clear()


@dataclass
class Daemon:
    """Plans and acts as the daemon does, and asserts what must hold at each step."""

    proxy: Proxy
    goal: Desired
    transitions: Transitions = field(default_factory=Transitions)

    def step(self) -> Plan:
        """Read the running state, make a plan and carry it out."""
        running, now = self.proxy.shows(with_sessions=bool(self.transitions.departed)), self.proxy.now
        self.transitions.update_from(self.goal, running, now)
        deadline = DrainDeadline(DRAIN_S)
        means = PlanningContext(now, deadline, self.transitions.departed, self.transitions.unchecked, check_s=CHECK_S)
        plan = compare(self.goal, running, means)
        actions = plan.actions if isinstance(plan, Runtime | Reload) else ()
        self.watch(actions, running)
        self.transitions.record_actions(actions, now)
        before = {service: self.proxy.serving(service) for service in SERVICES}
        manual = self.proxy.looks_manual | {
            (backend.service, server.name)
            for backend in self.goal.backends
            for server in backend.servers
            if server.weight
        }
        for action in actions:
            self.proxy.carry_out(action)
            assert self.proxy.looks_manual <= manual, "the next daemon would keep this state if this one ended here"
        for backend in self.goal.backends:
            if before[backend.service] and list(waiting(backend, running)):
                assert self.proxy.serving(backend.service), (
                    "no server is left in service while another one waits for its first check"
                )
        return plan

    def watch(self, actions: Sequence[Action], running: Running) -> None:
        """Assert for each action that it is allowed by what was known when it was planned."""
        asked = bool(running.sessions)
        wants_traffic = {
            (backend.service, server.name)
            for backend in self.goal.backends
            for server in backend.servers
            if server.state is READY
        }
        for action in actions:
            key = (action.service, action.name)
            found = running.backends.get(action.service, {}).get(action.name)
            match action:
                case SetWeight(_, _, weight) if weight > 0:
                    assert found is not None, "weight for a server that HAProxy has not shown"
                    has_passed_probe = key in running.probes and running.probes[key].result is ProbeResult.PASSED
                    may_have_weight = found.checked or has_passed_probe or found.is_untried or found.weight > 0
                    assert may_have_weight or key not in wants_traffic, "traffic before the first check"
                case CutSessions(_, _, sessions):
                    assert running.sessions[key] == sessions > 0
                    assert self.proxy.now >= self.transitions.departed[key] + DRAIN_S, "cut before its time"
                case RemoveServer():
                    assert key not in wants_traffic, "removed although it is wanted"
                    assert asked, "removed without a look at its running requests"
                    assert running.sessions[key] == 0 or self.proxy.now >= self.transitions.departed[key] + DRAIN_S
                case _:
                    pass


def waiting(backend: Backend, running: Running) -> Iterator[str]:
    """Return the names of the wanted servers that have not passed their first check yet."""
    found = running.backends.get(backend.service, {})
    for server in backend.servers:
        shown = found.get(server.name)
        is_new = shown is None or (not shown.checked and (shown.weight == 0 or shown.is_untried))
        if server.state is READY and server.weight > 0 and is_new:
            yield server.name


# --- the law ----------------------------------------------------------------------------------------------------

NAMES = ("a", "b", "c", "d")
numbers = st.sampled_from(range(len(NAMES)))


def server(number: int, weight: int, state: AdminState, port: int) -> Server:
    """Return the server of a member; its number gives its name, id and address."""
    return Server(NAMES[number], number + 1, IPv4Address(f"10.0.0.{number + 1}"), port, weight, state)


# A tag that takes a server out also sets its weight to 0. A server that is out with a weight was taken out manually.
any_servers = st.one_of(
    st.builds(
        server,
        numbers,
        st.sampled_from([1, 2, 3, 0]),
        st.sampled_from([READY, READY, READY, DRAIN, MAINT]),
        st.integers(80, 81),
    ),
    st.builds(server, numbers, st.just(0), st.just(MAINT), st.just(80)),
)
ready_servers = st.builds(server, numbers, st.integers(1, 3), st.just(READY), st.just(80))


def by_service(servers: st.SearchStrategy[Server], least: int = 0) -> st.SearchStrategy[dict[str, list[Server]]]:
    """Return a strategy for the servers of each service, ordered by name."""
    some = st.lists(servers, min_size=least, max_size=len(NAMES), unique_by=lambda each: each.name)
    return st.fixed_dictionaries(
        dict.fromkeys(SERVICES, some.map(lambda found: sorted(found, key=lambda each: each.name)))
    )


def for_each_name(values: st.SearchStrategy[int]) -> st.SearchStrategy[dict[str, int]]:
    """Return a strategy for one value for each name."""
    return st.fixed_dictionaries(dict.fromkeys(NAMES, values))


@st.composite
def proxies(draw: st.DrawFn, servers: st.SearchStrategy[Server], least: int = 0) -> Proxy:
    """Return an HAProxy with some of these servers, in any health."""
    found = {
        (service, each.name): RunningServer(
            each.name,
            each.id,
            each.address if draw(st.integers(0, 9)) else None,
            each.port,
            each.weight,
            each.state,
            up=(is_up := bool(draw(st.integers(0, 4)))),
            checked=bool(draw(st.integers(0, 4))),
            stopping=not is_up and draw(st.booleans()),
        )
        for service, some in draw(by_service(servers, least)).items()
        for each in some
    }
    load = draw(for_each_name(st.integers(0, MOST_REQUESTS)))
    first_check_after = draw(for_each_name(st.integers(1, SLOWEST_CHECK)))
    passes = draw(st.fixed_dictionaries(dict.fromkeys(NAMES, st.integers(0, 4).map(bool))))
    put_off = draw(st.sets(st.sampled_from(NAMES), max_size=2))
    return Proxy(found, load, first_check_after, passes, put_off, hides_checks=draw(st.booleans()))


def as_it_should_be(wanted: Mapping[str, Sequence[Server]]) -> dict[Key, tuple[object, ...]]:
    """Return what HAProxy shows of each server in the end. A drain by tag is weight 0 without a state."""
    return {
        (service, each.name): (
            (each.address, each.port),
            each.weight,
            READY if each.state is DRAIN and each.weight == 0 else each.state,
        )
        for service, some in wanted.items()
        for each in some
    }


def as_it_is(proxy: Proxy) -> dict[Key, tuple[object, ...]]:
    """Return what HAProxy shows of each server, without its health."""
    return {key: ((each.address, each.port), each.weight, each.state) for key, each in proxy.servers.items()}


def arrive(proxy: Proxy, wanted: Mapping[str, Sequence[Server]]) -> None:
    """Take steps until the plan is empty, and assert that HAProxy runs what is wanted."""
    daemon = Daemon(proxy, desired(wanted))
    plan: Plan = Nothing()
    for steps in range(ENOUGH_STEPS):
        plan = daemon.step()
        assert not isinstance(plan, Reload)
        if isinstance(plan, Nothing):
            event(f"steps: {steps // 5 * 5} and more")
            break
        proxy.advance_one_second()
    assert plan == Nothing()
    assert as_it_is(proxy) == as_it_should_be(wanted)
    assert not proxy.probes
    running = proxy.shows(with_sessions=False)
    assert compare(daemon.goal, running, PlanningContext()) == compare(daemon.goal, running, None) == Nothing()


@settings(max_examples=2 * settings().max_examples)
@given(proxies(any_servers), by_service(any_servers))
def test_steps_reach_the_desired_state_without_a_reload(proxy: Proxy, wanted: dict[str, list[Server]]) -> None:
    """The number of steps is bounded. `Daemon` and `Proxy` assert what must not happen on the way."""
    arrive(proxy, wanted)


@settings(max_examples=2 * settings().max_examples)
@given(proxies(ready_servers, least=1), by_service(ready_servers, least=1))
def test_steps_replace_most_serving_servers_without_a_reload(proxy: Proxy, wanted: dict[str, list[Server]]) -> None:
    """Here most servers take traffic at the beginning, and most of them change."""
    arrive(proxy, wanted)


@given(proxies(any_servers), by_service(any_servers))
def test_plan_is_settled_exactly_when_all_wanted_servers_are_as_desired(
    proxy: Proxy, wanted: dict[str, list[Server]]
) -> None:
    """Other servers may still be on their way out then."""
    plan = compare(desired(wanted), proxy.shows(with_sessions=True), PlanningContext(0.0, DrainDeadline(DRAIN_S)))
    assert isinstance(plan, Nothing | Runtime)
    is_there = as_it_should_be(wanted).items() <= as_it_is(proxy).items()
    acts = isinstance(plan, Runtime) and bool(plan.actions)
    assert is_settled(plan) is (is_there and not acts)


# --- single steps -----------------------------------------------------------------------------------------------


def test_drain_time_begins_when_the_server_gets_no_more_requests() -> None:
    """A server that stays in service until its replacement answers still has the whole drain time afterwards."""
    old = RunningServer("a", 1, IPv4Address("10.0.0.1"), 80, 1, READY, up=True, checked=True)
    long = int(DRAIN_S) + 5
    proxy = Proxy({("nodes", "a"): old}, {"a": 2 * long, "b": 2}, {"a": 1, "b": long}, {"a": True, "b": True})
    daemon = Daemon(proxy, desired({"nodes": [server(1, 1, READY, 80)]}))
    drained_at = None
    cuts = 0
    for _ in range(3 * long):
        plan = daemon.step()
        for action in plan.actions if isinstance(plan, Runtime) else ():
            if action == SetWeight("nodes", "a", 0) and drained_at is None:
                drained_at = proxy.now
            if isinstance(action, CutSessions):
                assert drained_at is not None
                assert proxy.now >= drained_at + DRAIN_S
                cuts += 1
        proxy.advance_one_second()
    assert cuts == 1


def test_server_of_an_empty_backend_is_added_while_another_service_waits_for_a_reload() -> None:
    """The structure is as desired, so HAProxy has the backend although it does not list it."""
    goal = desired({"nodes": [server(0, 1, READY, 80)], "cache": [server(1, 1, READY, 80)]})
    running = Running("2.6.12", 1, "digest", {}, {})
    refused = compare(goal, running, PlanningContext())
    assert isinstance(refused, Runtime)
    plan = compare(goal, running, PlanningContext(refused={refused.actions[0]: "no."}))
    assert isinstance(plan, Reload)
    assert [action.service for action in plan.actions] == ["cache"]
