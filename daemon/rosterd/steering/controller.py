"""Deploys, canaries and watches, as the one object that the control loop calls."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial

from rosterd.config.rollout import EditRollout
from rosterd.policy import ServersByBackend
from rosterd.reconcile.observe.watches.counter_feed import CounterFeed
from rosterd.reconcile.state.outcome import Outcome
from rosterd.reconcile.state.shared import SharedState
from rosterd.report import Report
from rosterd.services.steering import Steering
from rosterd.settings import ServiceSettings
from rosterd.steering.canary_watch import CanaryWatch
from rosterd.steering.deploy_watch import Scene
from rosterd.steering.deploys import Deploys, Surroundings
from rosterd.steering.error_watch import ErrorWatch
from rosterd.steering.release_watch import ReleaseWatches
from rosterd.system.state_writer import StateWriters
from rosterd.telemetry.trace import Word


@dataclass(frozen=True, slots=True, kw_only=True)
class LoopAccess:
    """How the steering reads the results of the control loop, and asks for another pass."""

    outcome: Callable[[], Outcome | None]
    served: Callable[[], ServersByBackend]
    running_map: Callable[[], Mapping[str, str]]
    report: Callable[[], Report]
    wake: Callable[[Word], object]
    clock: Callable[[], float]


class SteeringController:
    """Implements `TrafficSteering` of `reconcile/features`."""

    def __init__(
        self, rollout: EditRollout, state: SharedState, feed: CounterFeed, loop: LoopAccess, writers: StateWriters
    ) -> None:
        self._rollout = rollout
        self._state = state
        self._loop = loop
        state_dir = rollout.last_good_or_candidate.settings.proxy.state_dir
        wake_for_operator = partial(loop.wake, "operator")
        surroundings = Surroundings(self._scene, loop.running_map, wake_for_operator, loop.clock)
        self.errors = ErrorWatch()
        wake_for_poll = partial(loop.wake, "poll")
        self.canaries = CanaryWatch(rollout, state.haproxy, state.membership, loop.served, wake_for_poll, writers)
        self.deploys = Deploys(state_dir, feed, self.errors, surroundings, writers)
        self.watches = ReleaseWatches(feed, loop.report, loop.running_map, wake_for_operator)

    def withheld_canaries(self, services: tuple[ServiceSettings, ...]) -> Collection[str]:
        return self.canaries.withheld(services)

    def steer(self, now: float) -> Steering:
        scene = self._scene()
        parts = self.deploys.steer(scene), self.watches.steer(scene, now), self.canaries.steer()
        self.errors.distorted = self.deploys.services_with_fallback
        return Steering.joined(parts)

    @property
    def needs_fast_polls(self) -> bool:
        return self.deploys.is_moving

    def _scene(self) -> Scene:
        revision = self._rollout.last_good_or_candidate
        outcome = self._loop.outcome()
        config = outcome.desired.contents if outcome else None
        table = self._state.membership.table
        running = self._state.haproxy.running
        return Scene(table, revision.table.services, revision.settings, running, config)
