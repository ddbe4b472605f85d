"""The state machine of a site's deploy: `advance` makes one decision from what the engines and balancers report. Pure.

    LOCK -> START -> [TRY_OLD -> PAUSE ->] AWAIT -> TRY -> ARM -> [WARM ->] SWITCH -> WATCH -> [PASSED ->] RETIRE -> END
                                  any failure up to here -> UNDO -> DROP -> [RESUME -> RETRY_OLD ->] END

A site that awaits approval stays at PASSED until its whole project has passed. If a site may run only once, the
balancers hold its requests from PAUSE on, and RESUME awaits the old version's return. That version is rehearsed
before its stop, as the measure for the new one, and for itself on the data that the new one leaves. Before the
pause, the writes that are running get the site's grace period to end.

A deploy in place judges a site whose workers are replaced. It takes the steps of a site that is stopped first, with
the same rehearsal and verdict, but holds no request. Its commands START and RESTORE are about those workers.

If LOCK finds a deploy whose client has died, it enters that one at WATCH or UNDO, and begins its own after END.

The state is a value that the client keeps, so the process that calls `advance` may die at any time. Each step is
level-triggered: it tells the balancers the whole `Switch` again, and waits for what they report.

Only RETIRE and DROP remove running containers, and only after every balancer has reported that others serve.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, StrEnum, auto
from typing import Final

from rosterd.model import AdminState
from rosterd.releases import deploy_words
from rosterd.releases.containers import STARTING, UNHEALTHY, has_crashed, refs_of
from rosterd.releases.pause import Pause
from rosterd.releases.rehearsal import FRONT_PAGE, HEALTH_CHECK, Tried
from rosterd.releases.standing import Conflict, Standing
from rosterd.releases.startup import Startup
from rosterd.releases.switch import MAX_CLOSED, MAX_REPLICAS, Phase, Switch
from rosterd.releases.verdict import HANG_S, MAX_WATCH_S, Verdict
from rosterd_node import advice
from rosterd_node.deploy_protocol import Aftermath, Command, Container, Engines, Verb
from rosterd_node.route_syntax import check_path
from rosterd_node.tags import switch as switch_in

DONE, FAILED, REFUSED = 0, 1, 2
"""The exit codes of the script."""

REHEARSAL_S: Final = 130.0
"""Time for three attempts on each version, at a page that hangs."""
TELL_EVERY_S: Final = 15.0

PAGE_LOAD_S: Final = 2.0
"""A version answers for its files at least this long after its last page."""

SETTLE_S: Final = 15.0
END_S: Final = 5.0
PAUSE_S: Final = 5.0
"""While new requests are held, running ones get this long to end. A WebSocket never would."""
BRIEF_S: Final = 1.0
"""A shorter wait is not worth a message."""

MAX_PATH: Final = 500
"""It has to fit into a Serf query."""

_NONE_PASSES: Final = "no new container passes its health check any more"
_REGISTRAR_SAYS: Final = f"its host's `{advice.REGISTRAR_LOG}` says why (with sidecars, the registrar's log)"


class DeployStep(StrEnum):
    LOCK = "lock"
    START = "start"
    TRY_OLD = "try-old"
    PAUSE = "pause"
    AWAIT = "await"
    TRY = "try"
    ARM = "arm"
    WARM = "warm"
    SWITCH = "switch"
    WATCH = "watch"
    PASSED = "passed"
    RETIRE = "retire"
    UNDO = "undo"
    DROP = "drop"
    RESUME = "resume"
    RETRY_OLD = "retry-old"
    END = "end"

    @property
    def is_on_trial(self) -> bool:
        """True while the new containers run, and may still be dropped."""
        return self in (
            DeployStep.AWAIT,
            DeployStep.TRY,
            DeployStep.ARM,
            DeployStep.WARM,
            DeployStep.SWITCH,
            DeployStep.WATCH,
            DeployStep.PASSED,
            DeployStep.RETIRE,
        )


@dataclass(frozen=True, slots=True)
class Terms:
    """What a deploy may expect of its client."""

    needs_old: bool = True
    """The number of new containers on each host is that of the running ones."""
    awaits_approval: bool = False
    """A version that has passed is kept only once it is approved."""
    hosts_are_named: str = "with --on"


@dataclass(frozen=True, slots=True)
class Options:
    """What the user has asked for. `watch_s` is None for the default; `hosts` names the engines, by number."""

    switch: Switch
    wait_s: float = 60.0
    watch_s: float | None = None
    paths: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()
    hosts: tuple[str, ...] = ("",)
    is_rollback: bool = False
    terms: Terms = field(default_factory=Terms)
    stops_first: bool = False
    only_recovers: bool = False
    """Finish or undo an abandoned deploy, and begin none."""
    closes: tuple[str, ...] = ()
    start_s: float = 0.0
    admits: bool = False
    grace_period_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Deploy:
    """`old` and `new` are containers, by their `ref`. `since` is when the step began, in Unix time."""

    options: Options
    switch: Switch
    since: float
    step: DeployStep = DeployStep.LOCK
    old: tuple[str, ...] = ()
    new: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    older_balancers: tuple[str, ...] = ()
    """They know no switch, and give requests to every member that is not drained."""
    has_drained_old: bool = False
    exit_code: int = DONE
    verdict: str = ""
    """What speaks against the new version. It is told at DROP, once an unreachable host is ruled out as the cause."""
    rehearsed: tuple[str, ...] = ()
    silent_since: float | None = None
    told_at: float = 0.0
    startup: Startup = field(default_factory=Startup)
    pause: Pause | None = None
    expects_old: bool = False
    """The old version has served until it was stopped, and so should serve again."""
    aftermath: Aftermath = field(default_factory=Aftermath)

    @property
    def is_in_place(self) -> bool:
        return self.switch.is_in_place

    @property
    def is_recovery(self) -> bool:
        """True while it finishes or undoes the deploy of an earlier run."""
        return self.switch.id != self.options.switch.id

    @property
    def wanted_states(self) -> Mapping[str, AdminState]:
        """The tags `state` that containers should have at this step."""
        if self.is_in_place:
            return {}
        if self.step is DeployStep.AWAIT:
            return dict.fromkeys(self.new, AdminState.READY)
        if self.older_balancers and self.step is DeployStep.RETIRE:
            return dict.fromkeys(self.old, AdminState.DRAIN)
        if self.older_balancers and self.step in (DeployStep.UNDO, DeployStep.DROP):
            restored = dict.fromkeys(self.old if self.has_drained_old else (), AdminState.READY)
            return restored | dict.fromkeys(self.new, AdminState.DRAIN)
        return {}

    @property
    def way_back(self) -> Switch | None:
        """What gives the requests back to the old version. None if it never lost them, or the new one is kept."""
        if self.step is DeployStep.END or self.switch.phase in (Phase.STARTING, Phase.KEPT):
            return None
        return replace(self.switch, phase=max(Phase.UNDONE, self.switch.phase))

    def at(self, step: DeployStep, now: float, phase: Phase | None = None) -> Deploy:
        return replace(self, step=step, since=now, switch=replace(self.switch, phase=phase or self.switch.phase))


@dataclass(frozen=True, slots=True)
class Facts:
    """What is known after the balancers were told the deploy's `switch`. The mappings of balancers are by name."""

    now: float
    engines: Engines
    are_engines_fresh: bool = True
    identities: Mapping[str, str] = field(default_factory=dict)
    """The identity of each container that has a member, by `ref`."""
    alive: frozenset[str] = frozenset()
    """The identities of all alive members."""
    left_out: Sequence[str] = ()
    """Containers of the same service on hosts that this run does not reach."""
    standings: Mapping[str, Standing] = field(default_factory=dict)
    conflict: Conflict | None = None
    silent: Mapping[str, str] = field(default_factory=dict)
    """Why a balancer that is not skipped gives no standing."""
    older: tuple[str, ...] = ()
    problems: Sequence[str] = ()
    """Why the containers that are starting are not healthy yet, or why those that go are not idle."""
    findings: Sequence[str] | None = None
    """Those of the problems that are a container's own. None if no balancer has given a verdict."""
    check_statuses: frozenset[int] = frozenset()
    """Those with which the containers that are starting fail their health checks."""
    tried: Mapping[str, Tried] = field(default_factory=dict)
    worse_on_older: str = ""
    error: str = ""
    """Why the cluster could not be asked."""

    @property
    def is_settled(self) -> bool:
        return bool(self.standings) and not self.silent and all(each.is_settled for each in self.standings.values())

    @property
    def is_old_served(self) -> bool:
        return any(standing.old_up for standing in self.standings.values())

    @property
    def awaited_requests(self) -> int:
        return sum(standing.awaited for standing in self.standings.values())

    @property
    def may_be_early(self) -> bool:
        """True if the rehearsal has failed only as a proxy does that has not found its upstream yet."""
        failed = [tried for tried in self.tried.values() if tried.is_worse]
        return bool(failed) and all(tried.may_be_early for tried in failed)

    @property
    def can_rehearse_old(self) -> bool:
        return any(standing.old_up and standing.rehearses_old for standing in self.standings.values())

    @property
    def verdict(self) -> Verdict:
        return Verdict.sum_of(each.verdict for each in self.standings.values())

    @property
    def silence(self) -> str:
        """The balancers that give no standing, with the remedy."""
        if self.error:
            return self.error
        if not self.silent:
            return "" if self.standings else f"no balancer responds: `{advice.OTHER_STATUS}` on each says why"
        lines = (f"{name}: {why} (to go on without it: --skip-balancer {name})" for name, why in self.silent.items())
        return "; ".join(lines)

    def identities_of(self, refs: Sequence[str]) -> frozenset[str]:
        return frozenset(self.identities[ref] for ref in refs if ref in self.identities)


LOOK: Final = Command(Verb.LOOK)


class Ending(Enum):
    NOT_STARTED = auto()
    KEPT = auto()
    DROPPED = auto()
    NO_WAY_BACK = auto()
    """The new version has failed, and stays because no other is served."""


@dataclass(frozen=True, slots=True)
class Summary:
    """How a deploy has ended. `serving` names the containers that go on."""

    ending: Ending
    serving: str = ""
    are_all_removed: bool = True


@dataclass(frozen=True, slots=True)
class Decision:
    """The next state, lines for the user, and commands for the client. With an `exit_code` the run is over."""

    deploy: Deploy
    messages: tuple[str, ...] = ()
    commands: tuple[Command, ...] = ()
    exit_code: int | None = None
    summary: Summary | None = None
    may_probe: bool = False
    """Only a HEALTHCHECK is awaited, so the client may run it."""

    def with_summary(self, summary: Summary | None) -> Decision:
        return replace(self, summary=summary)


def begin(options: Options, now: float) -> Deploy:
    return Deploy(options, options.switch, now)


def paths_to_try(deploy: Deploy, verdict: Verdict) -> tuple[str, ...]:
    """During the watch, a page that gets no response is rehearsed too, if its reads may be repeated."""
    if deploy.step in (DeployStep.TRY_OLD, DeployStep.TRY, DeployStep.RETRY_OLD):
        return deploy.paths
    stalled = verdict.notes.stalled
    if stalled and deploy.step is DeployStep.WATCH and deploy.switch.falls_back and not _why_not_paths([stalled]):
        return (stalled,)
    return ()


def advance(deploy: Deploy, facts: Facts) -> Decision:
    decision = _decide(deploy, facts)
    is_waiting = decision == Decision(deploy)
    if is_waiting and facts.now >= max(deploy.since, deploy.told_at) + TELL_EVERY_S:
        message = f"after {facts.now - deploy.since:.0f} s: {_awaited(deploy, facts)}"
        return Decision(replace(deploy, told_at=facts.now), (message,))
    return decision


def _awaited(deploy: Deploy, facts: Facts) -> str:
    if facts.conflict:
        return f"waiting for the lock of {facts.conflict.switch.owner}"
    if facts.silence or facts.problems:
        return facts.silence or facts.problems[0]
    if deploy.step is DeployStep.WATCH:
        return deploy_words.watching(facts.verdict, deploy.options.watch_s)
    if deploy.step is DeployStep.TRY_OLD and facts.awaited_requests:
        return deploy_words.awaiting_writes(facts.awaited_requests, deploy.options.grace_period_s)
    awaited = {
        DeployStep.AWAIT: "the new containers",
        DeployStep.TRY: "the rehearsal",
        DeployStep.WARM: "the slow start",
    }
    awaited |= dict.fromkeys((DeployStep.TRY_OLD, DeployStep.RESUME, DeployStep.RETRY_OLD), "the old version")
    return f"waiting for {awaited.get(deploy.step, 'the balancers')}"


def _decide(deploy: Deploy, facts: Facts) -> Decision:
    needs_lock = deploy.step not in (DeployStep.LOCK, DeployStep.END) and not deploy.is_in_place
    if needs_lock and facts.conflict and not facts.conflict.is_abandoned:
        message = f"failed: this run has lost its lock to {facts.conflict.switch.owner}, which clears up after it"
        return Decision(deploy, (message,), exit_code=FAILED)
    if deploy.is_in_place and facts.engines.is_approved and deploy.step is not DeployStep.END:
        return _keep_in_place(deploy, facts)
    if deploy.step.is_on_trial and (reason := _why_failed(deploy, facts)):
        return _fail(deploy, facts, reason)
    if deploy.step.is_on_trial and (verdict := _why_worse(deploy, facts)):
        return _reject(deploy, facts, verdict)
    steps = _STEPS_IN_PLACE if deploy.is_in_place else _STEPS
    return steps[deploy.step](deploy, facts)


# --- before any container starts ---------------------------------------------------------------------------------


def _lock(deploy: Deploy, facts: Facts) -> Decision:
    if facts.engines.is_interrupted:
        return _end(deploy, facts, FAILED, "interrupted: nothing was changed")
    if facts.conflict is not None:
        return _meet(deploy, facts, facts.conflict)
    if facts.silence:
        if facts.now < deploy.since + deploy.options.wait_s:
            return Decision(deploy)
        return _end(deploy, facts, FAILED, f"failed, and nothing was changed: {facts.silence}")
    if deploy.options.only_recovers:
        return _end(deploy, facts, DONE)
    return _locked(deploy, facts)


def _locked(deploy: Deploy, facts: Facts) -> Decision:
    if reason := _why_refused(deploy, facts.engines):
        return _end(deploy, facts, REFUSED, reason)
    # The containers are listed again after this, since another deploy may have changed them before the lock was taken.
    locked = replace(deploy, older_balancers=facts.older).at(DeployStep.START, facts.now)
    warnings = [f"warning: {name} is older than 0.4.0, and mixes the versions: upgrade it" for name in facts.older]
    if facts.left_out:
        others = ", ".join(facts.left_out)
        way = deploy.options.terms.hosts_are_named
        warnings.append(f"warning: this deploy does not replace {others}: to include a host, name it {way}")
    return Decision(locked, tuple(warnings), (LOOK if deploy.options.is_rollback else Command(Verb.MIGRATE),))


def _meet(deploy: Deploy, facts: Facts, conflict: Conflict) -> Decision:
    """Wait to see whether the other deploy is alive. Then refuse, or take it over."""
    other = conflict.switch
    if not conflict.is_abandoned:
        has_spoken_since = conflict.silent_s + 1 < facts.now - deploy.since
        if has_spoken_since:
            return _end(deploy, facts, REFUSED, f"{other.name} is being deployed by {other.owner}: wait for its end")
        return Decision(deploy)
    running = refs_of(facts.engines.running)
    out_of_reach = ((other.old | other.new) & facts.alive) - facts.identities_of(running)
    if facts.engines.lost_hosts:
        return _end(deploy, facts, REFUSED, _why_refused(deploy, facts.engines))
    if other.name != deploy.switch.name or out_of_reach:
        remedy = f"deploy {other.name} again, on the same hosts"
        return _end(deploy, facts, REFUSED, f"the deploy by {other.owner} is unfinished: {remedy}")
    return _take_over(deploy, facts, conflict)


def _take_over(deploy: Deploy, facts: Facts, conflict: Conflict) -> Decision:
    """Enter an abandoned deploy at the step that finishes or undoes it."""
    other, running = conflict.switch, refs_of(facts.engines.running)
    old = tuple(ref for ref in running if facts.identities.get(ref) in other.old)
    new = tuple(ref for ref in running if ref not in old and (not other.new or facts.identities.get(ref) in other.new))
    adopted = replace(other, holder=deploy.switch.holder, owner=deploy.switch.owner, holds_requests=False)
    deploy = replace(deploy, switch=adopted, old=old, new=new, older_balancers=facts.older)
    is_kept = other.phase is Phase.KEPT or (other.phase is Phase.SWITCHED and facts.engines.is_approved)
    if is_kept and new:
        retiring = deploy.at(DeployStep.RETIRE, facts.now, Phase.KEPT)
        return Decision(retiring, (f"finishing the deploy that {other.owner} has left",))
    if other.phase is Phase.SWITCHED and new and not deploy.options.terms.awaits_approval:
        watching = deploy.at(DeployStep.WATCH, facts.now - conflict.silent_s)
        return Decision(watching, (f"finishing the deploy that {other.owner} has left",))
    return _fail(deploy, facts, f"undoing the deploy that {other.owner} has left")


def _why_refused(deploy: Deploy, engines: Engines) -> str:
    if engines.lost_hosts:
        return (
            f"{_lost(deploy, engines)}: bring that host back, or do not name it {deploy.options.terms.hosts_are_named}"
        )
    if len(engines.running) > MAX_REPLICAS:
        return (
            f"a deploy replaces at most {MAX_REPLICAS} containers: use `rosterd roll`, or deploy some hosts at a time"
        )
    idle = set(range(len(deploy.options.hosts))) - {each.host for each in engines.running}
    if idle and deploy.options.terms.needs_old and not deploy.options.is_rollback:
        return f"the service has no running container{_on(deploy, min(idle))}: start it with `{advice.START_PROJECT}`"
    if len(deploy.options.closes) > MAX_CLOSED:
        return f"--closes is given more than {MAX_CLOSED} times: name a path that has the others below it"
    return _why_not_paths(deploy.options.paths) or _why_not_paths(deploy.options.closes, "--closes")


def _why_not_paths(paths: Sequence[str], source: str = "--try, or the label rosterd.try") -> str:
    for path in paths:
        try:
            check_path(path)
        except ValueError as error:
            return f"{source}: {error}"
        if len(path) > MAX_PATH:
            return f"{source}: a path has more than {MAX_PATH} characters"
    return ""


def _start(deploy: Deploy, facts: Facts) -> Decision:
    engines = facts.engines
    if engines.has_failed or engines.is_interrupted:
        return _end(deploy, facts, FAILED).with_summary(Summary(Ending.NOT_STARTED))
    if reason := _why_refused(deploy, engines):
        return _end(deploy, facts, FAILED, f"failed: {reason}")
    old = refs_of(engines.running)
    if facts.identities_of(old) != deploy.switch.old:  # the balancers have to know before a new container joins
        return Decision(replace(deploy, switch=replace(deploy.switch, old=facts.identities_of(old))))
    if facts.silence and facts.now < deploy.since + SETTLE_S:
        return Decision(deploy)
    deploy = replace(deploy, old=old)
    if not deploy.options.stops_first:
        return _start_new(deploy, facts)
    paths = _paths_of(deploy, engines.running[0]) if old else ()
    if any(switch_in(container.fallback_label or "true") is False for container in engines.running):
        deploy = replace(deploy, switch=replace(deploy.switch, falls_back=False))  # so no user's read is repeated
    return Decision(replace(deploy, paths=paths).at(DeployStep.TRY_OLD, facts.now))


def _try_old(deploy: Deploy, facts: Facts) -> Decision:
    """The balancers remember what they see. An old version that hangs must not hold up its repair for long."""
    if facts.engines.is_interrupted:
        return _end(deploy, facts, FAILED).with_summary(Summary(Ending.NOT_STARTED))
    if deploy.switch.awaits_requests:
        return _await_writes(deploy, facts)
    if (_is_rehearsing_old(deploy, facts) or not facts.is_settled) and facts.now < deploy.since + SETTLE_S:
        return Decision(deploy)
    if deploy.is_in_place:
        return _open_gap(deploy, facts)
    if deploy.old and deploy.options.grace_period_s:
        return Decision(replace(deploy, switch=replace(deploy.switch, awaits_requests=True), since=facts.now))
    return _hold(deploy, facts)


def _await_writes(deploy: Deploy, facts: Facts) -> Decision:
    """The site serves meanwhile. If its requests were held already, a long upload would make them all time out."""
    writes, limit_s, waited_s = facts.awaited_requests, deploy.options.grace_period_s, facts.now - deploy.since
    may_have_writes = writes or (facts.silence and waited_s < PAUSE_S)
    if not may_have_writes:
        return _hold(deploy, facts)
    if waited_s >= limit_s:
        return _hold(deploy, facts, *deploy_words.writes_left(writes, limit_s))
    if writes and waited_s >= BRIEF_S and deploy.told_at < deploy.since:
        return Decision(replace(deploy, told_at=facts.now), (deploy_words.awaiting_writes(writes, limit_s),))
    return Decision(deploy)


def _hold(deploy: Deploy, facts: Facts, *messages: str) -> Decision:
    switch = replace(deploy.switch, holds_requests=True, falls_back=False, awaits_requests=False)
    holding = replace(deploy, switch=switch)
    if not deploy.old:
        return Decision(holding.at(DeployStep.PAUSE, facts.now))
    paused = replace(holding, pause=Pause(facts.now), expects_old=facts.is_old_served)
    messages = (*messages, "holding requests, and stopping the old version")
    return Decision(paused.at(DeployStep.PAUSE, facts.now), messages)


def _is_rehearsing_old(deploy: Deploy, facts: Facts) -> bool:
    return facts.can_rehearse_old and any(path not in facts.tried for path in deploy.paths)


def _pause(deploy: Deploy, facts: Facts) -> Decision:
    if facts.engines.lost_hosts:
        return _end(deploy, facts, FAILED, _lost(deploy, facts.engines)).with_summary(Summary(Ending.NOT_STARTED))
    if facts.engines.is_interrupted:
        return _end(deploy, facts, FAILED).with_summary(Summary(Ending.NOT_STARTED))
    is_idle = facts.is_settled and not facts.problems
    if not is_idle and facts.now < deploy.since + PAUSE_S:
        return Decision(deploy)
    return _start_new(deploy, facts)


def _start_new(deploy: Deploy, facts: Facts) -> Decision:
    # `up` would start stopped containers of the old version, and count them as new ones.
    stopped = [container for container in facts.engines.containers if not container.is_running]
    commands = (*_command(Verb.REMOVE, stopped), Command(Verb.START))
    return Decision(deploy.at(DeployStep.AWAIT, facts.now), commands=commands)


# --- the new version on trial ------------------------------------------------------------------------------------


def _why_failed(deploy: Deploy, facts: Facts) -> str:
    """Return what ends a deploy at any step between the start of the new containers and the removal of the old ones."""
    engines, is_committed = facts.engines, deploy.step is DeployStep.RETIRE
    if engines.is_interrupted and not is_committed:
        return "interrupted"
    if engines.lost_hosts and not is_committed:
        return _lost(deploy, engines)
    if engines.has_failed and deploy.step is DeployStep.AWAIT:
        return "not all new containers have started"
    if engines.has_failed and deploy.step is DeployStep.ARM:
        return "the new version could not be opened to requests"
    return _why_broken(deploy, engines)


def _why_broken(deploy: Deploy, engines: Engines) -> str:
    if deploy.is_in_place:
        return _why_broken_in_place(deploy, engines)
    reachable = [ref for ref in deploy.new if int(ref.partition(":")[0]) not in engines.lost_hosts]
    new = engines.among(reachable)
    if len(new) < len(reachable) or any(each.restarts or not each.is_running for each in new):
        return "a new container has ended"
    if any(each.health == UNHEALTHY for each in new):
        return "Docker's HEALTHCHECK calls a new container unhealthy"
    return ""


def _why_worse(deploy: Deploy, facts: Facts) -> str:
    if facts.worse_on_older:
        return f"worse than the old version: {facts.worse_on_older}"
    undone = [name for name, each in facts.standings.items() if each.phase in (Phase.UNDONE, Phase.DROPPED)]
    if undone and not facts.standings[undone[0]].new_up and not facts.verdict.why_worse:
        return _NONE_PASSES
    if undone or (deploy.switch.is_watched and deploy.step is not DeployStep.RETIRE and facts.verdict.why_worse):
        return deploy_words.worse(facts.verdict, _counts(deploy, facts))
    return ""


def _await(deploy: Deploy, facts: Facts) -> Decision:
    if not deploy.new:
        return _take_new(deploy, facts)
    new = facts.engines.among(deploy.new)
    strangers = [each for each in new if each.ref not in facts.identities]
    if not strangers and facts.identities_of(deploy.new) != deploy.switch.new:
        return Decision(replace(deploy, switch=replace(deploy.switch, new=facts.identities_of(deploy.new))))
    if _awaits_only_healthcheck(facts, new) and not facts.are_engines_fresh:
        return Decision(deploy, commands=(LOOK,), may_probe=True)
    problems = _why_not_up(deploy, facts, new)
    if not problems:
        return Decision(replace(deploy, aftermath=Aftermath(new_serves=True)).at(DeployStep.TRY, facts.now))
    return _wait_for_new(_with_startup(deploy, facts, new), facts, new, problems)


def _wait_for_new(deploy: Deploy, facts: Facts, new: Sequence[Container], problems: Sequence[str]) -> Decision:
    if deploy.startup.is_broken and deploy.expects_old:
        return _fail(deploy, facts, *problems, "if the app gives 500 while it starts, set healthcheck.start_period")
    limit_s = _start_limit_s(deploy, new)
    if facts.now >= deploy.since + limit_s:
        remedy = f"not ready in {limit_s:.0f} s: if the app needs longer to start, raise --wait"
        return _fail(deploy, facts, *problems, remedy)
    return Decision(deploy)


def _awaits_only_healthcheck(facts: Facts, containers: Sequence[Container]) -> bool:
    have_joined = all(container.ref in facts.identities for container in containers)
    is_starting = any(container.health == STARTING for container in containers)
    return is_starting and have_joined and not facts.problems and not facts.silence


def _why_not_up(deploy: Deploy, facts: Facts, containers: Sequence[Container]) -> list[str]:
    """Return what is missing, with the containers' own problems first: a slow balancer must not hide those."""
    own = list(facts.findings or ())
    others = [*filter(None, [facts.silence]), *(problem for problem in facts.problems if problem not in own)]
    if others and facts.findings is None and deploy.startup.last_finding:
        own.append(f"{deploy.startup.last_finding}, when a balancer last responded")
    if starting := [container for container in containers if container.health == STARTING]:
        own.append(f"{_names(deploy, starting)} has not passed its HEALTHCHECK yet")
    elif strangers := [container for container in containers if container.ref not in facts.identities]:
        others.append(f"{_names(deploy, strangers)} has not joined the cluster: {_REGISTRAR_SAYS}")
    return [*own, *others]


def _take_new(deploy: Deploy, facts: Facts) -> Decision:
    """Find the containers that the client has started, and read their labels."""
    new = _added(deploy, facts.engines)
    if not new:
        return _fail(deploy, facts, "Compose has started no container")
    paths = _paths_of(deploy, new[0])
    falls_back = switch_in(new[0].fallback_label or "true")
    if falls_back is None:
        return _fail(deploy, facts, f"the label rosterd.fallback is {new[0].fallback_label!r}: use true or false")
    if reason := _why_not_paths([path for path in paths if path != HEALTH_CHECK]):
        return _fail(deploy, facts, f"{reason}; commas separate the label's paths, so write one within a path as %2C")
    switch = replace(deploy.switch, falls_back=deploy.switch.falls_back and falls_back)
    message = f"waiting up to {_start_limit_s(deploy, new):g} s for every balancer to reach {_names(deploy, new)}"
    return Decision(replace(deploy, switch=switch, new=refs_of(new), paths=paths, since=facts.now), (message,))


def _paths_of(deploy: Deploy, container: Container) -> tuple[str, ...]:
    labelled = (path.strip() for path in container.try_label.split(",") if path.strip())
    paths = (*deploy.options.paths, *labelled)
    if deploy.switch.is_watched:
        paths = (FRONT_PAGE, *paths, HEALTH_CHECK)
    return tuple(dict.fromkeys(paths))


def _try(deploy: Deploy, facts: Facts) -> Decision:
    if missing := [path for path in deploy.paths if path not in facts.tried]:
        if facts.now < deploy.since + max(deploy.options.wait_s, 0 if facts.silence else REHEARSAL_S):
            return Decision(deploy)
        return _fail(deploy, facts, f"no balancer has tried {missing[0] or 'the health check'} in time: raise --wait")
    if deploy.is_in_place and facts.may_be_early and facts.now < deploy.since + deploy.options.wait_s:
        return Decision(deploy)
    results = {path: facts.tried[path] for path in deploy.paths}
    if failure := deploy_words.failed_rehearsal(results, has_old=bool(deploy.old)):
        return _reject(deploy, facts, failure)
    rehearsed = replace(deploy, rehearsed=deploy_words.rehearsed(results))
    messages = tuple(deploy_words.of_rehearsal(results))
    commands = (Command(Verb.ADMIT),) if deploy.options.admits else ()
    return Decision(rehearsed.at(DeployStep.ARM, facts.now, Phase.READY), messages, commands)


def _arm(deploy: Deploy, facts: Facts) -> Decision:
    """No balancer may serve a new page before all of them can find its files."""
    if not facts.is_settled:
        return _await_balancers(deploy, facts)
    obstacles = {each.no_fallback for each in facts.standings.values() if each.no_fallback}
    messages = tuple(f"warning: failed reads will not fall back: {each}" for each in sorted(obstacles))
    slow_start_s = _slow_start_s(facts)
    if slow_start_s and deploy.old and not deploy.switch.holds_requests:
        message = f"both versions serve during the slow start of {slow_start_s:g} s"
        return Decision(deploy.at(DeployStep.WARM, facts.now, Phase.WARMING), (*messages, message))
    return Decision(deploy.at(DeployStep.SWITCH, facts.now, Phase.SWITCHED), messages)


def _warm(deploy: Deploy, facts: Facts) -> Decision:
    if facts.silence or facts.now < deploy.since + _slow_start_s(facts):
        return _await_balancers(deploy, facts, _slow_start_s(facts))
    return Decision(deploy.at(DeployStep.SWITCH, facts.now, Phase.SWITCHED))


def _switch(deploy: Deploy, facts: Facts) -> Decision:
    if not facts.is_settled:
        return _await_balancers(deploy, facts)
    if deploy.options.stops_first and not deploy.old:
        return _pass(deploy, facts, "it serves, and there is no old version to compare it with")
    deploy = replace(deploy, pause=deploy.pause and deploy.pause.ended(facts.now))
    message = "the new version gets all requests" + (": watching them" if deploy.switch.is_watched else "")
    commands = (Command(Verb.SWITCHED),) if deploy.options.terms.awaits_approval else ()
    return Decision(deploy.at(DeployStep.WATCH, facts.now), (message,), commands)


def _await_balancers(deploy: Deploy, facts: Facts, extra_s: float = 0.0) -> Decision:
    if facts.now < deploy.since + deploy.options.wait_s + extra_s:
        return Decision(deploy)
    if facts.silence:
        return _fail(deploy, facts, facts.silence)
    late = {name: each for name, each in facts.standings.items() if not each.is_settled}
    if not any(each.new_up for each in late.values()):  # HAProxy has nothing that it could switch to
        return _reject(deploy, facts, _NONE_PASSES)
    return _fail(deploy, facts, f"{', '.join(late)}: HAProxy has not followed: `{advice.OTHER_STATUS}` there says why")


def _watch(deploy: Deploy, facts: Facts) -> Decision:
    watched_s = facts.now - deploy.since
    if not deploy.switch.is_watched:
        return _pass(deploy, facts) if watched_s >= PAGE_LOAD_S else Decision(deploy)
    if failure := deploy_words.failed_rehearsal(facts.tried, has_old=bool(deploy.old)):
        return _reject(deploy, facts, "\n".join((failure, *_counts(deploy, facts))))
    if facts.silence:
        return _watch_in_silence(deploy, facts)
    if watched_s < max(PAGE_LOAD_S, facts.verdict.watch_length_s(deploy.options.watch_s)):
        return Decision(replace(deploy, silent_since=None))
    return _pass(deploy, facts, *deploy_words.kept(facts.verdict, deploy.rehearsed, _counts(deploy, facts)))


def _watch_in_silence(deploy: Deploy, facts: Facts) -> Decision:
    """A silent balancer may have all the evidence, so the watch goes on as it does in doubt."""
    if deploy.silent_since is None:
        return Decision(replace(deploy, silent_since=facts.now))
    if facts.now < max(deploy.since + (deploy.options.watch_s or MAX_WATCH_S), deploy.silent_since) + SETTLE_S:
        return Decision(deploy)
    return _pass(deploy, facts, f"not verified: {facts.silence}")


def _pass(deploy: Deploy, facts: Facts, *findings: str) -> Decision:
    """Keep the new version, unless the rest of its project has yet to pass."""
    if deploy.options.terms.awaits_approval and not facts.engines.is_approved:
        passed = replace(deploy, switch=replace(deploy.switch, has_passed=True))
        # The balancers hear it before the client, which may go on to stop a worker of this site.
        commands = (Command(Verb.PASSED),) if deploy.switch.has_passed else ()
        return Decision(passed.at(DeployStep.PASSED, facts.now), findings, commands)
    retire = replace(deploy, has_drained_old=bool(deploy.older_balancers)).at(DeployStep.RETIRE, facts.now, Phase.KEPT)
    old = [each for each in facts.engines.among(deploy.old) if each.is_running]
    if not old:
        return Decision(retire, findings)
    return Decision(retire, (*findings, f"draining {_names(deploy, old)}"))


def _retire(deploy: Deploy, facts: Facts) -> Decision:
    is_late = facts.now >= deploy.since + deploy.options.wait_s
    if not is_late and (facts.problems or not facts.is_settled):
        return Decision(deploy)
    if not facts.are_engines_fresh:
        return Decision(deploy, commands=(LOOK,))
    if facts.silence:
        left = _leave(deploy, facts, DONE, f"warning: the old containers stay, since {facts.silence}")
        return left.with_summary(_summary(left.deploy, facts))
    standings = facts.standings.values()
    if not any(each.new_up for each in standings) or any(each.old_up and not each.new_up for each in standings):
        return _reject(deploy, facts, _NONE_PASSES)
    old = facts.engines.among(deploy.old)
    messages = ("not all are drained; they get their stop signal now",) if facts.problems else ()
    first_of_each_host = {container.host: container for container in reversed(old)}
    commands = (*_command(Verb.KEEP, list(first_of_each_host.values())), *_command(Verb.REMOVE, old))
    return Decision(replace(deploy, exit_code=DONE).at(DeployStep.END, facts.now), messages, commands or (LOOK,))


# --- undoing -----------------------------------------------------------------------------------------------------


def _fail(deploy: Deploy, facts: Facts, *reasons: str) -> Decision:
    new = deploy.new or refs_of(_added(deploy, facts.engines))
    aftermath = replace(deploy.aftermath, new_failure=(*reasons, deploy.verdict)[0].partition("\n")[0])
    pause = deploy.pause and deploy.pause.begun(facts.now)
    failed = replace(deploy, new=new, exit_code=FAILED, aftermath=aftermath, pause=pause)
    if deploy.is_in_place:
        return Decision(failed.at(DeployStep.DROP, facts.now, Phase.UNDONE), reasons)
    furthest = max(deploy.switch.phase, *(each.phase for each in facts.standings.values()), Phase.STARTING)
    if furthest is Phase.STARTING or deploy.switch.holds_requests:
        return Decision(failed.at(DeployStep.DROP, facts.now, Phase.DROPPED), reasons)
    return Decision(failed.at(DeployStep.UNDO, facts.now, max(Phase.UNDONE, deploy.switch.phase)), reasons)


def _reject(deploy: Deploy, facts: Facts, verdict: str) -> Decision:
    """Return to the old version at once. Whether the new one is to blame is found out meanwhile."""
    return _fail(replace(deploy, verdict=verdict), facts)


def _tell_verdict(deploy: Deploy, facts: Facts) -> Decision:
    if not facts.are_engines_fresh:
        return Decision(deploy, commands=(LOOK,))
    cause = _why_unreachable(deploy, facts)
    message = f"the new version was not judged, since {cause}" if cause else deploy.verdict
    return Decision(replace(deploy, verdict=""), tuple(message.splitlines()))


def _why_unreachable(deploy: Deploy, facts: Facts) -> str:
    if facts.engines.lost_hosts:
        return _lost(deploy, facts.engines)
    steady = (each for each in facts.engines.among(deploy.new) if each.is_running and not each.restarts)
    cut_off = [each for each in steady if each.ref not in facts.identities]
    if cut_off and not facts.error:
        return f"the cluster has lost {_names(deploy, cut_off)}, which still runs: check that host's network"
    return ""


def _is_old_gone(deploy: Deploy, facts: Facts) -> bool:
    """Return whether the old containers have all crashed or been removed, so that no wait brings them back."""
    if facts.engines.lost_hosts or facts.silence or facts.is_old_served:
        return False
    return all(container.is_restarting or not container.is_running for container in facts.engines.among(deploy.old))


def _awaits_old(deploy: Deploy, facts: Facts) -> bool:
    is_back = facts.is_settled and all(standing.old_up for standing in facts.standings.values())
    return not is_back and not _is_old_gone(deploy, facts)


def _undo(deploy: Deploy, facts: Facts) -> Decision:
    if facts.now < deploy.since + (SETTLE_S if _awaits_old(deploy, facts) else PAGE_LOAD_S):
        return Decision(deploy)
    return Decision(deploy.at(DeployStep.DROP, facts.now, Phase.DROPPED))


def _drop(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.verdict:
        return _tell_verdict(deploy, facts)
    if deploy.switch.holds_requests:
        return _swap_back(deploy, facts)
    is_needed = any(each.new_up and not each.old_up for each in facts.standings.values())
    is_late = facts.now >= deploy.since + deploy.options.wait_s
    is_draining = bool(facts.problems) or not facts.is_settled
    if is_draining and not is_late and not is_needed and not _is_old_gone(deploy, facts):
        return Decision(deploy)
    if is_needed:
        return _end(deploy, facts, FAILED).with_summary(Summary(Ending.NO_WAY_BACK))
    # The HAProxy of a silent balancer goes on as it was last told. It cannot have switched to unknown members.
    may_be_in_use = facts.silence and (deploy.switch.new or not facts.standings)
    if may_be_in_use:
        return _leave(deploy, facts, FAILED, f"failed, and the new containers stay, since {facts.silence}")
    new = facts.engines.among(deploy.new)
    logs = _command(Verb.LOGS, () if deploy.is_recovery or facts.engines.is_interrupted else new)
    return Decision(deploy.at(DeployStep.END, facts.now), commands=(*logs, *_command(Verb.REMOVE, new)) or (LOOK,))


def _swap_back(deploy: Deploy, facts: Facts) -> Decision:
    """Requests are held again, while the client removes the new containers and starts the old ones."""
    is_idle = facts.is_settled and not facts.problems
    if not is_idle and facts.now < deploy.since + PAUSE_S:
        return Decision(deploy)
    logs = _command(Verb.LOGS, () if facts.engines.is_interrupted else facts.engines.among(deploy.new))
    standings = facts.standings.values()
    is_up = any(standing.new_up for standing in standings) and not _why_broken(deploy, facts.engines)
    aftermath = replace(deploy.aftermath, new_serves=deploy.aftermath.new_serves and is_up)
    resuming = replace(deploy, aftermath=aftermath, startup=Startup(has_begun=False))
    return Decision(resuming.at(DeployStep.RESUME, facts.now), commands=(*logs, Command(Verb.RESTORE)))


def _resume(deploy: Deploy, facts: Facts) -> Decision:
    if not deploy.startup.has_begun:
        expects_old = deploy.expects_old and not facts.engines.has_failed
        return Decision(replace(deploy, startup=Startup(), since=facts.now, expects_old=expects_old))
    old = facts.engines.among(deploy.old)
    alive = [container for container in old if not has_crashed(container) and container.health != UNHEALTHY]
    if not alive:
        cause = "has ended after its start" if any(map(has_crashed, old)) else "fails its HEALTHCHECK"
        return _end_undo(deploy, facts, f"{_names(deploy, old)} {cause}" if old else "")
    if deploy.switch.holds_requests and all(container.health != STARTING for container in alive):
        return Decision(replace(deploy, switch=replace(deploy.switch, holds_requests=False)))
    if _awaits_only_healthcheck(facts, alive) and not facts.are_engines_fresh:
        return Decision(deploy, commands=(LOOK,), may_probe=True)
    if not deploy.switch.holds_requests and not _awaits_old(deploy, facts):
        served = replace(deploy, pause=deploy.pause and deploy.pause.ended(facts.now), paths=_paths_of(deploy, old[0]))
        return Decision(served.at(DeployStep.RETRY_OLD, facts.now))
    return _wait_for_old(_with_startup(deploy, facts, alive), facts, alive)


def _wait_for_old(deploy: Deploy, facts: Facts, alive: Sequence[Container]) -> Decision:
    if deploy.startup.is_broken or facts.now >= deploy.since + _start_limit_s(deploy, alive):
        return _end_undo(deploy, facts, "" if facts.is_old_served else "; ".join(_why_not_up(deploy, facts, alive)))
    return Decision(deploy)


def _retry_old(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.expects_old and _is_rehearsing_old(deploy, facts) and facts.now < deploy.since + REHEARSAL_S:
        return Decision(deploy)
    if deploy.is_in_place and facts.may_be_early and facts.now < deploy.since + deploy.options.wait_s:
        return Decision(deploy)
    if facts.standings and not facts.is_old_served:
        return _end_undo(deploy, facts, "it has stopped passing its health check")
    return _end_undo(deploy, facts, next((tried.text for tried in facts.tried.values() if tried.is_worse), ""))


def _end_undo(deploy: Deploy, facts: Facts, old_failure: str) -> Decision:
    """The old version is blamed only if everything else is in order."""
    ended = replace(deploy, switch=replace(deploy.switch, holds_requests=False)).at(DeployStep.END, facts.now)
    if not old_failure or not deploy.expects_old or facts.silence or facts.engines.lost_hosts:
        return Decision(ended)
    ended = replace(ended, aftermath=replace(deploy.aftermath, old_failure=old_failure))
    logs = _command(Verb.LOGS, facts.engines.among(deploy.old))
    return Decision(ended, (f"the old version no longer serves: {old_failure}",), logs)


# --- in place: the site keeps its containers, and its workers are replaced ---------------------------------------


def _begin_in_place(deploy: Deploy, facts: Facts) -> Decision:
    """Go on with the balancers that can judge. The release of a worker does not depend on any of them."""
    if facts.engines.is_interrupted:
        return _end(deploy, facts, FAILED)
    if facts.silence and facts.now < deploy.since + END_S:
        return Decision(deploy)
    if not facts.standings:
        return _end(deploy, facts, DONE, f"warning: not judged, since {facts.silence}")
    older = [*facts.older, *(name for name, standing in facts.standings.items() if not standing.is_in_place)]
    warnings = [f"warning: {name} is older than 0.7.0, and judges no worker: upgrade it" for name in older]
    warnings += [f"warning: the requests of {name} are not judged: {why}" for name, why in facts.silent.items()]
    options = replace(deploy.options, skipped=(*deploy.options.skipped, *facts.older, *facts.silent))
    return Decision(replace(deploy, options=options).at(DeployStep.START, facts.now), tuple(warnings), (LOOK,))


def _open_gap(deploy: Deploy, facts: Facts) -> Decision:
    """Stop counting, since the workers stop next. A page that has hung so far cannot get worse."""
    if not facts.is_old_served:
        can_judge = any(standing.is_in_place for standing in facts.standings.values())
        return _end(deploy, facts, DONE, "not judged" + (", since it is down already" if can_judge else ""))
    paths = tuple(path for path in deploy.paths if path in facts.tried)
    in_gap = replace(deploy, switch=replace(deploy.switch, falls_back=False), paths=paths, expects_old=True)
    return Decision(in_gap.at(DeployStep.PAUSE, facts.now, Phase.READY))


def _start_in_place(deploy: Deploy, facts: Facts) -> Decision:
    """No request is held, so only the balancers are awaited."""
    if not facts.is_settled and facts.now < deploy.since + PAUSE_S:
        return Decision(deploy)
    starting = replace(deploy, startup=Startup(has_begun=False))
    return Decision(starting.at(DeployStep.AWAIT, facts.now), commands=(Command(Verb.START),))


def _await_in_place(deploy: Deploy, facts: Facts) -> Decision:
    """Wait until the site is up again wherever it was. Its health checks may have failed in the gap."""
    if deploy.switch.new and facts.is_settled and any(standing.new_up for standing in facts.standings.values()):
        return Decision(replace(deploy, aftermath=Aftermath(new_serves=True)).at(DeployStep.TRY, facts.now))
    containers = facts.engines.running
    if not deploy.startup.has_begun:
        return Decision(replace(deploy, startup=Startup(), since=facts.now))
    identities = facts.identities_of(refs_of(containers))
    if identities and identities != deploy.switch.new:
        return Decision(replace(deploy, new=refs_of(containers), switch=replace(deploy.switch, new=identities)))
    problems = _why_not_up(deploy, facts, containers) or [_NONE_PASSES]
    return _wait_for_new(_with_startup(deploy, facts, containers), facts, containers, problems)


def _arm_in_place(deploy: Deploy, facts: Facts) -> Decision:
    """Begin to count once the requests from the gap have their responses, which may be errors."""
    if not deploy.switch.awaits_requests and deploy.switch.is_watched:
        return Decision(replace(deploy, switch=replace(deploy.switch, awaits_requests=True)))
    if facts.awaited_requests and facts.now < deploy.since + HANG_S:
        return Decision(deploy)
    counting = replace(deploy, switch=replace(deploy.switch, awaits_requests=False))
    return Decision(counting.at(DeployStep.SWITCH, facts.now, Phase.SWITCHED))


def _why_broken_in_place(deploy: Deploy, engines: Engines) -> str:
    """Only what has happened since the gap counts. The containers may well have crashed before, or in it."""
    if deploy.step not in (DeployStep.WATCH, DeployStep.PASSED):
        return ""
    if any(container.is_running and container.health != UNHEALTHY for container in engines.among(deploy.new)):
        return ""
    return "its containers have ended, or fail their HEALTHCHECK"


def _keep_in_place(deploy: Deploy, facts: Facts) -> Decision:
    """There is nothing to remove. The balancers still have to hear that the change stays."""
    if deploy.step is DeployStep.RETIRE:
        return _end(deploy, facts, DONE)
    return Decision(deploy.at(DeployStep.RETIRE, facts.now, Phase.KEPT))


def _drop_in_place(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.verdict:
        return _tell_verdict(deploy, facts)
    is_up = any(standing.new_up for standing in facts.standings.values())
    aftermath = replace(deploy.aftermath, new_serves=deploy.aftermath.new_serves and is_up)
    resuming = replace(deploy, aftermath=aftermath, startup=Startup(has_begun=False))
    return Decision(resuming.at(DeployStep.RESUME, facts.now, Phase.DROPPED), commands=(Command(Verb.RESTORE),))


def _resume_in_place(deploy: Deploy, facts: Facts) -> Decision:
    """Wait until the site is up with the old workers, unless the client knows that they are not back."""
    old = facts.engines.among(deploy.old)
    if facts.engines.has_failed or not old:
        return _end_undo(deploy, facts, "")
    if not deploy.startup.has_begun:
        return Decision(replace(deploy, startup=Startup(), since=facts.now))
    if facts.is_settled and facts.is_old_served:
        return Decision(deploy.at(DeployStep.RETRY_OLD, facts.now))
    return _wait_for_old(_with_startup(deploy, facts, old), facts, old)


# --- the end -----------------------------------------------------------------------------------------------------


def _finish(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.pause:
        return _tell_cost(deploy, facts, deploy.pause)
    if deploy.switch.phase is not Phase.OVER and deploy.switch.holder:
        return _after_removal(deploy, facts)
    if facts.silent and facts.now < deploy.since + END_S:
        return Decision(deploy)
    if not deploy.is_recovery or facts.engines.is_interrupted:
        return Decision(deploy, exit_code=FAILED if deploy.is_recovery else deploy.exit_code)
    return _after_recovery(deploy, facts)


def _after_recovery(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.switch.phase is not Phase.OVER:
        return Decision(deploy, ("this run's own deploy was not tried",), exit_code=REFUSED)
    outcome = "kept" if deploy.exit_code == DONE else "dropped"
    if deploy.options.only_recovers:
        return Decision(deploy, (f"the version of the earlier deploy is {outcome}",), exit_code=DONE)
    message = f"the version of the earlier deploy is {outcome}: beginning this one"
    return Decision(begin(deploy.options, facts.now), (message,), (LOOK,))


def _tell_cost(deploy: Deploy, facts: Facts, pause: Pause) -> Decision:
    """The held requests are counted once they have their responses."""
    standings = facts.standings.values()
    waiting = sum(standing.waiting for standing in standings)
    if waiting and facts.is_old_served and facts.now < deploy.since + END_S:
        return Decision(deploy)
    held = [standing.held for standing in standings] + [None] * len(facts.silent)
    lines = deploy_words.paused(pause.ended(facts.now).lasted_s, held, waiting, facts.verdict)
    return Decision(replace(deploy, pause=None), tuple(lines))


def _counts(deploy: Deploy, facts: Facts) -> tuple[str, ...]:
    """With a pause they are told at the end, since an undo adds to them."""
    if deploy.pause:
        return ()
    counts = deploy_words.visitors_got(facts.verdict)
    return (f"{counts}; those during the replacement are not counted" if deploy.is_in_place else counts,)


def _after_removal(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.is_in_place:
        return _end(deploy, facts, deploy.exit_code)
    engines, is_kept = facts.engines, deploy.exit_code == DONE
    left = [each for each in engines.among(deploy.old if is_kept else deploy.new) if each.is_running]
    are_all_removed = not engines.lost_hosts and not left
    summary = None if deploy.is_recovery else replace(_summary(deploy, facts), are_all_removed=are_all_removed)
    if not are_all_removed:
        cause = _lost(deploy, engines) if engines.lost_hosts else f"{_names(deploy, left)} is not removed"
        return _leave(deploy, facts, deploy.exit_code, f"warning: {cause}").with_summary(summary)
    return _end(deploy, facts, deploy.exit_code).with_summary(summary)


def _summary(deploy: Deploy, facts: Facts) -> Summary:
    if deploy.exit_code == DONE:
        return Summary(Ending.KEPT, _names(deploy, facts.engines.among(deploy.new)))
    if facts.standings and not facts.is_old_served:
        return Summary(Ending.DROPPED)
    old = [container for container in facts.engines.among(deploy.old) if container.is_running]
    return Summary(Ending.DROPPED, _names(deploy, old))


def _end(deploy: Deploy, facts: Facts, exit_code: int, *messages: str) -> Decision:
    """End the deploy on the balancers too."""
    return Decision(replace(deploy, exit_code=exit_code).at(DeployStep.END, facts.now, Phase.OVER), messages)


def _leave(deploy: Deploy, facts: Facts, exit_code: int, cause: str) -> Decision:
    """Give up the lock, and have the balancers keep the version that goes out of the traffic."""
    left = replace(deploy, switch=replace(deploy.switch, holder=""), exit_code=exit_code).at(DeployStep.END, facts.now)
    return Decision(left, (cause, "the next deploy clears up"))


_STEPS: Final[Mapping[DeployStep, Callable[[Deploy, Facts], Decision]]] = {
    DeployStep.LOCK: _lock,
    DeployStep.START: _start,
    DeployStep.TRY_OLD: _try_old,
    DeployStep.PAUSE: _pause,
    DeployStep.AWAIT: _await,
    DeployStep.TRY: _try,
    DeployStep.ARM: _arm,
    DeployStep.WARM: _warm,
    DeployStep.SWITCH: _switch,
    DeployStep.WATCH: _watch,
    DeployStep.PASSED: _pass,
    DeployStep.RETIRE: _retire,
    DeployStep.UNDO: _undo,
    DeployStep.DROP: _drop,
    DeployStep.RESUME: _resume,
    DeployStep.RETRY_OLD: _retry_old,
    DeployStep.END: _finish,
}

_STEPS_IN_PLACE: Final[Mapping[DeployStep, Callable[[Deploy, Facts], Decision]]] = {
    **_STEPS,
    DeployStep.LOCK: _begin_in_place,
    DeployStep.PAUSE: _start_in_place,
    DeployStep.AWAIT: _await_in_place,
    DeployStep.ARM: _arm_in_place,
    DeployStep.RETIRE: _keep_in_place,
    DeployStep.DROP: _drop_in_place,
    DeployStep.RESUME: _resume_in_place,
}


def _added(deploy: Deploy, engines: Engines) -> list[Container]:
    """Return the containers that this run has started. Those of an earlier run are known from its switch."""
    return [] if deploy.is_recovery else [each for each in engines.containers if each.ref not in deploy.old]


def _start_limit_s(deploy: Deploy, containers: Sequence[Container]) -> float:
    return deploy.startup.limit_s(containers, deploy.options.wait_s, deploy.options.start_s)


def _with_startup(deploy: Deploy, facts: Facts, containers: Sequence[Container]) -> Deploy:
    startup = deploy.startup.after(facts.now - deploy.since, containers, facts.check_statuses)
    if facts.findings is not None:
        startup = replace(startup, last_finding=next(iter(facts.findings), ""))
    return replace(deploy, startup=startup)


def _slow_start_s(facts: Facts) -> float:
    return max((each.slow_start_s for each in facts.standings.values()), default=0.0)


def _command(verb: Verb, containers: Sequence[Container]) -> tuple[Command, ...]:
    return (Command(verb, tuple(containers)),) if containers else ()


def _lost(deploy: Deploy, engines: Engines) -> str:
    return f"Docker does not respond{_on(deploy, min(engines.lost_hosts))}"


def _on(deploy: Deploy, host: int) -> str:
    name = deploy.options.hosts[host]
    return f" on {name}" if name else ""


def _names(deploy: Deploy, containers: Sequence[Container]) -> str:
    return ", ".join(sorted(f"{each.name}{_on(deploy, each.host)}" for each in containers))
