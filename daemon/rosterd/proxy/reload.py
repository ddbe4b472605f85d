"""Reloads of HAProxy, with proof.

Rules:

- A reload succeeds only when HAProxy proves it. From 2.7 on, the master answers when the new worker runs or has failed.
  Before 2.7 the answer is empty: the master executes itself again, refuses connections for up to a few hundred
  milliseconds, and `show proc` then lists a new worker, or one more failed reload.
- The proof is an answer of the new worker. A forked worker may still end during its start (a chroot that does not
  exist, a user that it may not become), and up to 3.0 the master ends with it.
- The wait ends at once when the master or the new worker has ended.
- A master that executes itself again can lose a question that it has accepted: the connection stays open without an
  answer. During a reload each question has a short deadline, which grows, and is asked again.
- Every wait has a deadline.
"""

import asyncio
import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import psutil

from rosterd.errors import (
    ProxyDied,
    ProxyGarbled,
    ProxyUnreachable,
    ReloadFailed,
    ReloadPostponed,
    ReloadUnproven,
    StartRefused,
)
from rosterd.model import Running
from rosterd.proxy.process import (
    ProcessContext,
    StderrTail,
    continue_stopped,
    has_ended,
    listening_process,
    process_context_of,
    stderr_tail,
)
from rosterd.proxy.runtime_api import worker as replies
from rosterd.proxy.runtime_api.master import (
    RELOAD,
    RELOAD_ANSWERS_SINCE,
    SHOW_PROC,
    Processes,
    ReloadAnswer,
    ReloadOutcome,
    Version,
    Worker,
    by_master,
    parse_proc,
    parse_reload,
)
from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS
from rosterd.proxy.socket import HAProxySocket, parsed

_POLL_S = 0.01

_FIRST_PATIENCE_S = 0.5
"""The deadline of the first question during a reload. A slow master gets twice the time after each lost question."""


@dataclass(frozen=True, slots=True)
class ReloadProof:
    worker_pid: int
    old_workers: int
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Master:
    """HAProxy's master process, reached by its master socket (`-S`); `reload_deadline_s` includes the proof."""

    socket: HAProxySocket
    reload_deadline_s: float
    stderr_file: Path | None = None
    """The file to which its supervisor writes its standard error; None if no setting names it."""

    async def processes(self) -> Processes:
        """Return the master and its workers, old ones included. Raises `ProxyUnreachable` or `ProxyGarbled`."""
        return parse_proc(await self.socket.ask(SHOW_PROC))

    def stderr_tail(self) -> StderrTail:
        """Return a reader of the lines that HAProxy writes to standard error from now on."""
        return stderr_tail(self.stderr_file, listening_process(self.socket.path))

    def process_context(self) -> ProcessContext | None:
        """Return the context of HAProxy's master; None if this machine does not show its process."""
        process = listening_process(self.socket.path)
        return None if process is None else process_context_of(process)

    async def observe(self) -> Running:
        """Return the observed state of the newest worker. This also works if the worker's own socket is gone.

        Raises `ProxyUnreachable` or `ProxyGarbled`.
        """
        workers = (await self.processes()).workers
        if not workers:
            raise ProxyUnreachable(f"HAProxy's master at {self.socket.path} has no worker")
        return await parsed(await self.socket.ask(by_master(replies.OBSERVE, workers[0].pid)))

    async def servers_state(self, worker: Worker) -> str:
        """Return a worker's answer to `show servers state`. Raises `ProxyUnreachable`."""
        return await self.ask_worker(worker, SHOW_SERVERS)

    async def ask_worker(self, worker: Worker, command: str) -> str:
        return await self.socket.ask(by_master(command, worker.pid))

    async def reload(self, before: Processes) -> ReloadProof:
        """Have HAProxy load its file in a new worker, and return the proof; `before` are the processes before that.

        Raises `ReloadFailed` if HAProxy keeps its old worker, `ProxyDied` if its master or the new worker has ended,
        `ReloadUnproven` if the deadline passes without proof of either, `ReloadPostponed` if an earlier reload is still
        in progress, and `ProxyGarbled` if HAProxy gives another answer.
        """
        process = listening_process(self.socket.path)
        try:
            async with asyncio.timeout(self.reload_deadline_s):
                answer = await self._ask_reload(before.version)
                if answer.outcome is ReloadOutcome.BUSY:
                    raise ReloadPostponed("HAProxy still loads its file for an earlier reload")
                if answer.outcome is ReloadOutcome.FAILED:
                    said = "\n".join(answer.messages.alerts)
                    raise with_reason(ReloadFailed(NO_REASON), said) if said else ReloadFailed(NO_REASON)
                processes = await self._processes_after(before, process)
                await self._answer_of(processes.workers[0].pid, process)
                return _proof(processes, answer)
        except ProxyDied:
            if process is not None and process.pid == before.master_pid:  # else the pids mean other processes
                continue_stopped(worker.pid for worker in (*before.workers, *before.old_workers))
            raise
        except TimeoutError:
            raise ReloadUnproven(f"HAProxy did not prove a reload within {self.reload_deadline_s:g} s") from None

    async def _ask_reload(self, version: Version) -> ReloadAnswer:
        patient = replace(self.socket, deadline_s=self.reload_deadline_s)
        if version < RELOAD_ANSWERS_SINCE:
            patient = replace(self.socket, deadline_s=min(_FIRST_PATIENCE_S, self.socket.deadline_s))
        try:
            return parse_reload(await patient.ask(RELOAD))
        except ProxyUnreachable:
            # The master executes itself again and may close the connection: `show proc` then shows the result.
            return parse_reload("")

    def _ever_more_patient(self) -> Iterator[Master]:
        """Yield this master without end, with a deadline that grows up to the socket's own.

        It grows after a question that got no answer, and not after one that was refused at once.
        """
        patience_s = _FIRST_PATIENCE_S
        time = asyncio.get_running_loop().time
        while True:
            asked_at = time()
            yield replace(self, socket=replace(self.socket, deadline_s=min(patience_s, self.socket.deadline_s)))
            if time() >= asked_at + patience_s:
                patience_s *= 2

    async def _processes_after(self, before: Processes, process: psutil.Process | None) -> Processes:
        """Poll until the master has completed the reload, and return its processes; the caller sets the deadline."""
        masters = self._ever_more_patient()
        while True:
            master = next(masters)
            # The master may refuse connections for a moment, or close one in the middle of an answer.
            with contextlib.suppress(ProxyUnreachable, ProxyGarbled):
                now = await master.processes()
                if _went_through(before, now):
                    return now
            _require_alive(process)
            await asyncio.sleep(_POLL_S)

    async def _answer_of(self, worker: int, process: psutil.Process | None) -> None:
        """Wait until this worker answers; raises `ProxyDied` if it has ended. The caller sets the deadline."""
        question = by_master(replies.SHOW_INFO, worker)
        masters = self._ever_more_patient()
        while True:
            master = next(masters)
            with contextlib.suppress(ProxyUnreachable, ProxyGarbled):
                if replies.parse_info(await master.socket.ask(question)).pid == worker:
                    return
            with contextlib.suppress(ProxyUnreachable, ProxyGarbled):
                _require_worker(worker, await master.processes())
            _require_alive(process)
            await asyncio.sleep(_POLL_S)


NO_REASON = "HAProxy could not load the file and gave no reason"
DIED = "HAProxy ended when it loaded the file and gave no reason"


def lacks_reason(failure: Exception) -> bool:
    """True if HAProxy's answer gives no reason for this failure."""
    return str(failure) in {NO_REASON, DIED}


_OF_A_LISTENER = ("Binding [", "cannot bind")


def with_reason(failure: ReloadFailed, reason: str) -> ReloadFailed:
    """Return the failure with HAProxy's reason. A `ReloadFailed` becomes `StartRefused`, unless a listener has failed.

    Only a listener may succeed in a later attempt without an edit.
    """
    if type(failure) is not ReloadFailed or any(words in reason for words in _OF_A_LISTENER):
        return type(failure)(reason)
    return StartRefused(reason)


def _require_alive(process: psutil.Process | None) -> None:
    if process is not None and has_ended(process):
        raise ProxyDied(DIED)


def _require_worker(worker: int, now: Processes) -> None:
    if all(each.pid != worker for each in now.workers):
        raise ProxyDied(DIED)


def _went_through(before: Processes, now: Processes) -> bool:
    """True if a reload has taken place between these two lists of processes, and has a new worker.

    Raises `ReloadFailed` if the reload failed, `ProxyDied` if another master answers or the new worker has ended.
    """
    if now.master_pid != before.master_pid:
        raise ProxyDied(DIED)
    if now.reloads == before.reloads:
        return False
    if now.failed > 0:
        raise ReloadFailed(NO_REASON)
    known = {worker.pid for worker in (*before.workers, *before.old_workers)}
    if not now.workers and any(worker.pid in known for worker in now.old_workers):
        raise ProxyDied(DIED)  # the new worker has ended, and the master waits for an old worker
    return any(worker.pid not in known for worker in now.workers)


def _proof(processes: Processes, answer: ReloadAnswer) -> ReloadProof:
    return ReloadProof(
        worker_pid=processes.workers[0].pid,
        old_workers=len(processes.old_workers),
        warnings=answer.messages.warnings,
    )
