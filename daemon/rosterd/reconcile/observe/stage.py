"""Observe: brings the loop's knowledge of HAProxy and of the files up to date."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from rosterd.model import Running
from rosterd.proxy.new_listeners import NewListeners
from rosterd.reconcile.observe.agent_listener import Staleness
from rosterd.reconcile.observe.edit_reader import EditReader
from rosterd.reconcile.observe.health_monitor import HealthMonitor
from rosterd.reconcile.observe.observer import Observer
from rosterd.reconcile.observe.poll_schedule import PollSchedule
from rosterd.reconcile.verdicts.verdicts import Verdicts


@dataclass(frozen=True, kw_only=True)
class ObserveStage:
    polls: PollSchedule
    observer: Observer
    edit_reader: EditReader
    staleness: Staleness
    health: HealthMonitor
    verdicts: Verdicts
    listeners: NewListeners
    inherit: Callable[[Running, float], Awaitable[None]]
    """Lets the first decision start from the servers that HAProxy runs. Later calls do nothing."""
    clock: Callable[[], float]

    async def run(self) -> float:
        """Read all that is due. Return the time for which the rest of the pass decides."""
        if self.clock() >= self.polls.due_at:
            await self._poll()
        if self.edit_reader.read():
            self.verdicts.on_edit()
        now = self.clock()
        self.staleness.log_change(now)
        await self.health.update_and_log(now)
        return now

    async def poll_now(self) -> None:
        """Poll all servers, whether or not that is due."""
        self.polls.request_now(self.clock())
        await self._poll()

    def due_at(self, now: float) -> float:
        """Return when this stage needs the next pass."""
        stale_at = self.staleness.due_at
        return min(self.polls.due_at, stale_at) if stale_at is not None and stale_at > now else self.polls.due_at

    def forget_haproxy(self) -> None:
        self.observer.forget()

    def close(self) -> None:
        self.observer.close()
        self.health.close()

    async def _poll(self) -> None:
        poll = await self.observer.routine_poll()
        if poll.running is not None:
            self.verdicts.on_haproxy_alive()
            await self.listeners.resume()
            await self.health.judge_checks(poll.running)
        elif poll.has_exited:
            await self.verdicts.on_haproxy_exit()
        if poll.is_back:
            self.verdicts.on_haproxy_back()
        if running := poll.running or poll.relayed:  # the master relays a poll if the runtime socket is gone
            await self.inherit(running, self.clock())
