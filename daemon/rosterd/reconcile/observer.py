"""Reads what HAProxy runs, and follows whether it answers. `NextLook` says when that is due.

The observer is the owner of `HAProxyState`. An answer is complete or counts as none: after an error, what HAProxy runs
is unknown until the next good answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path

import structlog

from rosterd.errors import ProxyError
from rosterd.model import Running, RunningServer, ServerKey
from rosterd.model.layered import changed_keys
from rosterd.model.running import CheckFailure
from rosterd.proxy.runtime_api.check_status import status_question, statuses_in
from rosterd.proxy.runtime_api.master import Processes
from rosterd.proxy.runtime_api.replies import observation_of
from rosterd.proxy.runtime_api.stats import MAX_ASKED
from rosterd.proxy.socket import HAProxySocket
from rosterd.proxy.worker import observe
from rosterd.reconcile.long_steps import LongSteps
from rosterd.reconcile.next_look import NextLook
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.state import HAProxyState, Membership, Transitions
from rosterd.reconcile.state.silence import Silence

log = structlog.get_logger(__name__)

SETTLE_WITHIN_S = 1.0
SETTLE_STEP_S = 0.005
"""How long the runtime socket may still be the old worker's after a proven reload, and how often that is asked. A slow
answer gets more: two of its deadlines."""

STOPPING = "; HAProxy is being stopped, and ends with the last request that runs"
"""What is added to an error while the worker says so."""


class Observer:
    """Reads one HAProxy."""

    def __init__(  # noqa: PLR0913  each is a part of the loop, or a way to HAProxy
        self,
        *,
        haproxy: HAProxyState,
        membership: Membership,
        transitions: Transitions,
        next_look: NextLook,
        runtime: HAProxySocket,
        news: Callable[[], object],
        steps: LongSteps,
        processes: Callable[[], Awaitable[Processes | None]],
        by_master: Callable[[], Awaitable[Running | None]],
        clock: Callable[[], float],
    ) -> None:
        """Connect the parts; `processes` and `by_master` ask the master, `clock` is monotonic seconds."""
        self.looked_at = clock()
        """When HAProxy was asked for the newest answer that is known."""
        self.answer_s = 0.0
        """How long HAProxy took for that answer."""
        self.silence = Silence()
        """Whether the worker has been silent for long while the master answers."""
        self.relayed: Running | None = None
        """What HAProxy runs as read through its master, while the file of its runtime socket is gone.

        No command reaches the worker then, but its servers are known, also to a daemon that has just started.
        """
        self.was_away = False
        """True if the last answer came from a HAProxy that had been away for longer than a reload takes."""
        self.has_ended = False
        """True if the last look has found that HAProxy, its master included, has ended since it last answered."""
        self.check_statuses: Mapping[ServerKey, str] = {}
        """The HTTP status that failed the last check of a server."""
        self._failing: dict[ServerKey, int] = {}
        self._has_answered = False
        self._is_awaited = False
        self._haproxy = haproxy
        self._membership = membership
        self._transitions = transitions
        self._next_look = next_look
        self._runtime = runtime
        self._processes = processes
        self._news = news
        self._steps = steps
        self._by_master = by_master
        self._clock = clock

    async def look(self, interval_s: float) -> Running | None:
        """Read what HAProxy runs; returns None when it does not answer. The next look is due after the interval."""
        began_at = self._clock()
        self.was_away = self.has_ended = False
        some = self._next_look.servers(self._haproxy.running, began_at)
        try:
            running = await observe(self._runtime, self.question, some)
        except ProxyError as error:
            await self._miss(error)
        else:
            await self.see(running, began_at)
        now = self._clock()
        self._next_look.note(self._haproxy.running, some, took_s=now - began_at, interval_s=interval_s, now=now)
        return self._haproxy.running

    @property
    def question(self) -> str:
        """The command to send: running requests are read only while a server is being removed, since they cost more."""
        backends = self._haproxy.running.backends if self._haproxy.running else {}
        leaving = ((service, backends.get(service, {}).get(name)) for service, name in self._transitions.departed)
        return observation_of([(service, server.id) for service, server in leaving if server is not None])

    def forget(self) -> None:
        """Forget what HAProxy runs: an error has left that open."""
        self._haproxy.forget()

    def see_last(self, backends: Mapping[str, Mapping[str, RunningServer]]) -> None:
        """Take what a worker ran just before the reload that replaced it.

        An operator may have changed a server's state since the last look, and the new worker does not know of that.
        """
        self._haproxy.see_last(backends, self._membership.template_servers)

    def note_parked(self, parked: Mapping[str, Mapping[str, None]]) -> None:
        """Note the servers of each service whose weight 0 is standby, and no drain."""
        self._haproxy.note_parked(parked)

    def note_desired(self, outcome: Outcome) -> None:
        """Restore manual states on a new worker only for servers that proven settings desire; forget all others.

        With reloads alone that is all of them, since no configuration file can contain a drain.
        """
        manual = self._haproxy.manual
        if outcome.blueprint.settings.proxy.apply_mode == "reload":
            manual.restore_only(())
        elif self._haproxy.running is not None:
            manual.restore_only(outcome.desired.keys)

    async def look_for(self, pid: int, patience_s: float) -> None:
        """Look until the new worker answers: for a moment the old one may still answer on the runtime socket."""
        give_up_at = self._clock() + max(SETTLE_WITHIN_S, patience_s)
        while self._clock() < give_up_at:
            self.forget()  # otherwise the change from the old worker to ours would be logged as a restart
            running = await self.look(SETTLE_STEP_S)
            if running is not None and running.pid == pid:
                return
            await asyncio.sleep(SETTLE_STEP_S)
        self.forget()

    async def _miss(self, error: ProxyError) -> None:
        """Find out what is known of a HAProxy that does not answer on its runtime socket."""
        haproxy, now = self._haproxy, self._clock()
        self._note_error(error, now)
        is_gone = _is_gone(self._runtime.path) or isinstance(error.__cause__, ConnectionRefusedError)
        self.relayed = await self._by_master() if is_gone else None
        if self.relayed is None:
            haproxy.forget()
        else:
            haproxy.see_by_master(self.relayed, self._membership.template_servers)
        processes = await self._processes()
        if self._has_answered and is_gone and processes is None:
            self.has_ended, self._has_answered = True, False
        # A worker that is being stopped listens nowhere. Another one in its place would undo the stop.
        self.silence = self.silence.after(None if self._is_stopping else processes, now, is_gone=is_gone)

    def _note_error(self, error: ProxyError, now: float) -> None:
        """Note that HAProxy does not answer, and log it once for each reason."""
        reachability = self._haproxy.reachability
        is_news = reachability.fails(now, f"{error}{STOPPING if self._is_stopping else ''}")
        if reachability.may_still_start(now):
            if not self._is_awaited:
                log.info("proxy.waiting", error=str(error))
            self._is_awaited = True
        elif is_news or self._is_awaited:
            self._is_awaited = False
            self._news()
            log.warning(
                "proxy.lost",
                error=str(error),
                effect="the configuration file stays up to date, so that HAProxy can start from it",
            )

    @property
    def _is_stopping(self) -> bool:
        return self.relayed is not None and self.relayed.stopping

    async def see(self, running: Running, asked_at: float) -> None:
        """Take what HAProxy runs, from a look or from its answer to runtime commands."""
        now, self.looked_at = self._clock(), asked_at
        self.answer_s = now - asked_at
        haproxy, before = self._haproxy, self._haproxy.running
        if haproxy.reachability.error:
            after_s = round(now - haproxy.reachability.since, 3)
            self._news()
            log.info("proxy.reached", pid=running.pid, version=running.version, after_s=after_s)
            self.was_away = after_s > SETTLE_WITHIN_S
        elif before is not None and before.pid != running.pid:
            self._news()
            log.warning("proxy.restarted", pid=running.pid, was=before.pid)
        self.silence = Silence()
        self.relayed = None
        self._has_answered = True
        changed = _changed_servers(before, running)
        self._steps.note(len(changed))
        members = self._membership
        await self._steps.run(partial(haproxy.see, running, now, members.template_servers, members.own_weights))
        await self._read_statuses(running, changed)

    async def _read_statuses(self, running: Running, changed: Iterable[ServerKey]) -> None:
        """Ask for the status of the checks that fail by their status. It is for messages alone."""
        servers = ((key, running.backends.get(key[0], {}).get(key[1])) for key in (*self._failing, *changed))
        self._failing = {key: each.id for key, each in servers if each and each.check_failure is CheckFailure.STATUS}
        if not self._failing:
            self.check_statuses = {}
            return
        with suppress(ProxyError):
            question = status_question(islice(self._failing.values(), MAX_ASKED))
            known = {**self.check_statuses, **statuses_in(await self._runtime.ask(question))}
            self.check_statuses = {key: status for key, status in known.items() if key in self._failing}


def _changed_servers(before: Running | None, after: Running) -> list[ServerKey]:
    old, new = before.backends if before else {}, after.backends
    if old is new:
        return []
    pairs = ((service, old.get(service, {}), servers) for service, servers in new.items())
    return [(service, name) for service, one, other in pairs if one is not other for name in changed_keys(one, other)]


def _is_gone(path: Path) -> bool:
    """Return whether there is no such file; one that the daemon may not look for counts as there."""
    try:
        return not path.exists()
    except OSError:
        return False
