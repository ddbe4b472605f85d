"""Polls what HAProxy runs, and follows whether it responds."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from math import ceil
from pathlib import Path

import structlog

from rosterd.errors import ProxyError
from rosterd.model import Action, Running, RunningServer, ServerKey, Wait
from rosterd.model.layered import changed_keys
from rosterd.model.running import CheckFailure
from rosterd.proxy.runtime_api.master import Processes
from rosterd.proxy.runtime_api.stats import MAX_STAT_QUERIES, status_question, statuses_in
from rosterd.proxy.runtime_api.worker import MAX_ASKED, PartialQuery, observation_of
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.reconcile.health import Transitions
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.state import HAProxyState, Membership, Silence
from rosterd.system.event_loop import LongSteps, next_time

log = structlog.get_logger(__name__)

# When HAProxy is read next, and which of its servers. Pure: every method takes `now` (monotonic seconds).
#
# - Without a reason, all servers are read at the interval of the settings, and for a small share of the time at most.
# - While the effect of an action is awaited, HAProxy is read often, and less often the longer that takes. Among many
#   servers only those are read that the loop has changed or waits for.
# - A HAProxy that does not answer is looked for often.

LOOK_AGAIN_S = 0.25
"""Time between two attempts to reach an absent HAProxy."""

QUICK_LOOK_S = 0.003
CHECK_LOOK_S = 0.01
SLOWEST_QUICK_LOOK_S = 0.25
QUICK_LOOKS_GROW = 1.5
LOOK_SHARE = 2.0
"""The first look after an action comes after `QUICK_LOOK_S`, and after `CHECK_LOOK_S` if only first checks are awaited:
HAProxy then needs no further command. Each next look comes later by this factor, up to the slowest; between two looks
lies at least `LOOK_SHARE` times what the last one took."""

MAX_SHARE_OF_ALL = 0.02
SLOWEST_LOOK_AT_ALL_S = 5.0
"""Without a reason to look, all servers are read for at most this share of the time, but at least this often."""

MIN_SERVERS = 200
"""Below this number, all servers are read each time: that takes a thousandth of a second."""


class PollSchedule:
    """The next look at one HAProxy. The observer notes each look; the parts that need a result request one."""

    def __init__(self, now: float, min_servers: int = MIN_SERVERS) -> None:
        """Make the first look due now. From `min_servers` on, single servers may be read."""
        self.due_at = now
        """When the next look is due."""
        self._all_due_at = now
        self._min_servers = min_servers
        self._quick_s = QUICK_LOOK_S
        self._took_s = 0.0
        self._awaited: tuple[ServerKey, ...] = ()

    # --- which servers ---------------------------------------------------------------------------------------------

    def servers(self, running: Running | None, now: float) -> PartialQuery | None:
        """Return the question for the servers that the loop waits for; None if all servers are to be read."""
        return None if now >= self._all_due_at else self._some_servers(running)

    def servers_after(
        self, running: Running | None, actions: Sequence[Action], waits: Sequence[Wait]
    ) -> PartialQuery | None:
        """Return the question for the servers that these actions change, and that the loop waits for from now on.

        Returns None if all servers are to be read.
        """
        self._awaited = tuple((wait.service, wait.name) for wait in waits)
        return self._some_servers(running, actions)

    def _some_servers(self, running: Running | None, actions: Sequence[Action] = ()) -> PartialQuery | None:
        if running is None or self._has_few_servers(running) or len(actions) > MAX_ASKED:
            return None
        return PartialQuery.of(running, self._awaited, actions)

    def _has_few_servers(self, running: Running) -> bool:
        return sum(map(len, running.backends.values())) < self._min_servers

    # --- when ------------------------------------------------------------------------------------------------------

    def note(
        self, running: Running | None, some: PartialQuery | None, *, took_s: float, interval_s: float, now: float
    ) -> None:
        """Note what a look at all or `some` servers has found, and make the next one due after the interval."""
        self._took_s = took_s
        if running is None:
            self._all_due_at = now + min(interval_s, LOOK_AGAIN_S)
        elif some is None:
            longest_s = min(ceil(took_s / MAX_SHARE_OF_ALL), SLOWEST_LOOK_AT_ALL_S)
            self._all_due_at = next_time(now, max(interval_s, longest_s))
        self.due_at = self._all_due_at

    def request_now(self, now: float) -> None:
        """Have all servers read now, after an error or a change by another hand."""
        self.due_at = self._all_due_at = now

    def request(self, now: float) -> None:
        """Request a look soon, since an effect is awaited; each call waits longer."""
        self.due_at = min(self.due_at, now + max(self._quick_s, self._rest_s(LOOK_SHARE)))
        self._quick_s = min(SLOWEST_QUICK_LOOK_S, self._quick_s * QUICK_LOOKS_GROW)

    def request_for_checks(self, now: float) -> None:
        """Request a look when first checks that have just been enabled should have ended."""
        self._quick_s = CHECK_LOOK_S
        self.request(now)

    def expect_effect(self) -> None:
        """Begin with the shortest wait again: HAProxy has changed, and an effect may follow soon."""
        self._quick_s = QUICK_LOOK_S

    def request_within(self, seconds: float, now: float) -> None:
        """Have all servers read within this time, or later if a look takes long."""
        self._request_all(now + max(seconds, self._rest_s(LOOK_SHARE)))

    def request_in_quiet(self, seconds: float, running: Running | None, now: float) -> None:
        """Have all servers read within this time, or later where all looks together would take too much of the time.

        With few servers a look costs next to nothing. If it takes long, the machine is busy, and the look is needed all
        the more.
        """
        is_cheap = running is None or self._has_few_servers(running)
        self._request_all(now + max(seconds, 0.0 if is_cheap else self._rest_s(1 / MAX_SHARE_OF_ALL)))

    def _rest_s(self, factor: float) -> float:
        """Return a pause in proportion to the last poll, bounded because HAProxy may have stalled during it."""
        return min(factor * self._took_s, SLOWEST_LOOK_AT_ALL_S)

    def _request_all(self, at: float) -> None:
        self.due_at = self._all_due_at = min(self.due_at, at)


# Reads what HAProxy runs, and follows whether it answers. `PollSchedule` says when that is due.
#
# The observer is the owner of `HAProxyState`. An answer is complete or counts as none: after an error, what HAProxy
# runs
# is unknown until the next good answer.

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
        next_look: PollSchedule,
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
            question = status_question(islice(self._failing.values(), MAX_STAT_QUERIES))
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
