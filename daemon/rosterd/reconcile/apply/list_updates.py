"""Applies a changed list or map through the runtime API, in a task beside the loop.

| a changed list | goes in |
|---|---|
| that was renamed into place, or appended to | at once, after a rest as long as the last update took |
| that was rewritten in place | once its writer has paused, since it may write in two steps |
| while settings or template are edited | with that edit, or after it: a map may name a backend that the edit adds |
| that names a missing backend while an edit is rejected | once that edit is corrected or undone |
| that HAProxy rejects, or that the runtime API cannot change | not from here. `file_reloads.py` has it, as any file |
"""

from __future__ import annotations

import asyncio
import math
import os
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import structlog

from rosterd.config.editing.edits import Edits
from rosterd.errors import ConfigRefused, ProxyError
from rosterd.proxy.config_text.mapped_backends import dead_ends, map_rules
from rosterd.proxy.config_text.proxies import proxies_in
from rosterd.proxy.lists.entries import MAX_ENTRIES, Changes, Unfit
from rosterd.proxy.lists.list_edit import ListEdit
from rosterd.proxy.lists.live_list import LiveList
from rosterd.proxy.lists.session import Session, session_with
from rosterd.proxy.referenced_files.references import Kind, written_lists
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.referenced_files.versions import Version, is_same_file
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.debounce import Debounce, DebounceTimes

log = structlog.get_logger(__name__)

WRITER_PAUSE: Final = DebounceTimes(debounce_s=1.5, max_delay_s=5.0, min_interval_s=0.0)
REREAD_S: Final = 0.5


@dataclass(slots=True)
class _List:
    seen: Version
    writer: Debounce = field(default_factory=lambda: Debounce(WRITER_PAUSE))
    declined: tuple[int, str] | None = None
    """The worker, and the digest of a content that it cannot get from here."""
    unfit_for: int | None = None
    """The worker that needs a reload for the content that was tried last. A rejected content does not count."""
    held: str = ""
    """The digest of a content that has named a missing backend while an edit was rejected."""
    current_at: float = -math.inf
    """When the content that last went in was the newest one."""


@dataclass(frozen=True, slots=True)
class _Step:
    """From the content that the worker `pid` has, or any that it may have, to a new one. Each is a digest."""

    pid: int
    old: tuple[str, ...]
    new: str


class ListUpdates:
    """`check` runs `haproxy -c` on a configuration, beside any other check."""

    def __init__(
        self,
        *,
        tracker: FileTracker,
        edits: Edits,
        runtime: HAProxySocket,
        check: Callable[[str], Awaitable[object]],
        clock: Callable[[], float],
    ) -> None:
        self._tracker = tracker
        self._edits = edits
        self._runtime = runtime
        self._check = check
        self._clock = clock
        self._lists: dict[str, _List] = {}
        self._worker: int | None = None
        self._rests_until = -math.inf
        self._noted = asyncio.Event()

    # --- for the pass ----------------------------------------------------------------------------------------------

    def look(self, worker: int | None) -> None:
        """Take note of the files' versions, and of the worker that responds."""
        tracker = self._tracker
        self._worker = worker
        names = (name for name, each in tracker.references.items() if each.kind is Kind.LIST)
        self._lists = {name: self._seen(name, tracker.versions[name]) for name in names if name in tracker.versions}
        if self.pending:
            self._noted.set()

    def _seen(self, name: str, version: Version) -> _List:
        known = self._lists.get(name) or _List(version)
        is_rewritten = known.writer.due_at is not None
        if not is_same_file(known.seen.stamp, version.stamp):
            known.writer.cancel()
        elif version.digest != known.seen.digest and (is_rewritten or not version.has_grown_from(known.seen)):
            known.writer.request(self._clock())
        known.seen = version
        if known.writer.due_at is not None and name not in self._tracker.changed:
            known.writer.cancel()
        if name not in self._tracker.changed or name in self._tracker.rejections:
            known.unfit_for = None
        return known

    @property
    def pending(self) -> list[str]:
        """The changed lists that need no reload, as far as is known."""
        return [name for name in self._tracker.loadable if self._step(name)]

    @property
    def expected(self) -> list[str]:
        """The pending lists for which no reload is planned.

        Once a content has needed a reload, newer ones do not put that off: they may come without end.
        """
        return [name for name in self.pending if self._lists[name].unfit_for != self._worker]

    @property
    def held(self) -> list[str]:
        """The pending maps that wait for a rejected edit, which may have the backend that they name."""
        if not self._edits.rollout.error:
            return []
        return [name for name in self.pending if self._lists[name].held == self._tracker.versions[name].digest]

    @property
    def waits_for_edit(self) -> bool:
        rollout = self._edits.rollout
        return self._edits.are_under_way or rollout.goes_back or rollout.is_on_trial(rollout.in_force(self._clock()))

    def hurry(self) -> None:
        """Wait for no writer to pause: an operator says that the files are complete."""
        for each in self._lists.values():
            each.writer.cancel()
        self._noted.set()

    def was_current_since(self, name: str, at: float) -> bool:
        """Return whether the worker has what the list held at this time or later. One may change without end."""
        return name in self._lists and self._lists[name].current_at >= at

    def _step(self, name: str) -> _Step | None:
        tracker = self._tracker
        known, pid, version = self._lists.get(name), self._worker, tracker.versions.get(name)
        if known is None or pid is None or version is None or not tracker.is_watching:
            return None
        old = tracker.contents_in(pid, name)
        is_possible = version.entries <= MAX_ENTRIES and known.declined != (pid, version.digest)
        return _Step(pid, old, version.digest) if old and is_possible else None

    # --- the task --------------------------------------------------------------------------------------------------

    async def run(self, wake: Callable[[], object]) -> None:
        """Apply the lists as they become due; call `wake` after each attempt."""
        while True:
            self._noted.clear()
            began_at = self._clock()
            due_times = {} if self.waits_for_edit else self._due_times()
            if steps := {name: step for name, at in due_times.items() if at <= began_at and (step := self._step(name))}:
                with self._tracker.holding_copies():
                    await self._update(steps, began_at)
                self._rests_until = 2 * self._clock() - began_at
                wake()
                await self._tracker.prune()
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(min(due_times.values()) - began_at if due_times else None):
                    await self._noted.wait()

    def _due_times(self) -> dict[str, float]:
        held = self.held
        lists = {name: self._seen(name, self._tracker.versions[name]) for name in self.pending if name not in held}
        return {name: max(each.writer.due_at or -math.inf, self._rests_until) for name, each in lists.items()}

    async def _update(self, steps: Mapping[str, _Step], began_at: float) -> None:
        text = self._tracker.text_with({name: step.new for name, step in steps.items()})
        checking = asyncio.ensure_future(self._check(text))
        for name in steps:
            self._lists[name].writer.cancel()
        try:
            for name, step in steps.items():
                await self._update_one(name, step, checking, began_at)
        except ConfigRefused as refusal:
            blamed = [name for name, step in steps.items() if self._tracker.copy_of(name, step.new) in str(refusal)]
            for name in blamed or steps:
                self._decline(name, steps[name])
        finally:
            checking.cancel()
            await asyncio.gather(checking, return_exceptions=True)

    async def _update_one(self, name: str, step: _Step, checking: asyncio.Future[object], began_at: float) -> None:
        try:
            async with session_with(self._runtime, step.pid) as session:
                edit = await self._edit_for(session, name, step)
                await checking
                await edit.prepare()
                self._note_unfit(name, None)
                await self._outlast_reread()
                is_made = await self._make(edit, name, step)
        except ConfigRefused:
            raise
        except (ProxyError, Unfit) as error:
            if self._is_open(name, step):  # otherwise a reload has ended the worker
                log.info("list.needs_reload", file=name, reason=str(error))
            self._decline(name, step)
            self._note_unfit(name, step.pid)
            return
        if is_made and name in self._lists:
            self._lists[name].current_at = began_at
            took_s = round(self._clock() - began_at, 3)
            log.info("list.updated", file=name, changes=len(edit.changes), took_s=took_s)

    async def _edit_for(self, session: Session, name: str, step: _Step) -> ListEdit:
        tracker = self._tracker
        reference = tracker.references.get(name)
        live = await LiveList.find(session, reference, written_lists(tracker.text)) if reference else None
        if reference is None or live is None:
            raise Unfit("HAProxy has no list of this name, as after a start from a last good copy")
        try:
            new, *old = [await tracker.content_of(reference, digest) for digest in (step.new, *step.old)]
        except OSError:
            raise Unfit("there is no copy of its former or its new content") from None
        return await ListEdit.between(live, old, new)

    async def _make(self, edit: ListEdit, name: str, step: _Step) -> bool:
        """Return False if a reload has come first, or an edit of settings or template."""
        async with self._tracker.changing_worker:
            if not self._is_open(name, step) or self.waits_for_edit:
                return False
            if self._edits.rollout.error and _names_missing_backend(self._tracker.text, name, edit.changes):
                self._hold(name, step)
                return False
            async with self._tracker.sending(step.pid, name, step.new):
                await edit.make()
        return True

    async def _outlast_reread(self) -> None:
        """`rosterd reload` has settings and template read again, which is mostly no edit and soon over."""
        give_up_at = self._clock() + REREAD_S
        while self._edits.are_under_way and self._clock() < give_up_at:  # noqa: ASYNC110  it has no event
            await asyncio.sleep(REREAD_S / 25)

    def _is_open(self, name: str, step: _Step) -> bool:
        return self._tracker.contents_in(step.pid, name) == step.old

    def _hold(self, name: str, step: _Step) -> None:
        if name in self._lists:
            self._lists[name].held = step.new

    def _note_unfit(self, name: str, worker: int | None) -> None:
        if name in self._lists:
            self._lists[name].unfit_for = worker

    def _decline(self, name: str, step: _Step) -> None:
        if name in self._lists:
            self._lists[name].declined = step.pid, step.new


def _names_missing_backend(text: str, name: str, changes: Changes) -> bool:
    proxies = proxies_in(text)
    values = {os.fsdecode(value) for value in changes.values() if value}
    return any(dead_ends(rule, values, proxies) for rule in map_rules(proxies) if rule.file == name)
