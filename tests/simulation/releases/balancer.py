"""A model of one balancer, which gives the real state machine its facts. Each site has steady traffic."""

from collections import defaultdict
from dataclasses import dataclass, replace
from functools import partial
from itertools import count

from rosterd.releases.deploy import LOOK, Deploy, DeployStep, Facts, advance, paths_to_try
from rosterd.releases.deploy.transitions import next_steps
from rosterd.releases.deploy_state import OF_PROJECT, answer_for, first_state, state_in
from rosterd.releases.findings import Notes, Worse
from rosterd.releases.rehearsal import Tried
from rosterd.releases.standing import HOLD_S, Conflict, Standing, is_superseded
from rosterd.releases.switch import ON_TRIAL, Phase, Side, Switch, idle_side
from rosterd.releases.verdict import Verdict
from rosterd_ctl.remote.running import PROJECT
from rosterd_node.hosts.listing import COMPOSE, HOST, LIST_PORT, RETIRED
from rosterd_node.shared.deploy_protocol import ID_LENGTH, Cancel, Progress, Report, line_of, message_in
from rosterd_node.shared.tags import CONTAINER
from tests.simulation.releases.docker import Behaviour, Container

FIRST_CHECK_S = 1.0
VERDICT_S = 2.0
INTERVAL_S = 1.0
LOOK_AFTER_S = 5.0


@dataclass(frozen=True)
class Member:
    container: Container
    host: str
    is_up: bool

    @property
    def id(self):
        return self.container.id[:ID_LENGTH]

    @property
    def identity(self):
        return f"{self.container.name}@{self.host}"

    @property
    def site(self):
        return f"{self.container.labels[PROJECT]}/{self.container.service}"


@dataclass
class _Watch:
    switch: Switch
    present_before: frozenset[str]
    heard_at: float = 0.0
    phase_since: float = 0.0
    worse: Worse | None = None
    has_held: bool = False
    is_visited: bool = False
    old_status: int = 200

    def side_of(self, member):
        return self.switch.side_of(member.identity, self.present_before)


@dataclass
class _Driver:
    deploy: Deploy
    is_cancelled: bool = False
    is_busy: bool = False
    has_client: bool = True


class Balancer:
    """`drained` has the containers that a person has drained."""

    def __init__(self, machine, machines):
        self._machine, self._machines, self._scheduler = machine, machines, machine.scheduler
        self._watches, self._retired, self._numbers = {}, set(), count()
        self.drained = set()

    def serving(self, site):
        """Return the members that get the requests of `project/service`."""
        up = [member for member in self._members_of(site) if member.is_up]
        watch = self._judged(site)
        if watch is None:
            return up
        phase = watch.switch.phase
        is_held = watch.switch.holds_requests and self._scheduler.now < watch.heard_at + HOLD_S
        if is_held and phase <= Phase.READY:
            return []
        preferred = [member for member in up if watch.side_of(member) is not idle_side(phase)]
        return preferred if preferred or is_held else up

    def route(self, site, choose):
        """Return the member that gets one request, if any does. `choose` picks it from a list."""
        members = self.serving(site)
        if not members:
            return None
        member, watch = choose(members), self._watches.get(site)
        if watch and watch.side_of(member) is not Side.OLD:
            watch.is_visited = True
        return member

    def _machines_in_reach(self):
        if not self._machine.is_reachable:
            return [self._machine]
        return [machine for machine in self._machines if machine.is_reachable]

    def _members(self):
        machines = self._machines_in_reach()
        self._retired.update(*(machine.retired for machine in machines))
        for machine in machines:
            for container in machine.docker.all():
                if container.status == "running" and "rosterd.hosts" in container.labels and not container.is_one_off:
                    listens = container.behaviour in (Behaviour.RUNS, Behaviour.FAILS_REQUESTS)
                    is_checked = self._scheduler.now >= container.started_at + FIRST_CHECK_S
                    is_barred = container.id[:ID_LENGTH] in self._retired or container in self.drained
                    yield Member(container, machine.name, listens and is_checked and not is_barred)

    def _members_of(self, site):
        return [member for member in self._members() if member.site == site.removesuffix(":workers")]

    def _is_broken_by_worker(self):
        containers = (container for machine in self._machines for container in machine.docker.all())
        return any(container.is_running and container.behaviour is Behaviour.BREAKS_SITES for container in containers)

    def _tried(self, deploy):
        """A site that a worker breaks passes its health check, and fails its pages."""
        watch, status = self._watches.get(deploy.switch.name), 500 if self._is_broken_by_worker() else 200
        if not deploy.is_in_place or not watch:
            return Tried(200, 200)
        if deploy.step is DeployStep.TRY_OLD:
            watch.old_status = status
        return Tried(watch.old_status, status, status > watch.old_status, f"GET / gives {status}")

    def _judged(self, site):
        """A balancer takes a bad version back by itself, also without a client."""
        watch = self._watches.get(site)
        if watch and watch.switch.phase in ON_TRIAL and watch.switch.is_watched:
            new = [member for member in self._members_of(site) if watch.side_of(member) is Side.NEW]
            has_errors = any(member.container.behaviour is Behaviour.FAILS_REQUESTS for member in new)
            if has_errors and watch.switch.old and self._scheduler.now >= watch.phase_since + VERDICT_S:
                watch.switch, watch.worse = replace(watch.switch, phase=Phase.UNDONE), Worse("its requests fail")
        return watch

    # --- `rosterd status` and `rosterd members` --------------------------------------------------------------------

    def status(self):
        rows = defaultdict(list)
        for member in self._members():
            row = dict.fromkeys(("out_by_agent", "out_by_tracked", "down_reason", "manual_state", "weight_reason"))
            row |= {"name": member.identity, "state": "ready", "up": member.is_up, "sessions": 0}
            if member.container in self.drained:
                row |= {"state": "drain", "manual_state": "drain"}
            if member.is_up and member not in self.serving(member.site):
                row["weight_reason"] = "deploy"
            rows[member.site].append(row)
        usual = {"source": "declared", "maintenance": False, "missing_auth_server": None, "checks_ignored": False}
        services = [usual | {"name": site, "servers": servers} for site, servers in rows.items()]
        for service in services:
            service["forgotten_in_s"] = None
            service["routing"] = {"urls": [f"http://{service['name'].partition('/')[2]}.example.org/"]}
        return {
            "haproxy": {"reachable": True, "old_workers": []},
            "services": services,
            "declaration_errors": [],
            "barred": [],
            "deploys": self._deploys(),
        }

    def _deploys(self):
        """It vouches whenever that is true. A real balancer does so less often, which can only keep more data."""
        watches = [watch for watch in self._watches.values() if watch.switch.phase is not Phase.OVER]
        return [{"name": watch.switch.name, "unvisited": watch.has_held and not watch.is_visited} for watch in watches]

    def members(self):
        tags = {machine.name: {HOST: machine.name, LIST_PORT: "1"} for machine in self._machines_in_reach()}
        for member in self._members():
            tags[member.identity] = {HOST: member.host, CONTAINER: member.id, COMPOSE: member.site}
            if member.id in self._retired:
                tags[member.identity][RETIRED] = "1"
        usual = {"role": "web", "status": "alive"}
        return {"members": [usual | {"name": name, "node": name, "tags": tags[name]} for name in tags]}

    # --- what `down` needs ----------------------------------------------------------------------------------------

    def claims(self):
        """Return the stored claims. This balancer forgets a site together with its last member."""
        places = defaultdict(list)
        for member in self._members():
            places[member.site].append(f"{member.host}/{member.site}")
        return {"services": {site: {"places": found} for site, found in places.items()}}

    def drain(self, nodes):
        self.drained.update(member.container for member in self._members() if member.identity in nodes)

    # --- `rosterd deploy-step --protocol` --------------------------------------------------------------------------

    def serve(self, pipe):
        drivers = {}
        for message in map(message_in, pipe.lines()):
            if message.site not in drivers and (deploy := self._deploy_in(message)):
                drivers[message.site] = _Driver(deploy)
            if driver := drivers.get(message.site):
                self._take(message, driver, pipe)
        for driver in drivers.values():
            driver.has_client = False
        pipe.has_ended = True

    def _deploy_in(self, message):
        if message.state:
            return state_in(message.state)
        if isinstance(message, Report):
            number = str(next(self._numbers))
            return first_state(message.request, OF_PROJECT, number, number, self._scheduler.now)
        return None

    def _take(self, message, driver, pipe):
        if isinstance(message, Report):
            driver.is_busy = True
            self._scheduler.spawn(partial(self._step, driver, message, pipe), self._machine.system)
        elif isinstance(message, Cancel):
            driver.is_cancelled = True
            if driver.deploy.way_back:
                self._hear(driver.deploy.way_back)
        elif not driver.is_busy:
            self._hear(driver.deploy.switch)

    def _step(self, driver, report, pipe):
        look_at, is_fresh = self._scheduler.now + LOOK_AFTER_S, True
        while driver.has_client:
            engines = replace(report.engines, is_interrupted=report.engines.is_interrupted or driver.is_cancelled)
            before = driver.deploy
            decision = advance(before, replace(self._facts(before, engines), are_engines_fresh=is_fresh))
            assert decision.deploy.step in next_steps(before)
            driver.deploy, is_fresh = decision.deploy, False
            for text in decision.messages:
                pipe.write(line_of(Progress(report.site, text)).decode())
            is_waiting = decision.deploy == before
            if decision.commands or decision.exit_code is not None or (is_waiting and self._scheduler.now >= look_at):
                answer = answer_for(report.site, replace(decision, commands=decision.commands or (LOOK,)))
                pipe.write(line_of(answer).decode())
                driver.is_busy = False
                return
            if is_waiting:
                self._scheduler.sleep(INTERVAL_S)

    def _facts(self, deploy, engines):
        alive = {member.id: member for member in self._members()}
        members = {container.ref: alive[container.id] for container in engines.running if container.id in alive}
        identities = {ref: member.identity for ref, member in members.items()}
        switch = deploy.switch
        if deploy.step is DeployStep.LOCK:
            switch = replace(switch, old=frozenset(identities.values()))
        answer = self._hear(switch)
        awaited = [members[ref] for ref in deploy.new if ref in members and deploy.step is DeployStep.AWAIT]
        return Facts(
            self._scheduler.now,
            engines,
            identities=identities,
            alive=frozenset(member.identity for member in alive.values()),
            standings={self._machine.name: answer} if isinstance(answer, Standing) else {},
            conflict=answer if isinstance(answer, Conflict) else None,
            problems=[f"{member.identity} fails its health check" for member in awaited if not member.is_up],
            tried=dict.fromkeys(paths_to_try(deploy, Verdict()), self._tried(deploy)),
        )

    def _hear(self, switch):
        now, watch, members = self._scheduler.now, self._judged(switch.name), self._members_of(switch.name)
        rival = watch and Conflict(watch.switch, now - watch.heard_at)
        if switch.is_in_place and watch and watch.switch.id != switch.id:
            watch = None
        if watch and watch.switch.id == switch.id:
            if switch.holder not in ("", watch.switch.holder) and not rival.is_abandoned:
                return rival
        elif switch.phase is Phase.OVER:
            return Standing(Phase.OVER)
        elif watch and watch.switch.phase is not Phase.OVER and not is_superseded(rival, switch):
            return rival
        else:
            watch = self._watches[switch.name] = _Watch(switch, frozenset(member.identity for member in members))
        if switch.phase > watch.switch.phase:
            watch.phase_since = now
        phase = max(switch.phase, watch.switch.phase)
        watch.switch, watch.heard_at = replace(switch, phase=phase, new=switch.new or watch.switch.new), now
        watch.has_held |= switch.holds_requests
        sides = [watch.side_of(member) for member in members if member.is_up]
        new_up = sides.count(Side.NEW)
        verdict = Verdict(notes=Notes(worse=watch.worse))
        return Standing(phase, True, len(sides) - new_up, new_up, verdict=verdict)
