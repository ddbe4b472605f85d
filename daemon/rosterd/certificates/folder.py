"""Reads and watches the folder in which an operator or an ACME client puts certificates.

docs/reference/certificates.md has the layouts.

Edits are debounced like those of the settings, and only changed files are read again. They are read in batches, so that
thousands of them are not taken for a file system that hangs. Subfolders are polled: each watch would take two threads
and one of the user's 128 inotify instances.
"""

import errno
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import batched
from pathlib import Path

from rosterd.certificates.changes import BadCertificate, Certificate, FileResult, KeyMissing
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.files import read_regular, stamp_of, unreadable
from rosterd.system.settling import FileChange, FileState, FileStates, Settling, state_of_file
from rosterd.system.watcher import Watcher
from rosterd.values import FILE_NAME

MAX_SOURCES = 10_000
MAX_FILE_BYTES = 1024 * 1024

NOTHING_FOUND = "it has no certificate: add NAME.pem, NAME.crt, or a folder of certbot"

_CERTBOT_CHAIN = "fullchain.pem"
_CERTBOT_KEY = "privkey.pem"
_CERTBOT_FILES = frozenset({_CERTBOT_CHAIN, _CERTBOT_KEY, "cert.pem", "chain.pem"})
_LEGO_ISSUER = ".issuer.crt"


@dataclass(frozen=True, slots=True)
class Source:
    """The file of a certificate, and the files beside it that may have its key and its chain."""

    file: Path
    key: Path | None = None
    issuer: Path | None = None

    @property
    def paths(self) -> tuple[Path, ...]:
        """The files whose changes matter."""
        return tuple(path for path in (self.file, self.key, self.issuer) if path is not None)


def sources_in(folder: Path) -> dict[str, Source]:
    """Return the certificates of a folder, by the name of their file or subfolder. Raises OSError."""
    with os.scandir(folder) as entries:
        is_folder = {each.name: os.path.isdir(each) for each in entries if not each.name.startswith(".")}  # noqa: PTH112  it never raises
    found = dict(_in_files(folder, {name for name in is_folder if not is_folder[name]}))
    for name in filter(is_folder.get, is_folder):
        source = Source(folder / name / _CERTBOT_CHAIN, folder / name / _CERTBOT_KEY)
        if any(map(os.path.lexists, source.paths)):  # a renewal removes and creates one link after the other
            found[name] = source
    if len(found) > MAX_SOURCES:
        raise OSError(errno.EFBIG, f"it has {len(found)} certificates, the limit is {MAX_SOURCES}")
    return dict(sorted(found.items()))


def _in_files(folder: Path, names: set[str]) -> Iterator[tuple[str, Source]]:
    if _CERTBOT_CHAIN in names and _CERTBOT_KEY in names:
        yield _CERTBOT_CHAIN, Source(folder / _CERTBOT_CHAIN, folder / _CERTBOT_KEY)
        names -= _CERTBOT_FILES
    for name in names:
        stem, _, suffix = name.rpartition(".")
        # NAME.crt beside NAME.pem is the same certificate, and its key is often readable for root alone.
        if stem and (suffix == "pem" or (suffix == "crt" and f"{stem}.pem" not in names)):
            key = next((folder / each for each in (f"{name}.key", f"{stem}.key") if each in names), None)
            issuer = folder / f"{stem}{_LEGO_ISSUER}" if f"{stem}{_LEGO_ISSUER}" in names else None
            if not name.endswith(_LEGO_ISSUER):
                yield name, Source(folder / name, key, issuer)


def may_matter(path: Path) -> bool:
    """Return whether a file may be a part of a certificate. Others, such as those being written, are left out."""
    return path.suffix in {".pem", ".crt", ".key"} and not path.name.startswith(".")


def read_sources(sources: Mapping[str, Source]) -> dict[str, FileResult]:
    """Return each certificate, or the reason why it cannot be used."""
    return {name: _read(name, source) for name, source in sources.items()}


def certificate_in(content: bytes, key_file: bytes = b"", issuer_file: bytes = b"") -> Certificate:
    """Return the certificate of a file's content. Raises `BadCertificate`."""
    from rosterd.certificates.pem import read_certificate  # noqa: PLC0415  the import takes a moment

    return read_certificate(content, key_file, issuer_file)


def stand_in() -> Certificate:
    from rosterd.certificates import pem  # noqa: PLC0415  the import takes a moment

    return pem.stand_in()


def _read(name: str, source: Source) -> FileResult:
    if not FILE_NAME.fullmatch(name):
        return BadCertificate("its name cannot be a word of HAProxy's: use letters, digits and . _ - + @ *")
    try:
        content = _content(source.file, name)
        try:
            return certificate_in(content)
        except KeyMissing:
            if source.key is None:
                raise
        return certificate_in(content, _content(source.key, name), _content(source.issuer, name))
    except KeyMissing as error:
        return KeyMissing(is_optional=source.key is None and (error.is_optional or name.endswith(".crt")))
    except BadCertificate as error:
        return BadCertificate(str(error))  # without the traceback, whose frames hold the key


def _content(path: Path | None, name: str) -> bytes:
    if path is None:
        return b""
    subject = "it" if path.name == name else path.name
    try:
        if (size := path.stat().st_size) > MAX_FILE_BYTES:
            raise BadCertificate(
                f"{subject} has {size} bytes, the limit is 1 MiB: keep only certificate, chain and key"
            )
        return read_regular(path)
    except OSError as error:
        raise BadCertificate(f"{subject} {unreadable(error)}") from None


FILES_AT_A_TIME = 200


class WatchedFolder:
    """Caches the state of each file, and what was read from it. `clock` is monotonic seconds."""

    def __init__(self, path: Path, clock: Callable[[], float]) -> None:
        self.path = path
        self._clock = clock
        self._reader = FileReader()
        self._settling = Settling({})
        self._results: Mapping[str, tuple[FileStates, FileResult]] = {}

    @property
    def due_at(self) -> float | None:
        """When the changed files are complete unless they change again; None if none has changed."""
        return self._settling.due_at

    def note(self, path: Path, change: FileChange) -> None:
        """Note a change of a file, or of the folder itself."""
        if path.parent == self.path and may_matter(path):
            self._settling.note(path, change, self._clock())

    async def watch_by(self, watcher: Watcher) -> None:
        """Have a watcher report changes. If the file system hangs now, polling finds them."""
        with suppress(FilesHang):
            await self._reader.run(partial(watcher.follow, [self.path]))

    async def has_changed(self) -> bool:
        """Return True once when files have changed and are complete; False while the file system hangs."""
        settling = self._settling
        try:
            looks = await self._reader.run(partial(_looks_in, self.path, settling.known))
        except FilesHang:
            return False
        settling.known = {**dict.fromkeys(looks, FileState()), **settling.known}  # a new file is a changed one
        return settling.look(looks, self._clock())

    async def read(self) -> Mapping[str, FileResult]:
        """Return the result of each file by its name. Raises OSError or `FilesHang`."""
        sources = await self._reader.run(partial(sources_in, self.path))
        looks = await self._reader.run(partial(_looks_in, self.path, self._settling.known))
        if not self._settling.known:
            self._settling.known = looks
        present = {name: {path: looks.get(path, FileState()) for path in each.paths} for name, each in sources.items()}
        results = {name: found for name, found in self._results.items() if found[0] == present.get(name)}
        changed = [(name, source) for name, source in sources.items() if name not in results]
        for batch in batched(changed, FILES_AT_A_TIME, strict=False):
            part = await self._reader.run(partial(read_sources, dict(batch)))
            results |= {name: (present[name], result) for name, result in part.items()}
        self._results = results
        return {name: results[name][1] for name in sources}


def _looks_in(folder: Path, known: FileStates) -> FileStates:
    """Return the state of the files of a folder, and of those that were in it."""
    try:
        present = [path for source in sources_in(folder).values() for path in source.paths]
    except OSError:
        present = []
    remembered = (path for path, look in known.items() if look.stamp)
    return {path: _look_of(path, known.get(path)) for path in dict.fromkeys((*remembered, *present))}


def _look_of(path: Path, known: FileState | None) -> FileState:
    return known if known is not None and known.stamp == stamp_of(path) else state_of_file(path)
