"""Reads a referenced file, and tells one content from another. The functions block; `Readers` runs them."""

import asyncio
import errno
import glob
import stat
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from hashlib import blake2b
from itertools import chain
from pathlib import Path
from typing import Final

from rosterd.proxy.referenced_files.references import Kind, Reference, in_certificate_list
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.files import Stamp, read_regular, read_text, stamp_of
from rosterd.system.settling import FileState

ABSENT: Final = "absent"
"""The digest of a file that does not exist, or cannot be read."""

BESIDE_CERTIFICATE: Final = (".key", ".ocsp", ".issuer", ".sctl")


@dataclass(frozen=True, slots=True)
class Version:
    """One content of a referenced file. `changed_at` is Unix time.

    `obstacle` says why HAProxy must not read the file: it would block, or misread the file without an error.
    """

    stamp: Stamp = ()
    digest: str = ABSENT
    changed_at: float = 0.0
    obstacle: str = ""
    size: int = 0
    origin: Stamp = ()
    """The stamp of the earliest version from which appends alone have led to this one."""
    entries: int = 0
    """About how many entries a list has."""

    def has_grown_from(self, earlier: Version) -> bool:
        return self.origin == earlier.origin and self.size > earlier.size


def is_same_file(one: Stamp, other: Stamp) -> bool:
    """True if both stamps have the same device and inode: the file was written in place, and not replaced."""
    return bool(one) and one[:2] == other[:2]


def files_of(reference: Reference) -> list[Path]:
    """Return the files that HAProxy reads for a reference; usually just the one that it names."""
    path = reference.path
    try:
        if reference.kind is Kind.LUA_PATH:
            pattern = glob.escape(str(path)).replace("[?]", "**/*")
            return sorted(Path("/").glob(pattern.lstrip("/")))
        if path.is_dir():
            return sorted(each for each in path.iterdir() if each.is_file() and not each.name.startswith("."))
        if reference.kind is Kind.CERTIFICATE:
            return _with_companions(reference)
        if reference.kind is Kind.CERTIFICATE_LIST:
            listed = dict.fromkeys(in_certificate_list(read_text(path), reference))
            return [path, *chain.from_iterable(map(files_of, listed))]
    except OSError, ValueError:
        pass  # HAProxy's check names what is wrong
    return [path]


def _with_companions(certificate: Reference) -> list[Path]:
    companions = (certificate.companion(certificate.path, suffix) for suffix in BESIDE_CERTIFICATE)
    return [certificate.path, *filter(stamp_of, companions)]


def state_of(reference: Reference) -> FileState:
    """Return what `Settling` needs to know of a reference. A list may be large, so its content is not read."""
    stamps = [stamp_of(path) for path in files_of(reference)]
    size = sum(stamp[2] for stamp in stamps if stamp)
    return FileState(tuple(chain.from_iterable(stamps)), b"present" if any(stamps) else b"", size)


def read_version(
    reference: Reference, known: Version | None, keep: Callable[[str, Mapping[Path, bytes]], object]
) -> Version | None:
    """Return the present version; None if it changed while it was read.

    `keep` gets the digest and the contents, unless the reference is a directory, or names files elsewhere.
    """
    before = state_of(reference).stamp
    files = files_of(reference)
    contents: dict[Path, bytes] = {}
    try:
        changed_at = max(map(_changed_at, (reference.path, *files)))
        for path in files:
            found = path.stat()
            if stat.S_ISFIFO(found.st_mode):
                return Version(before, obstacle="it is a FIFO: put a regular file in its place")
            contents[path] = read_regular(path, found.st_size)
    except OSError as error:
        has_grown = error.errno == errno.EFBIG and state_of(reference).stamp != before
        return None if has_grown else Version(before, changed_at=_changed_at(reference.path))
    if state_of(reference).stamp != before:
        return None
    digest = _digest_of(contents)
    content = contents.get(reference.path, b"")
    if reference.kind is Kind.LIST and b"\n" not in content and b"\r" in content.rstrip():
        return Version(before, obstacle="its lines end with CR alone, so HAProxy reads only the first: save it with LF")
    if files == [reference.path] or (reference.kind is Kind.CERTIFICATE and reference.path in contents):
        keep(digest, contents)
    origin = before
    if known is not None and is_same_file(known.stamp, before):
        beginning = {**contents, reference.path: content[: known.size]}
        if _digest_of(beginning) == known.digest:
            origin = known.origin
    entries = entries_in(content) if reference.kind is Kind.LIST else 0
    return Version(before, digest, changed_at, size=len(content), origin=origin, entries=entries)


def entries_in(content: bytes) -> int:
    """Return about how many entries a list has, without parsing it."""
    others = content.count(b"\n#") + content.count(b"\n\n") + content.startswith((b"#", b"\n"))
    return content.count(b"\n") - others


def _digest_of(contents: Mapping[Path, bytes]) -> str:
    digest = blake2b(digest_size=16)
    for path, content in contents.items():
        digest.update(f"{path.name}\0{len(content)}\0".encode(errors="surrogateescape"))
        digest.update(content)
    return digest.hexdigest()


def _changed_at(path: Path) -> float:
    """Return when the file, or a link on the way to it, has last changed. A writer cannot set this time."""
    times = [0.0]
    with suppress(OSError):
        times += [each.lstat().st_ctime for each in (path, *path.parents) if each.is_symlink()]
        times.append(path.stat().st_ctime)
    return max(times)


class Readers:
    """Reads with a deadline. A file that hangs keeps its thread, and the other files get a new one."""

    def __init__(self, new_reader: Callable[[], FileReader] = FileReader) -> None:
        self._new_reader = new_reader
        self._shared = new_reader()
        self._stuck: dict[str, FileReader] = {}
        self._one_at_a_time = asyncio.Lock()

    async def run[T](self, name: str, read: Callable[[], T]) -> T:
        """Return what `read` does with the file of this name. Raises `FilesHang`."""
        async with self._one_at_a_time:
            reader = self._stuck.pop(name, self._shared)
            try:
                return await reader.run(read)
            except FilesHang:
                self._note_stuck(name, reader)
                raise

    async def run_all[T](self, reads: Mapping[str, Callable[[], T]]) -> dict[str, T]:
        """Return what each of these quick reads does, by its file's name. A file that hangs is left out.

        They share one turn of the thread, since hundreds of turns would cost more than the reads.
        """
        found: dict[str, T] = {}
        for name in reads.keys() & self._stuck.keys():
            with suppress(FilesHang):
                found[name] = await self.run(name, reads[name])
        while left := {name: read for name, read in reads.items() if name not in found and name not in self._stuck}:
            found |= await self._run_until_one_hangs(left)
        return found

    async def _run_until_one_hangs[T](self, reads: Mapping[str, Callable[[], T]]) -> dict[str, T]:
        found: dict[str, T] = {}

        def read_all() -> None:
            for name, read in reads.items():
                found[name] = read()

        async with self._one_at_a_time:
            try:
                await self._shared.run(read_all)
            except FilesHang:
                self._note_stuck(next((name for name in reads if name not in found), ""), self._shared)
        return dict(found)

    def _note_stuck(self, name: str, reader: FileReader) -> None:
        self._stuck[name] = reader
        if reader is self._shared:
            self._shared = self._new_reader()
