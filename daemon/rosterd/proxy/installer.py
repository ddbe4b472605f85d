"""Validates a configuration, installs it as the file, reloads HAProxy, and restores the file if that fails.

HAProxy serves through every failure, and a configuration that it rejects never becomes the file. Disk writes run in
threads. A cancellation leaves a complete, validated file, the old one or the new one. Only a proven configuration is
saved as the last good one, so the next start of the daemon compares again and completes what is left.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Protocol

import structlog

from rosterd.errors import (
    ConfigFileError,
    ConfigRefused,
    ProxyDied,
    ProxyError,
    ReloadFailed,
    ReloadPostponed,
    StartRefused,
)
from rosterd.proxy.config_check import check
from rosterd.proxy.config_file import ConfigFile, OverwrittenEdit
from rosterd.proxy.config_text.environment import SHOW_ENV, after_reload, parse_environment
from rosterd.proxy.config_text.server_definitions import server_definitions
from rosterd.proxy.config_text.start_requirements import binds_with_variables, with_bind_values
from rosterd.proxy.config_text.state_file import late_names_in
from rosterd.proxy.failure_text import failure_for_log
from rosterd.proxy.kept.reload_facts import NO_FACTS, ReloadFacts
from rosterd.proxy.kept.servers import LastState
from rosterd.proxy.kept.state import KeptState
from rosterd.proxy.new_listeners import NewListeners
from rosterd.proxy.referenced_files.references import Reference
from rosterd.proxy.referenced_files.rejections import Rejections
from rosterd.proxy.referenced_files.store import Store
from rosterd.proxy.referenced_files.tracked_file import is_loadable
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.reload import Master, ReloadProof, lacks_reason, with_reason
from rosterd.proxy.runtime_api.master import Processes
from rosterd.proxy.start_check import needs_of, try_new_listeners, try_paths_and_rights
from rosterd.proxy.validation import Passed, Validation
from rosterd.system.event_loop import in_thread, to_its_end
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.state_writer import StateWriters

log = structlog.get_logger(__name__)


class ChecksConfig(Protocol):
    """Validates a file before it is installed."""

    async def check(self, path: Path, *, shown_as: Path, directory: Path | None) -> tuple[str, ...]:
        """Return HAProxy's warnings about the file at `path`.

        The messages name `shown_as`; relative paths in the file are below `directory`. Raises `ConfigRefused` or
        `ProxyBinaryError`.
        """


@dataclass(frozen=True, slots=True)
class Checker:
    """The program for `haproxy -c`, and the deadline of a check in seconds."""

    binary: str
    deadline_s: float

    async def check(self, path: Path, *, shown_as: Path, directory: Path | None) -> tuple[str, ...]:
        return await check(self.binary, path, self.deadline_s, shown_as=shown_as, directory=directory)


@dataclass(frozen=True, slots=True)
class Applied:
    """The result of a proven reload: its warnings, the seconds of each step, and the last state of the old worker."""

    proof: ReloadProof
    warnings: tuple[str, ...]
    check_s: float
    install_s: float
    reload_s: float
    last_state: LastState

    @property
    def kept_down(self) -> int:
        """The number of servers that the reload has kept down."""
        return self.last_state.kept_down


@dataclass(frozen=True, slots=True)
class Followed:
    warnings: tuple[str, ...]
    check_s: float
    install_s: float


class Installer:
    """One call at a time: its owner awaits each. `referenced` follows the files that the configuration reads."""

    def __init__(
        self,
        file: ConfigFile,
        checker: ChecksConfig,
        master: Master,
        clock: Callable[[], float],
        referenced: FileTracker | None = None,
    ) -> None:
        self.file = file
        self.referenced = referenced or FileTracker(Store(file.path, file.state_dir), _no_references, StateWriters())
        self.rejections = Rejections(self.referenced)
        self.kept = KeptState(master, file, clock)
        self.listeners = NewListeners(master)
        self._checker = checker
        self.master = master
        self._clock = clock
        self._reader = FileReader()
        self._rejecting = asyncio.Lock()
        self.validation = Validation(self.referenced.stamps_of, clock)

    def recover(self) -> None:
        """Complete what an earlier daemon or the replacement of a container has left: files, and lookups of names."""
        self.kept.lookups.begin(late_names_in(self.file.read_server_state()))
        self.file.recover()

    async def reload(
        self,
        text: str,
        max_old_workers: int,
        facts: ReloadFacts = NO_FACTS,
        *,
        ends_oldest: bool = False,
        for_files: bool = False,
    ) -> Applied:
        """Make HAProxy run `text`, and return the proof. `ends_oldest` makes room among the old workers.

        `for_files` says that HAProxy runs the text already, so that a failure is that of the files which it reads.

        Raises `ReloadPostponed` while `max_old_workers` old workers still run, `ProxyUnreachable`, `ConfigRefused`,
        `ProxyBinaryError` or `ConfigFileError`, all of them before anything has changed; `ReloadFailed` or
        `ProxyGarbled` after the last known good text was restored.
        """
        try:
            applied = await self._reload_within(
                text, max_old_workers, facts, ends_oldest=ends_oldest, for_files=for_files
            )
        except (ConfigRefused, StartRefused, ProxyDied) as error:
            at_start = not isinstance(error, ConfigRefused)
            if for_files or at_start:
                self.rejections.reject_changed(str(error), at_start=at_start, if_named=not for_files)
            raise
        await self.confirm(text)
        return applied

    async def reload_by(
        self, aside: str, text: str, max_old_workers: int, facts: ReloadFacts = NO_FACTS, *, ends_oldest: bool = False
    ) -> Applied:
        """Reload twice, first to `aside` and then to `text`, so that the second worker opens new listeners.

        A new worker inherits the listeners of the worker before it, including a socket whose file was deleted. The
        listeners that `aside` does not have are closed with the first reload. The worker that runs `aside` does not
        count as an old worker.
        """
        before = self.file.read()
        await self._reload_within(aside, max_old_workers, facts, ends_oldest=ends_oldest)
        try:
            applied = await self._reload_within(text, max_old_workers + 1, facts, ends_oldest=ends_oldest)
        except ProxyError as failure:
            if self.file.read() == aside:
                await self._restore(before, failure)
            raise
        await self.confirm(text)
        return applied

    async def _reload_within(
        self, text: str, max_old_workers: int, facts: ReloadFacts, *, ends_oldest: bool, for_files: bool = False
    ) -> Applied:
        """The daemon may not signal HAProxy's workers, so the master ends them, by a line for this reload alone.

        As a fixed line, it would also end a single old worker after so many reloads.
        """
        processes = await (self.master.processes() if ends_oldest else self.ready_processes(max_old_workers))
        ended = sorted(processes.old_workers, key=lambda worker: worker.reloads)[max_old_workers - 1 :]
        ending = f"global\n    mworker-max-reloads {ended[0].reloads}\n" if ended else ""
        applied = await self._reload(text, ending, processes, facts, for_files=for_files)
        for worker in ended:
            log.warning("old_worker.ended", pid=worker.pid, max_old_workers=max_old_workers)
        return applied

    async def _reload(
        self, text: str, ending: str, processes: Processes, facts: ReloadFacts, *, for_files: bool
    ) -> Applied:
        """Check and install the text, load it with `ending`, and note which files the new worker has."""
        before = self.file.read()
        referenced = self.referenced

        async def install(usable: str) -> tuple[str, Followed]:
            passed = self.validation.replay(usable) if is_validated else None
            return usable, await self._follow(usable, passed)

        await self._check_start(text, processes)
        await referenced.track(before or "")  # the first pass has not done so yet
        async with referenced.reloading(text):
            is_validated = await self.validation.holds_for(text)
            installed, followed = await self.rejections.try_with_copies(text + ending, install, to_reload=True)
            self.validation.forget()
            rejections = self.rejections.current.values()
            if (
                for_files and rejections and not any(map(is_loadable, referenced.in_use))
            ):  # a new worker would be the same
                raise ConfigRefused("\n".join(dict.fromkeys(each.error for each in rejections)))
            good = await asyncio.to_thread(self.file.known_good)
            async with self.listeners.over_reload(good or "", text):
                applied = await self._load(installed, processes, facts, followed, before)
            await referenced.save()
        if ending:
            with suppress(ProxyError):  # a later pass finds the difference, and writes the file
                await self._follow(installed.replace(ending, ""), Passed(followed.warnings, followed.check_s))
        return applied

    async def _load(
        self, text: str, processes: Processes, facts: ReloadFacts, followed: Followed, before: str | None
    ) -> Applied:
        """Have HAProxy load the installed text, and restore the file if that fails."""
        tail = self.master.stderr_tail()
        # The file may be ahead of the worker, as with `reload.on_text = "warn"`.
        good = await asyncio.to_thread(self.file.known_good)
        files = dict(self.referenced.files)
        started = self._clock()
        try:
            async with self.kept.read_before(processes, good or before or "", text, facts) as kept:
                proof = await self.master.reload(processes)
                await self.referenced.note_reload(proof.worker_pid, text, files)
                await self.kept.restore_after(kept, proof)
        except ProxyError as failure:
            await self._restore(before, failure)
            if isinstance(failure, ReloadFailed) and lacks_reason(failure):
                said = "\n".join(await tail.alerts())
                if said:
                    raise with_reason(failure, said) from failure
                message = f"{failure}: {tail.whereabouts}"
                raise type(failure)(message).logged_as(message) from failure
            raise
        reload_s = self._clock() - started
        warnings = tuple(dict.fromkeys((*followed.warnings, *proof.warnings)))  # both often give the same
        return Applied(proof, warnings, followed.check_s, followed.install_s, reload_s, kept.servers)

    async def ready_processes(self, max_old_workers: int) -> Processes:
        """Return HAProxy's processes. Raises `ReloadPostponed` while `max_old_workers` old workers still run."""
        processes = await self.master.processes()
        if len(processes.old_workers) >= max_old_workers:
            raise ReloadPostponed(
                f"{len(processes.old_workers)} of at most {max_old_workers} old workers still finish their connections"
            )
        return processes

    async def parse_ahead(self, text: str) -> None:
        """Fill the caches that a reload to `text` reads."""

        def parse() -> None:
            needs_of(self.file.known_good() or "")  # first, or the new text would evict it
            needs_of(text)
            server_definitions(text, {})

        await in_thread(text.count("\n"), parse)

    async def _check_start(self, text: str, processes: Processes) -> None:
        """Raise `ConfigRefused` for a mistake that `haproxy -c` does not find and that makes a start fail.

        The text names directories and users of any kind. A mount or a user database that does not answer blocks one
        thread, and these checks pass: the reload shows whether HAProxy can start. The listeners are always checked, and
        never by a thread that may be late: its trial binds would take the ports from HAProxy.
        """
        seen_by = self.master.process_context()
        shown_as = self.file.path
        await self.listeners.require_free(text)
        needs = await asyncio.to_thread(needs_of, text)
        with suppress(FilesHang):
            await self._reader.run(partial(try_paths_and_rights, needs, seen_by, processes.version, shown_as))
        held = await asyncio.to_thread(self.file.known_good)
        with_variables = await asyncio.to_thread(binds_with_variables, text)
        if with_variables and held is not None and processes.workers:
            running = parse_environment(await self.master.ask_worker(processes.workers[0], SHOW_ENV))
            text, held = with_bind_values(text, after_reload(held, running, text)), with_bind_values(held, running)
        # It may read all connections of the machine.
        await to_its_end(lambda: try_new_listeners(needs_of(text), held, seen_by, shown_as))

    @property
    def has_good(self) -> bool:
        """True if HAProxy was ever proven to run a text of the daemon, or if the copy of that text cannot be read."""
        try:
            return self.file.read_good() is not None
        except ConfigFileError:
            return True

    async def keep_rejected(self, text: str) -> Path | None:
        """Keep a rejected text beside the file, and return its path; None if it cannot be written."""
        try:
            async with self._rejecting:  # the loop, and an update of the file beside it, may both have one
                return await to_its_end(partial(self.file.keep_rejected, text))
        except ConfigFileError as error:
            log.warning("config.backup_failed", error=str(error))
            return None

    async def follow(self, text: str) -> Followed:
        """Check `text` and write it to the file without a reload, because HAProxy runs the same already or is down.

        Raises `ConfigRefused`, `ProxyBinaryError` or `ConfigFileError` before anything has changed.
        """
        return await self.rejections.try_with_copies(text, partial(self._follow, passed=None))

    async def _follow(self, text: str, passed: Passed | None) -> Followed:
        if text == self.file.read():
            passed = passed or await self._check(self.file.path, text)
            return Followed(passed.warnings, passed.took_s, install_s=0.0)
        async with self._candidate(text) as candidate:
            passed = passed or await self._check(candidate, text)
            started = self._clock()
            self._log_overwritten(await to_its_end(lambda: self.file.install(candidate)))
            return Followed(passed.warnings, passed.took_s, self._clock() - started)

    def _log_overwritten(self, edit: OverwrittenEdit | None) -> None:
        if edit is None:
            return
        log.warning(
            "config_file.edit_overwritten",
            path=str(self.file.path),
            copy=edit.copy and str(edit.copy),
            error=edit.error,
            effect="if HAProxy has loaded the edit, it loses it at its next reload",
            remedy=f"make the change in {self.file.template}",
        )

    async def validate(self, text: str) -> None:
        """Check `text` as its reload would. That reload, or `check`, then takes the result and reports an error."""
        with suppress(ProxyError):
            async with self.referenced.reloading(text):
                await self.rejections.try_with_copies(text, self._check_candidate, to_reload=True)

    async def check(self, text: str) -> Passed:
        """Check `text`, and leave the file alone. Raises `ConfigRefused`, `ProxyBinaryError` or `ConfigFileError`."""
        is_validated = await self.validation.holds_for(text)

        async def check_once(usable: str) -> Passed:
            return (self.validation.replay(usable) if is_validated else None) or await self._check_candidate(usable)

        return await self.rejections.try_with_copies(text, check_once)

    async def check_aside(self, text: str) -> None:
        """Check `text` as it is. Unlike all other calls, this may run beside another. Raises as `check` does."""
        seen_by = self.master.process_context()
        directory = None if seen_by is None else seen_by.directory
        try:
            path = await to_its_end(partial(self.file.write_aside, text))
            await self._checker.check(path, shown_as=self.file.path, directory=directory)
        finally:
            self.file.discard_aside()

    async def _check_candidate(self, text: str) -> Passed:
        async with self._candidate(text) as candidate:
            return await self._check(candidate, text)

    async def confirm(self, text: str) -> None:
        """Keep `text`, which HAProxy is proven to run, as the last known good text. Does nothing if it already is."""
        if self.file.is_marked(text):
            return
        try:
            await to_its_end(lambda: self.file.mark_good(text))
        except ConfigFileError as error:
            # HAProxy runs the text and the file has it: without the copy the reload has succeeded all the same.
            log.warning("config.backup_failed", error=str(error))

    @asynccontextmanager
    async def _candidate(self, text: str) -> AsyncIterator[Path]:
        """Write a candidate, and remove it at the end."""
        writing = asyncio.ensure_future(asyncio.to_thread(self.file.write_candidate, text))
        try:
            yield await asyncio.shield(writing)
        finally:
            await asyncio.wait({writing})  # a thread cannot be cancelled
            if writing.exception() is None:
                self.file.discard(writing.result())

    async def _check(self, path: Path, text: str) -> Passed:
        """Check the file at `path`, which holds `text`."""
        seen_by = self.master.process_context()
        directory = None if seen_by is None else seen_by.directory
        run = partial(self._checker.check, path, shown_as=self.file.path, directory=directory)
        return await self.validation.record(text, run)

    async def _restore(self, before: str | None, failure: ProxyError) -> None:
        """Restore the last known good text, or the text before the failure if none was ever proven."""
        try:
            is_restored, edit = await to_its_end(partial(self._put_back, before))
        except ConfigFileError as error:
            cause = failure_for_log(failure)
            raise ConfigFileError(f"{cause}; and the last good file could not be put back: {error}") from failure
        self._log_overwritten(edit)
        if is_restored:
            log.info("config_file.restored", path=str(self.file.path))

    def _put_back(self, before: str | None) -> tuple[bool, OverwrittenEdit | None]:
        """Write the text to restore. Return whether there is one, and the edit that it has overwritten."""
        good = self.file.read_good()
        text = before if good is None else good
        if text is None:
            return False, None
        return True, self.file.write(text)


async def _no_references(_text: str) -> dict[str, Reference]:
    return {}
