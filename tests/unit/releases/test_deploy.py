"""The state machine of a deploy, in a simulated world in which anything may fail at any step."""

import random
from dataclasses import dataclass, field, replace
from itertools import count

import pytest

from rosterd.model.counters import Sample
from rosterd.releases import deploy_query
from rosterd.releases.deploy import (
    DONE,
    FAILED,
    LOOK,
    REFUSED,
    DeployStep,
    Facts,
    Options,
    advance,
    begin,
)
from rosterd.releases.deploy.limits import PAGE_LOAD_S, SETTLE_S
from rosterd.releases.deploy.transitions import next_steps
from rosterd.releases.deploy_state import OF_PROJECT
from rosterd.releases.findings import Notes, Outcome, Worse
from rosterd.releases.rehearsal import Tried
from rosterd.releases.script import commands_of, engines_in, messages_of
from rosterd.releases.standing import LEASE_S, Conflict, Standing, gravest, is_superseded
from rosterd.releases.switch import MAX_CLOSED, MAX_REPLICAS, Phase, Side, Switch, idle_side
from rosterd.releases.verdict import Verdict
from rosterd.serf.queries.balancer_query import MAX_PAYLOAD, InvalidPayload
from rosterd_node.shared.deploy_protocol import Container, Engines
from tests.support.seeds import seeds

MAX_STEPS = 2000


@dataclass
class Balancer:
    """Keeps one deploy. While it is silent, its HAProxy goes on as it was last told."""

    switch: Switch | None = None
    heard_at: float = 0.0
    is_silent: bool = False

    def hear(self, switch, now):
        known = self.switch if self.switch and self.switch.phase is not Phase.OVER else None
        if known and (known.id != switch.id or switch.holder not in ("", known.holder)):
            conflict = Conflict(known, now - self.heard_at)
            is_taken_over = known.id == switch.id and conflict.is_abandoned
            if not is_taken_over and (known.id == switch.id or not is_superseded(conflict, switch)):
                return None if switch.phase is Phase.OVER and known.id != switch.id else conflict
        is_same = self.switch is not None and self.switch.id == switch.id
        self.switch = replace(switch, phase=max(switch.phase, self.switch.phase)) if is_same else switch
        self.heard_at = now
        return None

    def side_of(self, container):
        return self.switch.side_of(container.id, self.switch.old)

    def serving(self, containers):
        """Return the containers that get requests; a silent balancer cannot bring back what it has set aside."""
        if self.switch is None:
            return containers
        active = [each for each in containers if self.side_of(each) is not idle_side(self.switch.phase)]
        return active if active or self.is_silent else containers


@dataclass
class World:
    hosts: int = 1
    now: float = 0.0
    containers: dict[str, Container] = field(default_factory=dict)
    versions: dict[str, str] = field(default_factory=dict)
    balancers: dict[str, Balancer] = field(default_factory=lambda: {"lb1": Balancer(), "lb2": Balancer()})
    lost: set[int] = field(default_factory=set)
    kept: dict[int, str] = field(default_factory=dict)
    migrations: int = 0
    _ids: count = field(default_factory=count)

    def __post_init__(self):
        for host in (*range(self.hosts),) * 2:
            self.start(host, "1")

    def start(self, host, version):
        container = Container(host, f"c{next(self._ids)}", "app")
        self.containers[container.ref], self.versions[container.id] = container, version

    @property
    def running(self):
        return [each for each in self.containers.values() if each.is_running]

    @property
    def running_versions(self):
        return sorted(self.versions[each.id] for each in self.running)

    def remove(self, refs):
        """No balancer may lose the last container that it sends requests to."""
        served = [name for name, each in self.balancers.items() if each.serving(self.running)]
        for ref in refs:
            self.containers.pop(ref, None)
        assert all(self.balancers[name].serving(self.running) for name in served)

    def standing(self, balancer):
        new = [each for each in self.running if balancer.side_of(each) is Side.NEW]
        is_bad = balancer.switch.phase >= Phase.SWITCHED and any(self.versions[each.id] == "bad" for each in new)
        verdict = Verdict(Sample(9, 9) if is_bad else Sample(500, 0), Sample(500, 0))
        return Standing(balancer.switch.phase, True, len(self.running) - len(new), len(new), verdict=verdict)


class Run:
    """The script's loop, with the calls of `rosterd deploy-step` to the balancers."""

    _numbers = count()

    def __init__(self, world, version, **options):
        number = next(self._numbers)
        switch = Switch(f"id{number}", "shop/app", f"holder{number}", f"run{number}")
        self.world, self.version, self.exit_code, self.is_interrupted = world, version, None, False
        self.deploy = begin(Options(switch, hosts=("",) * world.hosts, **options), world.now)
        self.messages, self.has_failed, self.is_approved = [], False, False

    def facts(self):
        world, standings, conflict = self.world, {}, None
        for name, balancer in world.balancers.items():
            if not balancer.is_silent and not (
                conflict and not conflict.is_abandoned and self.deploy.step is DeployStep.LOCK
            ):
                refusal = balancer.hear(self.deploy.switch, world.now)
                conflict = gravest(filter(None, (conflict, refusal)))
                standings |= {} if refusal else {name: world.standing(balancer)}
        seen = tuple(each for each in world.containers.values() if each.host not in world.lost)
        return Facts(
            now=world.now,
            engines=Engines(seen, frozenset(world.lost), self.has_failed, self.is_interrupted, self.is_approved),
            identities={each.ref: each.id for each in seen if each.is_running},
            alive=frozenset(each.id for each in world.running),
            standings=standings,
            conflict=conflict,
            silent={name: "silent" for name, each in world.balancers.items() if each.is_silent},
            tried=dict.fromkeys(self.deploy.paths, Tried(200, 200)),
        )

    def step(self):
        world, facts = self.world, self.facts()
        decision = advance(self.deploy, facts)
        assert decision.deploy.step in next_steps(self.deploy)
        self.deploy, self.exit_code, self.has_failed = decision.deploy, decision.exit_code, False
        self.messages += messages_of(decision)
        world.now += 1
        for verb, *words in map(str.split, commands_of(decision, facts.engines)):
            reachable = [word for word in words if int(word.partition(":")[0]) not in world.lost]
            self.has_failed |= reachable != words
            if verb == "remove":
                world.remove(reachable)
            elif verb == "keep":
                world.kept |= {int(ref[0]): world.versions[ref[2:]] for ref in reachable}
            elif verb == "start":
                for host, _, number in (map(int, word.split(":")) for word in reachable):
                    for _ in range(number):
                        world.start(host, self.version)
            world.migrations += verb == "migrate"

    def until(self, step):
        while self.deploy.step is not step:
            assert self.exit_code is None
            self.step()
        return self

    def finish(self):
        for _ in range(MAX_STEPS):
            if self.exit_code is not None:
                return self.exit_code
            self.step()
        raise AssertionError(self.deploy)


def test_all_hosts_keep_or_drop_a_version_together():
    world = World(hosts=3)
    assert (Run(world, "bad").finish(), world.running_versions, world.kept) == (FAILED, ["1"] * 6, {})
    assert (Run(world, "2").finish(), world.running_versions) == (DONE, ["2"] * 6)
    assert (world.kept, world.migrations) == ({0: "1", 1: "1", 2: "1"}, 2)


def test_old_version_keeps_its_files_for_a_page_load_after_the_shortest_watch():
    run = Run(World(), "2", watch_s=1).until(DeployStep.WATCH)
    switched_at = run.deploy.since
    assert run.until(DeployStep.RETIRE).deploy.since >= switched_at + PAGE_LOAD_S


@pytest.mark.parametrize("has_died", [False, True])
@pytest.mark.parametrize(("is_approved", "version"), [(True, "2"), (False, "1")])
def test_site_of_a_project_keeps_both_versions_until_the_project_is_decided(is_approved, version, has_died):
    world = World()
    run = Run(world, "2", terms=OF_PROJECT).until(DeployStep.PASSED)
    for _ in range(300):
        run.step()
    assert world.running_versions == ["1", "1", "2", "2"]
    if has_died:
        run = Run(world, "3", terms=OF_PROJECT, only_recovers=True)
    run.is_approved, run.is_interrupted = is_approved, not is_approved and not has_died
    run.finish()
    assert world.running_versions == [version] * 2


def test_interrupt_while_requests_are_held_starts_nothing():
    world = World()
    run = Run(world, "2", terms=OF_PROJECT, stops_first=True).until(DeployStep.PAUSE)
    run.is_interrupted = True
    assert (run.finish(), sorted(world.versions.values())) == (FAILED, ["1", "1"])


def test_rollback_runs_no_migration_and_needs_no_running_container():
    world = World()
    world.containers = {ref: replace(each, is_running=False) for ref, each in world.containers.items()}
    assert Run(world, "2").finish() == REFUSED
    assert (Run(world, "0", is_rollback=True).finish(), world.running_versions, world.migrations) == (DONE, ["0"], 0)


@pytest.mark.parametrize("step", [DeployStep.START, DeployStep.AWAIT, DeployStep.SWITCH])
def test_second_run_is_refused_and_names_the_first(step):
    world = World()
    first, second = Run(world, "2").until(step), Run(world, "3")
    while second.exit_code is None:
        first.step()
        second.step()
    assert (second.exit_code, first.finish(), world.running_versions) == (REFUSED, DONE, ["2", "2"])
    assert first.deploy.switch.owner in second.messages[0]


@pytest.mark.parametrize(
    ("step", "version", "previous"),
    [
        (DeployStep.TRY, "2", "1"),
        (DeployStep.WATCH, "2", "2"),
        (DeployStep.WATCH, "bad", "1"),
        (DeployStep.RETIRE, "2", "2"),
    ],
)
def test_next_run_finishes_or_undoes_one_that_was_killed(step, version, previous):
    world = World()
    killed = Run(world, version).until(DeployStep.SWITCH if version == "bad" else step)
    killed.facts()
    assert (Run(world, "3").finish(), world.running_versions, world.kept) == (DONE, ["3", "3"], {0: previous})


def test_run_that_has_lost_its_lock_touches_nothing():
    world = World()
    suspended = Run(world, "2").until(DeployStep.WATCH)
    world.now += LEASE_S
    other = Run(world, "3").until(DeployStep.ARM)
    before = dict(world.containers)
    assert (suspended.finish(), world.containers) == (FAILED, before)
    assert other.finish() == DONE


def test_new_version_stays_if_the_old_one_is_gone():
    world = World()
    run = Run(world, "bad").until(DeployStep.SWITCH)
    world.containers = {ref: each for ref, each in world.containers.items() if ref in run.deploy.new}
    assert (run.finish(), world.running_versions) == (FAILED, ["bad", "bad"])


@pytest.mark.parametrize("step", [DeployStep.UNDO, DeployStep.DROP, DeployStep.RESUME])
@pytest.mark.parametrize(
    ("fate", "is_awaited"),
    [(None, False), ({"is_running": False}, False), ({"is_restarting": True}, False), ({}, True)],
)
def test_way_back_awaits_only_old_containers_that_run(step, fate, is_awaited):
    run = Run(World(), "2").until(DeployStep.WATCH)
    deploy, facts = run.deploy.at(step, run.world.now - SETTLE_S / 2), run.facts()
    old = [] if fate is None else [replace(container, **fate) for container in facts.engines.among(deploy.old)]
    facts = replace(facts, engines=Engines(tuple(old)), standings={"lb1": Standing(Phase.UNDONE, is_settled=False)})
    assert (advance(deploy, facts).deploy.step is step) == is_awaited


@pytest.mark.parametrize(
    "step", [DeployStep.START, DeployStep.AWAIT, DeployStep.ARM, DeployStep.WATCH, DeployStep.RETIRE, DeployStep.END]
)
def test_only_a_version_on_trial_is_switched_back(step):
    way_back = Run(World(), "2").until(step).deploy.way_back
    assert (way_back and way_back.phase) == (Phase.UNDONE if step in (DeployStep.ARM, DeployStep.WATCH) else None)


def test_host_that_fails_leaves_the_others_on_the_old_version():
    world = World(hosts=2)
    run = Run(world, "2").until(DeployStep.WATCH)
    world.lost.add(1)
    assert run.finish() == FAILED
    world.lost.clear()
    assert {world.versions[each.id] for lb in world.balancers.values() for each in lb.serving(world.running)} == {"1"}
    assert (Run(world, "3").finish(), world.running_versions) == (DONE, ["3"] * 4)


@pytest.mark.parametrize("lost", ["nothing", "engine", "member"])
def test_version_is_not_blamed_for_a_host_that_is_cut_off(lost):
    """Requests fail seconds before Docker or Serf notices."""
    world = World(hosts=2)
    run = Run(world, "bad").until(DeployStep.UNDO).until(DeployStep.DROP)
    world.lost |= {1} if lost == "engine" else set()
    facts = run.facts()
    if lost == "member":
        facts = replace(facts, identities={ref: each for ref, each in facts.identities.items() if ref[0] != "1"})
    assert advance(run.deploy, replace(facts, are_engines_fresh=False)).commands == (LOOK,)
    told = " ".join([*run.messages, *advance(run.deploy, facts).messages])
    assert ("worse than" in told, "not judged" in told) == (lost == "nothing", lost != "nothing")


@pytest.mark.parametrize("new_up", [0, 1])
def test_balancer_is_blamed_only_if_it_has_a_healthy_server_to_switch_to(new_up):
    run = Run(World(), "2").until(DeployStep.SWITCH)
    late = {"lb1": Standing(Phase.SWITCHED, is_settled=False, old_up=2, new_up=new_up)}
    decision = advance(run.deploy, replace(run.facts(), standings=late, now=run.world.now + 60))
    assert decision.deploy.step is DeployStep.UNDO
    assert ("lb1" in " ".join((*decision.messages, decision.deploy.verdict))) == bool(new_up)


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(150))
def test_no_sequence_of_failures_removes_the_last_serving_container(seed):
    """`World.remove` checks that. Once all is well again, one run leaves one version."""
    rng = random.Random(seed)  # noqa: S311  seeded
    world, runs = World(hosts=rng.choice([1, 2])), list[Run]()
    for _ in range(400):
        runs = [each for each in runs if each.exit_code is None]
        event = rng.random()
        if event < 0.03 or not runs:
            runs.append(Run(world, rng.choice(["good", "bad"]), wait_s=10, watch_s=5))
        elif event < 0.04:
            runs.remove(rng.choice(runs))
        elif event < 0.05:
            rng.choice(runs).is_interrupted = True
        elif event < 0.07:
            world.balancers[rng.choice(["lb1", "lb2"])].is_silent = rng.random() < 0.4
        elif event < 0.08:
            world.lost = {rng.randrange(world.hosts)} if rng.random() < 0.4 else set()
        elif event < 0.09 and world.running:
            crashed = rng.choice(world.running)
            world.containers[crashed.ref] = replace(crashed, is_running=rng.random() < 0.5, restarts=1)
        else:
            rng.choice(runs).step()

    world.lost, world.now = set(), world.now + LEASE_S
    for balancer in world.balancers.values():
        balancer.is_silent = False
    last = Run(world, "last")
    if last.finish() == DONE:
        assert set(world.running_versions) == {"last"}
    else:
        assert "has no running container" in last.messages[-1], last.messages


def test_largest_switch_in_place_fits_into_a_query():
    members = frozenset(f"m{number:03}" for number in range(MAX_REPLICAS))
    name, owner = "n" * deploy_query.MAX_NAME, "o" * deploy_query.MAX_OWNER
    switch = Switch("12345678", name, "12345678", owner, Phase.SWITCHED, members, members, is_in_place=True)
    switch = replace(switch, watch_s=86_400, closes=frozenset(sorted(members)[:MAX_CLOSED]), awaits_requests=True)
    assert len(deploy_query.payload_of(switch)) <= MAX_PAYLOAD
    assert deploy_query.switch_in(deploy_query.payload_of(switch)) == switch


def test_largest_switch_fits_into_a_query():
    members = [frozenset(f"{side}{number:03}" for number in range(MAX_REPLICAS)) for side in "on"]
    name, owner = "n" * deploy_query.MAX_NAME, "o" * deploy_query.MAX_OWNER
    switch = Switch("12345678", name, "12345678", owner, Phase.READY, *members)
    switch = replace(switch, watch_s=86_400, closes=frozenset(sorted(members[0])[:MAX_CLOSED]))
    assert len(deploy_query.payload_of(switch)) <= MAX_PAYLOAD
    assert deploy_query.switch_in(deploy_query.payload_of(switch)) == switch
    for answer in (
        Conflict(switch, 1.5),
        Standing(Phase.KEPT, no_fallback="x" * 200, verdict=Verdict(Sample(9, 3), notes=Notes(Worse("y" * 200)))),
    ):
        assert len(deploy_query.answer_of(answer)) <= MAX_PAYLOAD
        assert deploy_query.answer_in(deploy_query.answer_of(answer)) == answer


@pytest.mark.parametrize(
    "payload", [b"", b"{}", b"[1]", b'["a","b\\n","c","d",0,"","",1,1]', b'["a","b","c","d",9,"","",1,1]']
)
def test_forged_switch_is_refused(payload):
    with pytest.raises(InvalidPayload):
        deploy_query.switch_in(payload)
    assert isinstance(deploy_query.answer_in(payload), str)


def test_report_of_the_script_is_read():
    words = ["0,0123456789abcdef,/shop-app-1,h,true,0,healthy,10.0.0.2+10.1.0.2+,%2Fcart%2C+%2Fa,false", "1,lost"]
    engines = engines_in(words)
    assert engines.containers == (
        Container(
            0, "0123456789ab", "shop-app-1", "h", True, 0, "healthy", ("10.0.0.2", "10.1.0.2"), "/cart, /a", "false"
        ),
    )
    assert engines.lost_hosts == {1}


def test_stopped_container_is_read_from_client_29():
    [container] = engines_in(["0,0123456789ab,/app,h,false,0,,invalid", "IP+invalid", "IP+,,"]).containers
    assert (container.is_running, container.addresses) == (False, ())


def test_longest_verdict_keeps_its_reason_within_a_response():
    many = Sample(10**9, 10**9)
    long = "y" * 300
    notes = Notes(Worse(long, long), long, long, long, long, long, dict.fromkeys(Outcome, long))
    verdict = Verdict(many, many, got=dict.fromkeys(Outcome, 10**9), notes=notes)
    answer = deploy_query.answer_of(Standing(Phase.UNDONE, no_fallback="x" * 300, verdict=verdict))
    assert len(answer) <= MAX_PAYLOAD
    assert deploy_query.answer_in(answer).verdict.why_worse.startswith("y")


def test_findings_have_their_released_format():
    payload = (
        b'{"phase":3,"settled":true,"up":[1,1],"slow_start_s":0,"no_fallback":"","evidence":[1,0,9,0,0,0,0,0,0,2,500,0],'
        b'"got":[1,2,3,4,5],"notes":{"worse":"a","remedy":"b","doubt":"c","unsettled":"d","stalled":"e",'
        b'"closed":"f","slower":"g","rescued":"h"},"pause":[null,0]}'
    )
    standing = deploy_query.answer_in(payload)
    assert standing.verdict.notes == Notes(Worse("a", "b"), "c", "d", "e", "f", "g", {Outcome.RESCUED: "h"})
    assert standing.verdict.got == {"served": 1, "rescued": 2, "refused": 3, "failed": 4, "unanswered": 5}
    assert deploy_query.answer_of(standing) == payload
    of_last_release = payload.replace(b'"got"', b'"example":"","in_place":true,"got"')
    assert deploy_query.answer_in(of_last_release) == standing


def test_stored_switch_of_0_4_0_is_read():
    assert deploy_query.switch_in(b'["a","b","c","d",3,"","",1,1]').phase is Phase(3)


def test_remedy_stays_with_its_reason():
    findings = Worse("it fails"), Worse("it refuses", "--closes /")
    assert Verdict.sum_of(Verdict(notes=Notes(worse)) for worse in findings).notes.worse == findings[0]


@pytest.mark.parametrize("watched_s", [50, 500])
def test_missed_answer_does_not_end_the_watch(watched_s):
    run = Run(World(), "2").until(DeployStep.WATCH)
    run.world.now += watched_s
    run.world.balancers["lb1"].is_silent = True
    for _ in range(5):
        run.step()
    assert run.deploy.step is DeployStep.WATCH
    assert "lb1" in run.messages[-1]


@pytest.mark.parametrize(
    ("earlier", "last", "blamed"),
    [
        ([], ["app gives 500"], "app gives 500"),
        ([["app gives 500"]], None, "app gives 500"),
        ([["app gives 500"], []], None, "lb1"),
        ([["app gives 500"]], [], "lb1"),
    ],
)
def test_slow_balancer_is_blamed_only_if_nothing_speaks_against_the_app(earlier, last, blamed):
    """`earlier` and `last` are the findings of the balancers that respond in time."""
    run = Run(World(), "2").until(DeployStep.AWAIT)
    while not run.deploy.switch.new:
        run.step()

    def poll(deploy, findings, now):
        problems = ["app: lb1 is silent", *(findings or ())]
        return advance(
            deploy, replace(run.facts(), silent={"lb1": "silent"}, problems=problems, findings=findings, now=now)
        )

    deploy = run.deploy
    for findings in earlier:
        deploy = poll(deploy, findings, run.world.now).deploy
    decision = poll(deploy, last, run.world.now + 60)
    assert decision.deploy.aftermath.new_failure.startswith(blamed)
    assert "--skip-balancer lb1" in " ".join(decision.messages)
