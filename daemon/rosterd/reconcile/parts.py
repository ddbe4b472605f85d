"""The parts of the loop, built from its surroundings. The daemon builds them once; a test builds them as it likes."""

from __future__ import annotations

import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any

from rosterd.certificates.keeper import CertificateKeeper
from rosterd.config.edits import Edits
from rosterd.config.last_good import GoodTemplate
from rosterd.config.renderer import IncrementalRenderer
from rosterd.config.rollout import Probation
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.diagnostics import KnownWarnings
from rosterd.proxy.installer import Installer
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.attempts import Attempts
from rosterd.reconcile.controller import Controller
from rosterd.reconcile.decider import Decider
from rosterd.reconcile.executor import Executor
from rosterd.reconcile.file_sync import FileSync
from rosterd.reconcile.first_file import FirstFile
from rosterd.reconcile.health import HealthHistory, Transitions
from rosterd.reconcile.inbox import Inbox
from rosterd.reconcile.journal import Journal
from rosterd.reconcile.observer import MIN_SERVERS, Observer, PollSchedule
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.planning.planner import Planner
from rosterd.reconcile.reloader import Reloader
from rosterd.reconcile.runtime_updater import RuntimeUpdater
from rosterd.reconcile.state import AgentState, HAProxyState, Membership
from rosterd.reconcile.wakeup import Wakeup
from rosterd.reconcile.weighting import LoneServers, OutlierWatch, OwnCheck, RoundTrips, Weighting, ZoneWatch, passes
from rosterd.system.event_loop import LongSteps
from rosterd.system.sd_notify import Notifier

COUNTS_WITHIN_S = 2.0
"""Timeout of the answer with the responses of all servers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependencies:
    """What the loop works with.

    `clock` is monotonic seconds, `time_of_day` seconds since 1970, `jitter` a random number from 0 to 1, `pid` that of
    this process. `record` takes each decision with its time. From `min_servers` on, HAProxy is asked for single ones.
    `round_trips` asks the agent how far members are, and `own_check` repeats the health check of a server. `steps` runs
    the steps of a turn that may take long.
    """

    pid: int
    edits: Edits
    good_template: GoodTemplate
    renderer: IncrementalRenderer
    file: ConfigFile
    runtime: HAProxySocket
    installer: Installer
    notifier: Notifier
    journal: Journal
    clock: Callable[[], float]
    jitter: Callable[[], float]
    round_trips: RoundTrips
    record: Callable[[Outcome, float], None] = lambda _outcome, _now: None
    time_of_day: Callable[[], float] = time.time
    own_check: OwnCheck = passes
    min_servers: int = MIN_SERVERS
    steps: LongSteps = field(default_factory=LongSteps)


class Loop:
    """The loop's parts: each is built when it is first used, from its surroundings and the parts that it needs.

    The daemon runs the controller and `parts_beside`, and reports to the inbox. Nothing is started, read or asked
    before.
    """

    def __init__(self, around: Dependencies) -> None:
        """Begin with the parts that need no other one: what is known of the agent, its members and HAProxy."""
        self.around, self._clock, self.rollout = around, around.clock, around.edits.rollout
        self.agent, self.membership = AgentState(self._clock()), Membership()
        self.haproxy, self.transitions = HAProxyState(self._clock()), Transitions()
        self.wakeup, self.health = Wakeup(around.journal), HealthHistory()
        self._next_look = PollSchedule(self._clock(), around.min_servers)
        self._warnings, self._probation, self._steps = KnownWarnings(), Probation(), around.steps

    @property
    def parts_beside(self) -> tuple[Callable[[], Coroutine[Any, Any, None]], ...]:
        """What runs beside the turns, each until it is cancelled."""
        wake = partial(self.wakeup.set, "file")
        return (
            partial(self.around.edits.run, wake),
            partial(self.certificates.run, wake),
            self.outliers.run,
            self.lone_servers.run,
            self.zone_watch.run,
        )

    @cached_property
    def observer(self) -> Observer:
        """Reads what HAProxy runs."""
        return Observer(
            haproxy=self.haproxy,
            membership=self.membership,
            transitions=self.transitions,
            next_look=self._next_look,
            runtime=self.around.runtime,
            processes=self.around.installer.processes,
            by_master=self.around.installer.observe,
            news=partial(self.around.journal.begin, "poll"),
            steps=self._steps,
            clock=self._clock,
        )

    @cached_property
    def decider(self) -> Decider:
        """Decides what HAProxy should run."""
        return Decider(
            agent=self.agent,
            membership=self.membership,
            haproxy=self.haproxy,
            rollout=self.rollout,
            renderer=self.around.renderer,
            steps=self._steps,
            clock=self._clock,
        )

    @cached_property
    def outliers(self) -> OutlierWatch:
        """Counts the responses of servers with `error_limit`."""
        return OutlierWatch(
            socket=HAProxySocket(self.around.runtime.path, COUNTS_WITHIN_S),
            services=lambda: self.rollout.last_good_or_candidate.settings.services,
            changed=partial(self.wakeup.set, "poll"),
            clock=self._clock,
        )

    @cached_property
    def lone_servers(self) -> LoneServers:
        """Checks single servers while the checks of HAProxy are ignored."""
        return LoneServers(
            services=lambda: self.rollout.last_good_or_candidate.services,
            panic_modes=lambda: {name: each.panic_mode for name, each in self.weighting.weights.items()},
            changed=partial(self.wakeup.set, "poll"),
            own_check=self.around.own_check,
        )

    @cached_property
    def zone_watch(self) -> ZoneWatch:
        """Orders the zones by their distance."""
        return ZoneWatch(
            agent=self.agent,
            membership=self.membership,
            services=lambda: self.rollout.last_good_or_candidate.settings.services,
            round_trips=self.around.round_trips,
            clock=self._clock,
            changed=partial(self.wakeup.set, "poll"),
        )

    @cached_property
    def weighting(self) -> Weighting:
        """Gives each server its share of the traffic."""
        return Weighting(
            agent=self.agent,
            membership=self.membership,
            haproxy=self.haproxy,
            outliers=self.outliers,
            lone_servers=self.lone_servers,
            zone_watch=self.zone_watch,
        )

    @cached_property
    def planner(self) -> Planner:
        """Compares what is desired with what runs."""
        return Planner(rollout=self.rollout, membership=self.membership, transitions=self.transitions)

    @cached_property
    def attempts(self) -> Attempts:
        """Keeps which candidate is tried, and when it is tried again."""
        return Attempts(
            rollout=self.rollout,
            config_file=self.around.file.path,
            keep_rejected=self.around.installer.keep_rejected,
            clock=self._clock,
            jitter=self.around.jitter,
            metrics=self.around.journal.metrics,
        )

    @cached_property
    def updater(self) -> RuntimeUpdater:
        """Changes servers by the runtime API."""
        return RuntimeUpdater(self.around.runtime, self.around.journal.metrics)

    @cached_property
    def reloader(self) -> Reloader:
        """Reloads HAProxy."""
        return Reloader(
            attempts=self.attempts, installer=self.around.installer, warnings=self._warnings, clock=self._clock
        )

    @cached_property
    def file_sync(self) -> FileSync:
        """Keeps the configuration file in step."""
        return FileSync(
            attempts=self.attempts,
            reloader=self.reloader,
            rollout=self.rollout,
            file=self.around.file,
            installer=self.around.installer,
            warnings=self._warnings,
            again=self.wakeup.set_again,
            clock=self._clock,
        )

    @cached_property
    def certificates(self) -> CertificateKeeper:
        """Keeps HAProxy's certificates in step with the folder of the operator."""
        return CertificateKeeper(self.around.runtime, self._clock, self.around.time_of_day)

    @cached_property
    def executor(self) -> Executor:
        """Carries out plans."""
        return Executor(
            clock=self._clock,
            agent=self.agent,
            haproxy=self.haproxy,
            rollout=self.rollout,
            probation=self._probation,
            renderer=self.around.renderer,
            good_template=self.around.good_template,
            observer=self.observer,
            next_look=self._next_look,
            decider=self.decider,
            weighting=self.weighting,
            planner=self.planner,
            updater=self.updater,
            steps=self._steps,
            reloader=self.reloader,
            file_sync=self.file_sync,
            first_file=FirstFile(agent=self.agent, rollout=self.rollout, clock=self._clock),
            journal=self.around.journal,
            wakeup=self.wakeup,
            service_manager=self.around.notifier,
        )

    @cached_property
    def inbox(self) -> Inbox:
        """Takes what the Serf agent and the operator report."""
        return Inbox(
            agent=self.agent, decider=self.decider, journal=self.around.journal, wakeup=self.wakeup, clock=self._clock
        )

    @cached_property
    def controller(self) -> Controller:
        """Makes the turns."""
        return Controller(
            clock=self._clock,
            agent=self.agent,
            haproxy=self.haproxy,
            health=self.health,
            rollout=self.rollout,
            probation=self._probation,
            inbox=self.inbox,
            wakeup=self.wakeup,
            edits=self.around.edits,
            certificates=self.certificates,
            observer=self.observer,
            next_look=self._next_look,
            decider=self.decider,
            weighting=self.weighting,
            planner=self.planner,
            steps=self._steps,
            executor=self.executor,
            attempts=self.attempts,
            updater=self.updater,
            reloader=self.reloader,
            file_sync=self.file_sync,
            journal=self.around.journal,
            notifier=self.around.notifier,
            record=self.around.record,
        )
