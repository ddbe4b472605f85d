"""Knows which content of each referenced file is on disk, and which one HAProxy's worker has.

HAProxy reads the files themselves. With `reload.watch_files` there are two exceptions, in which it reads a copy:

- For a file that it rejects, the content that it last loaded. So one bad list keeps no other change from being applied,
  and HAProxy can still restart.
- For a file that is being written, the last complete content. So no reload finds half of a list.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TypeVar

import structlog

from rosterd.errors import ConfigRefused
from rosterd.proxy.config_text.without_values import refusal_without_values
from rosterd.proxy.referenced_files.references import Kind, Reference, copies_in, with_copies, without_copies
from rosterd.proxy.referenced_files.store import Record, Store, digest_of_copy
from rosterd.proxy.referenced_files.versions import ABSENT, Readers, Version, is_same_file, read_version, state_of
from rosterd.system.file_reader import FilesHang
from rosterd.system.files import Stamp, read_regular, stamp_of
from rosterd.system.settling import QUIET_S
from rosterd.system.state_writer import StateWriters

log = structlog.get_logger(__name__)

T = TypeVar("T")

FindReferences = Callable[[str], Awaitable[Mapping[str, Reference]]]
"""Returns the operator's files that a configuration refers to."""


@dataclass(frozen=True, slots=True)
class Rejection:
    """Why HAProxy cannot use the version with this stamp. `at_start` marks an error that `haproxy -c` does not find."""

    stamp: Stamp
    error: str
    at_start: bool = False


class FileTracker:
    """All mappings are by the names that the configuration has for the files."""

    def __init__(
        self, store: Store, find: FindReferences, writers: StateWriters, readers: Readers | None = None
    ) -> None:
        self.is_watching = False
        self.references: Mapping[str, Reference] = {}
        """The files of the configuration file."""
        self.awaited: Mapping[str, Reference] = {}
        """The files for which HAProxy has refused a configuration, at the Unix time `awaited_since`."""
        self.awaited_since = 0.0
        self.versions: dict[str, Version] = {}
        """The last complete version of each file."""
        self.being_written: frozenset[str] = frozenset()
        self.torn: frozenset[str] = frozenset()
        """The files that were rewritten in place during the last reload, so that the worker may have a part of one."""
        self.rejections: dict[str, Rejection] = {}
        self.needs_check = False
        """Whether the configuration file may name a file that HAProxy rejects, or a copy that it no longer needs."""
        self.readers = readers or Readers()
        self.changing_worker = asyncio.Lock()
        """Held during a reload, and while the runtime API changes a list."""
        self._store = store
        self._find = find
        self._text: str | None = None
        self._reloading: Mapping[str, Reference] = {}
        self._at_last_reload: Mapping[str, Version] = {}
        self._reads = 0
        """The number of reads and updates in progress, which need copies that no version may name."""
        self._unsure: dict[str, tuple[str, ...]] = {}
        """The digests of which the worker has one, or a mix, for lists that have changed while it got them."""
        self._worker = 0
        self._examined: set[str] = set()
        """The files for which it is settled whether the worker's content is known."""
        self._uncopied: set[str] = set()
        """The files whose copy has failed. Their next read, as before a reload, tries again."""
        self._copy_error = ""
        self._writer = writers.add(store.record_path, store.write_record, _log_store_error)
        self._record = self._writer.load(store.read_record, Record())

    # --- what is on disk -------------------------------------------------------------------------------------------

    @property
    def text(self) -> str:
        """The configuration file, as it was last tracked."""
        return self._text or ""

    @property
    def copies_in_use(self) -> Mapping[str, str]:
        """The paths of the copies that the configuration file has in place of files."""
        return copies_in(self.text)

    def set_watching(self, *, is_on: bool) -> None:
        if is_on != self.is_watching:
            self.is_watching = is_on
            self.being_written = frozenset()
            self.versions.clear()  # they are read again, now with copies
            self.rejections.clear()
            self.needs_check = bool(self.copies_in_use)

    async def references_of(self, text: str) -> Mapping[str, Reference]:
        return await self._find(text)

    async def track(self, text: str) -> None:
        """Follow the files of this text of the configuration file."""
        if text is self._text:
            return
        self.references = await self._find(text)
        self._text = text
        if copies_in(text).keys() != self.rejections.keys():
            self.needs_check = True
        for name in self.rejections.keys() - self.references.keys():
            del self.rejections[name]
        for name in self.versions.keys() - {*self.references, *self.awaited, *self._reloading}:
            del self.versions[name]

    async def read(self, reference: Reference, is_complete: Callable[[Version], bool]) -> bool:
        """Bring a file's version up to date; False if a writer is at work, for instance by `is_complete`."""
        with self.holding_copies():
            return await self._read(reference, is_complete)

    @contextmanager
    def holding_copies(self) -> Iterator[None]:
        self._reads += 1
        try:
            yield
        finally:
            self._reads -= 1

    async def _read(self, reference: Reference, is_complete: Callable[[Version], bool]) -> bool:
        name = reference.name
        known = self.versions.get(reference.name)
        version = await self._read_version(reference, known)
        if version is None or version == known:
            return version is not None
        if self.is_watching and known is not None and not version.obstacle:
            # The events of a write that has just begun may still be on their way.
            await asyncio.sleep(min(version.changed_at + QUIET_S - time.time(), QUIET_S))
            if not is_complete(version):
                return False
        self.versions[name] = version
        if len(unsure := self._unsure.get(name, ())) == 1:  # this is what it has changed to
            self._unsure[name] = (*unsure, version.digest)
        if name in self.rejections or (name in self._examined and self._differs(name)):
            self.needs_check = True
        return True

    async def _read_version(self, reference: Reference, known: Version | None) -> Version | None:
        name = reference.name
        errors: list[OSError] = []

        def keep(digest: str, contents: Mapping[Path, bytes]) -> None:
            try:
                if self.is_watching:
                    self._store.keep(reference, digest, contents)
            except OSError as error:
                errors.append(error)

        def read_if_changed() -> Version | None:
            is_same = known is not None and not known.obstacle and known.stamp == state_of(reference).stamp
            return known if is_same and name not in self._uncopied else read_version(reference, known, keep)

        try:
            version = await self.readers.run(name, read_if_changed)
        except FilesHang as error:
            version = Version(obstacle=str(error))
        if errors:
            self._uncopied.add(name)
        elif version is not None:
            self._uncopied.discard(name)
        for each in errors:
            self._log_copy_error(each)
        return version

    async def read_all(self) -> None:
        """Bring the versions up to date without waiting for the watcher."""
        await self._read_complete(self.references)

    async def _read_complete(self, references: Mapping[str, Reference]) -> None:
        for name, reference in references.items():
            if name not in self.being_written:
                await self.read(reference, partial(self._has_no_writer, name))

    def _has_no_writer(self, name: str, _version: Version) -> bool:
        return name not in self.being_written

    async def prune(self) -> None:
        """Remove the copies that nothing needs."""

        def remove_others() -> None:
            digests = [*self._record.good.items(), *((name, each.digest) for name, each in dict(self.versions).items())]
            digests += ((name, digest) for name, some in dict(self._unsure).items() for digest in some)
            needed = {self._store.copy_path(name, digest) for name, digest in digests}
            needed.update(map(Path, copies_in(self.text).values()))
            self._store.prune(needed)

        if not (self._reloading or self._reads):
            try:
                await self.readers.run("", remove_others)
            except FilesHang as error:
                self._log_copy_error(error)

    async def content_of(self, reference: Reference, digest: str) -> bytes:
        """Return a version of a list: from its copy, or from the file if that still has it. Raises OSError."""
        version = self.versions.get(reference.name, Version())
        copy = self.copy_of(reference.name, digest)

        def read() -> bytes:
            path = Path(copy or reference.path)
            content = read_regular(path, path.stat().st_size)
            if not copy and (digest, stamp_of(path)) != (version.digest, version.stamp):
                raise FileNotFoundError("there is no copy of that content")
            return content

        try:
            return await self.readers.run(reference.name, read)
        except FilesHang as error:
            raise TimeoutError(str(error)) from None

    # --- what the worker has ---------------------------------------------------------------------------------------

    @property
    def changed(self) -> list[str]:
        """The files whose content the worker lacks."""
        return [name for name in self.references if name in self._examined and self._differs(name)]

    @property
    def loadable(self) -> list[str]:
        """The changed files whose present version HAProxy has not rejected."""
        return [name for name in self.changed if not self._is_rejected(name)]

    @property
    def grown(self) -> frozenset[str]:
        """The files that were only appended to since the last reload, which may thus have found a part of one."""
        earlier = self._at_last_reload
        return frozenset(name for name in earlier if self.versions.get(name, Version()).has_grown_from(earlier[name]))

    @property
    def errors(self) -> dict[str, str]:
        """Why HAProxy cannot use a file. A rejection is over once the file has the worker's content again."""
        found = {name: self.rejections[name].error for name in self.changed if name in self.rejections}
        for name in self.references:
            if obstacle := self.versions.get(name, Version()).obstacle:
                found[name] = obstacle
        return found

    def _differs(self, name: str) -> bool:
        version = self.versions.get(name)
        return version is not None and version.digest != self._record.loaded.get(name)

    def _is_rejected(self, name: str) -> bool:
        rejection = self.rejections.get(name)
        version = self.versions[name]
        return bool(version.obstacle) or (rejection is not None and rejection.stamp == version.stamp)

    def contents_in(self, pid: int, name: str) -> tuple[str, ...]:
        """Return the digest of the worker's content of a list; several if it may have any, none if that is unknown."""
        if pid != self._worker or name not in self._examined:
            return ()
        if name in self._record.loaded:
            return (self._record.loaded[name],)
        return () if name in self.torn - self.grown else self._unsure.get(name, ())

    def loaded_before_reload(self, pid: int, name: str, started_at: float) -> tuple[str, ...]:
        """Return what `contents_in` does, also if `learn_worker` has not been asked yet, as in the first pass."""
        record = self._record
        version = self.versions.get(name)
        if known := self.contents_in(pid, name):
            return known
        if record.pid == pid and started_at <= record.at and name in record.loaded:
            return (record.loaded[name],)
        return (version.digest,) if version is not None and version.changed_at < started_at else ()

    def last_good(self, name: str) -> str:
        """Return the digest of the last content that any worker has loaded."""
        return self._record.good.get(name, ABSENT)

    @asynccontextmanager
    async def sending(self, pid: int, name: str, digest: str) -> AsyncIterator[None]:
        """Note that the block gives the worker this content of a list. If that fails, it may have a part of it."""
        before = self.contents_in(pid, name)
        try:
            yield
        except Exception:
            if pid == self._worker:
                self._unsure[name] = (*before, digest)
                others = {other: each for other, each in self._record.loaded.items() if other != name}
                await self._note_loaded(pid, others, self.references)
            raise
        if pid == self._worker:
            self._unsure.pop(name, None)
            self.torn -= {name}
            await self._note_loaded(pid, {**self._record.loaded, name: digest}, self.references)
            self.needs_check &= bool(self.changed or self.rejections or self.copies_in_use)

    def knows_worker(self, pid: int) -> bool:
        return pid == self._worker and self._examined >= self.versions.keys() & self.references.keys()

    async def learn_worker(self, pid: int, started_at: float) -> None:
        """Find out what a worker has that this process did not start. `started_at` is its earliest start.

        The record tells, if it is about this worker. Otherwise the worker has each file that is older than itself.
        """
        record = self._record
        if pid != self._worker:
            self._worker = pid
            self._examined = set()
            self._unsure = {}
        is_recorded = record.pid == pid and started_at <= record.at
        loaded = dict(record.loaded) if is_recorded else {}
        copies = copies_in(self.text)
        for name in (self.versions.keys() & self.references.keys()) - self._examined:
            version = self.versions[name]
            self._examined.add(name)
            if name in loaded:
                continue
            has_vanished = version.digest == ABSENT and record.good.get(name, ABSENT) != ABSENT
            if name in copies:
                loaded[name] = digest_of_copy(copies[name])
            elif version.changed_at < started_at and not has_vanished and not version.obstacle:
                loaded[name] = version.digest
        await self._note_loaded(pid, loaded, self.references)
        self.needs_check |= bool(self.changed)

    def note_no_worker(self) -> None:
        """Note that HAProxy is away. A file that differs from the last loaded one may keep it from starting."""
        for name in (self.versions.keys() & self.references.keys()) - self._examined:
            self._examined.add(name)
            self.needs_check |= self._differs(name)

    @asynccontextmanager
    async def reloading(self, text: str) -> AsyncIterator[Mapping[str, Version]]:
        """Read the files that a reload to `text` is about to load, yield their versions, and keep their copies."""
        self._reloading = await self._find(text)
        try:
            await self._read_complete(self._reloading)
            yield dict(self.versions)
        finally:
            self._reloading = {}

    async def note_reload(self, pid: int, text: str, versions: Mapping[str, Version]) -> None:
        """Note that the worker `pid` has loaded `text`, which may name copies. `versions` are from before that."""
        references = self._reloading
        copies = copies_in(text)
        loaded = dict[str, str]()
        torn = set()
        for name, reference in references.items():
            version = versions.get(name, Version())
            if name in copies:
                loaded[name] = digest_of_copy(copies[name])
            elif (stamp := await self._stamp_of(reference)) == version.stamp:
                loaded[name] = version.digest
            elif stamp is not None and is_same_file(stamp, version.stamp):
                torn.add(name)
        self._worker = pid
        self._examined = set(references)
        self.torn = frozenset(torn)
        self._at_last_reload = versions
        self._unsure = {
            name: tuple(dict.fromkeys((versions[name].digest, self.versions.get(name, versions[name]).digest)))
            for name in references.keys() & versions.keys() - loaded.keys()
        }
        await self._note_loaded(pid, loaded, references)
        await self.track(text)

    async def stamps_of(self, text: str) -> dict[str, Stamp | None]:
        """Return the present stamps of the files that a configuration refers to."""
        return {name: await self._stamp_of(reference) for name, reference in (await self._find(text)).items()}

    async def _stamp_of(self, reference: Reference) -> Stamp | None:
        try:
            return (await self.readers.run(reference.name, partial(state_of, reference))).stamp
        except FilesHang:
            return None

    async def _note_loaded(self, pid: int, loaded: Mapping[str, str], names: Iterable[str]) -> None:
        before = self._record
        good = {name: before.good[name] for name in names if name in before.good}
        self._record = record = Record(pid, time.time(), loaded, {**good, **loaded})
        if not (record.good or before.good) or replace(record, at=before.at) == before:
            return
        await self._writer.save(record)

    # --- files that HAProxy rejects --------------------------------------------------------------------------------

    async def try_with_copies(self, text: str, attempt: Callable[[str], Awaitable[T]], *, to_reload: bool = False) -> T:
        """Return what `attempt` does with `text`, in which copies replace the files that HAProxy cannot use.

        A file counts as rejected if HAProxy refuses the text with it, and accepts the text with its last good copy.
        If no copy helps, the text is at fault, and the first `ConfigRefused` is raised.
        """
        if not self.is_watching:
            return await attempt(text)
        began_at = time.time()
        if not to_reload:  # a reload has just read them
            await self.read_all()
        versions = dict(self.versions)
        rejections = self._unfit_for_check(versions)
        unsteady = self.being_written | (self.torn - self.grown) if to_reload else frozenset()
        latest = {name: versions[name].digest for name in unsteady & versions.keys()}
        first: ConfigRefused | None = None
        while True:
            good = {name: self.last_good(name) for name in rejections}
            copies = {name: copy for name, digest in (latest | good).items() if (copy := self.copy_of(name, digest))}
            try:
                result = await attempt(with_copies(text, copies))
            except ConfigRefused as refusal:
                first = first or refusal
                error = str(refusal)
                for name, copy in copies.items():
                    error = error.replace(copy, name)
                suspects = [name for name in self._replaceable() if name in versions and name not in rejections]
                if not suspects:
                    await self._await_files(text, str(first), began_at)
                    raise first from None
                for name in _named_in(error, suspects) or suspects:
                    rejections[name] = Rejection(versions[name].stamp, refusal_without_values(error))
            else:
                self._set_rejections(rejections)
                return result

    def text_with(self, digests: Mapping[str, str]) -> str:
        """Return the configuration with copies of these contents, in which no other file can be at fault."""
        lists = (name for name, each in self.references.items() if each.kind is Kind.LIST)
        good = {name: self.last_good(name) for name in (*lists, *self._replaceable())}
        copies = {name: copy for name, digest in {**good, **digests}.items() if (copy := self.copy_of(name, digest))}
        return with_copies(without_copies(self.text), copies)

    def reject_changed(self, error: str, *, at_start: bool, if_named: bool = False) -> None:
        """Blame an error on the changed files that it names, or else on all of them unless `if_named`."""
        suspects = self.loadable if self.is_watching else []
        blamed = _named_in(error, suspects) or ([] if if_named else suspects)
        found = {name: Rejection(self.versions[name].stamp, refusal_without_values(error), at_start) for name in blamed}
        self._set_rejections(self.rejections | found)
        self.needs_check |= at_start and bool(found)

    def retry_rejected(self) -> None:
        """Let the next reload try the rejected files again: what they lacked may exist now."""
        self.rejections = {name: Rejection((-1,), each.error) for name, each in self.rejections.items()}

    def _unfit_for_check(self, versions: Mapping[str, Version]) -> dict[str, Rejection]:
        """Return the files that `haproxy -c` cannot judge: they have an obstacle, or have passed it in vain."""
        found: dict[str, Rejection] = {}
        for name in self.references.keys() & versions.keys():
            version = versions[name]
            earlier = self.rejections.get(name)
            if version.obstacle:
                found[name] = Rejection(version.stamp, version.obstacle)
            elif earlier is not None and earlier.at_start and earlier.stamp == version.stamp:
                found[name] = earlier
        return found

    def _replaceable(self) -> list[str]:
        """Return the files that may differ from their last good copy."""
        found = []
        for name, digest in self._record.good.items():
            may_differ = name in self.being_written or self.versions.get(name, Version()).digest != digest
            if may_differ and self.copy_of(name, digest):
                found.append(name)
        return found

    def copy_of(self, name: str, digest: str) -> str:
        """Return the path of a copy; empty if there is none."""
        path = self._store.copy_path(name, digest)
        return str(path) if os.access(path, os.R_OK) else ""

    def copy_prefix(self, name: str) -> str:
        return self._store.copy_prefix(name)

    async def _await_files(self, text: str, error: str, since: float) -> None:
        references = await self._find(text)
        self.awaited = {name: references[name] for name in _named_in(error, references)}
        self.awaited_since = since

    def _set_rejections(self, rejections: dict[str, Rejection]) -> None:
        for name, rejection in rejections.items():
            if name not in self.rejections or self.rejections[name].error != rejection.error:
                effect = "HAProxy goes on with the content that it has"
                log.error("file.rejected", file=name, error=rejection.error, effect=effect)
        for name in self.rejections.keys() - rejections.keys():
            log.info("file.accepted", file=name)
        self.rejections = rejections

    def _log_copy_error(self, error: Exception) -> None:
        if str(error) != self._copy_error:
            _log_store_error(error)
        self._copy_error = str(error)


def _log_store_error(error: Exception) -> None:
    effect = "if HAProxy rejects a file, it may not reload or restart until that file is corrected"
    log.warning("file.backup_failed", error=str(error), effect=effect)


def _named_in(error: str, names: Iterable[str]) -> list[str]:
    return [name for name in names if name in error]
