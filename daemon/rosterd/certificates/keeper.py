"""Keeps HAProxy's certificates in step with the files, without a reload.

- HAProxy reads copies. So a damaged or half-written file cannot keep it from starting, and it needs no access to the
  operator's folder. The copies change first, HAProxy second: whatever happens between, its next start is right.
- What HAProxy runs with is read, not remembered: a reload may have loaded older copies.
- HAProxy takes a file with `set` and `commit`. It has one such transaction at a time, so a failed one is aborted.
- A certificate that HAProxy refuses to change at run time costs one reload. One that it cannot use at all is reported
  as an invalid file. Neither holds up the others.
- The status shows a certificate once HAProxy has it, not once its copy is written.
- No error contains a payload. HAProxy's responses do not quote it either, since it has no empty line.

Source: HAProxy's management guide, "Unix Socket commands", 2.6 and 3.4; responses recorded from 2.6.12 and 3.4.7.
"""

import asyncio
import contextlib
import re
import ssl
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from hashlib import sha256
from pathlib import Path

import structlog

from rosterd.certificates.acme_map import update_map, write_map
from rosterd.certificates.automatic import Automatic, map_entries, name_in, of_operator, with_automatic
from rosterd.certificates.changes import (
    MARKER,
    PLACEHOLDER_NAME,
    BadCertificate,
    Certificate,
    CertificateFile,
    Copies,
    CopyChange,
    FileResult,
    Loaded,
    Wanted,
    changes_of_copies,
    changes_of_haproxy,
    file_of,
    hidden_changes,
    loaded_by_markers,
    marker_of,
    path_of,
    wanted,
)
from rosterd.certificates.folder import NOTHING_FOUND, WatchedFolder, certificate_in, stand_in
from rosterd.errors import ProxyError
from rosterd.paths import ACME_MAP, CERTIFICATES, DEFAULT_CERTIFICATE
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import Settings, TlsSettings
from rosterd.system.event_loop import next_time
from rosterd.system.file_reader import FilesHang
from rosterd.system.files import Rights, put_in_place, read_regular, replace_file, unreadable, write_beside
from rosterd.system.process import forbid_core_dumps
from rosterd.system.settling import FileChange
from rosterd.system.watcher import Watcher

log = structlog.get_logger(__name__)

_DIRECTORY_MODE = 0o750
_FILE_RIGHTS = Rights(0o640)
"""HAProxy is in rosterd's group, through which it also reads the configuration."""


def read_copies(directory: Path) -> Copies:
    """Return the copies that HAProxy reads when it starts, without damaged ones. Raises OSError."""
    found: dict[str, Certificate] = {}
    paths = [directory / DEFAULT_CERTIFICATE]
    if (directory / CERTIFICATES).is_dir():
        paths += sorted(each for each in (directory / CERTIFICATES).iterdir() if not _path(each).startswith(MARKER))
    for path in paths:
        try:
            found[str(path.relative_to(directory))] = certificate_in(read_regular(path))
        except FileNotFoundError, BadCertificate:
            continue
    return found


def write_copies(directory: Path, wanted: Copies, changes: Mapping[str, CopyChange]) -> Copies:
    """Change the copies on disk and return them, with a certificate that no client trusts if there is no other.

    A file that is no copy is removed: HAProxy reads all files, and would not start with a damaged one. Raises OSError.
    """
    for folder in directory, directory / CERTIFICATES:
        folder.mkdir(_DIRECTORY_MODE, exist_ok=True)
    if not (directory / ACME_MAP).exists():  # HAProxy refuses a configuration whose map is missing
        replace_file(directory / ACME_MAP, b"", _FILE_RIGHTS)
    if DEFAULT_CERTIFICATE not in wanted:
        wanted = {**wanted, DEFAULT_CERTIFICATE: stand_in()}
        changes = {**changes, DEFAULT_CERTIFICATE: CopyChange.ADD}
    markers = {marker_of(path, each): each for path, each in wanted.items() if each.is_large}
    for file in (directory / CERTIFICATES).iterdir():
        if _path(file) not in wanted and _path(file) not in markers:
            file.unlink()
    new = {path: wanted[path] for path, change in changes.items() if change is not CopyChange.REMOVE}
    new |= {path: each for path, each in markers.items() if not _has_content(directory / path, each.pem)}
    for path, certificate in new.items():
        # Written beside the folder, of which HAProxy reads every file; always by one name, so that the next copy
        # replaces the key that a crash has left there.
        complete = write_beside(directory / "copy", certificate.pem, _FILE_RIGHTS)
        put_in_place(complete, directory / path)
    return wanted


def _path(copy: Path) -> str:
    return f"{CERTIFICATES}/{copy.name}"


def _has_content(path: Path, content: bytes) -> bool:
    return path.exists() and read_regular(path) == content


_FINGERPRINT = re.compile(r"^SHA1 FingerPrint: ([0-9A-F]{40})$", re.MULTILINE)
_SERIAL = re.compile(r"^Serial: ([0-9A-F]+)$", re.MULTILINE)
_EXPIRY = re.compile(r"^notAfter: (\w{3} +\d+ \d\d:\d\d:\d\d \d{4} GMT)$", re.MULTILINE)
_CHAIN = "Chain Subject:"
_LAST_LINE = "OCSP Response Key:"
_INVALID = re.compile(r"unable to load|inconsistencies between")
_TOO_LONG = "it does not answer: the certificate with its chain is longer than a command may be (tune.bufsize)"


class CertificateRefused(Exception):
    """HAProxy has not changed a certificate. `is_invalid` says that the certificate itself is the reason."""

    def __init__(self, reply: str) -> None:
        super().__init__(" ".join(reply.split()) or _TOO_LONG)
        self.is_invalid = bool(_INVALID.search(reply))


async def loaded_certificates(socket: HAProxySocket, directory: Path) -> Mapping[str, Loaded]:
    """Return what HAProxy has loaded from this directory, by paths below it. Raises `ProxyError`."""
    prefix = f"{directory}/"
    lines = (await socket.ask("show ssl cert")).splitlines()
    paths = [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]
    large = loaded_by_markers(paths)
    small = [path for path in paths if path not in large and not path.startswith(MARKER)]
    answers = await socket.ask_batch([f"show ssl cert {prefix}{path}" for path in small]) if small else ()
    return large | {path: parse_loaded(answer) for path, answer in zip(small, answers, strict=True)}


def require_small(old: Loaded | None, new: Certificate | None) -> None:
    """Raise `CertificateRefused` if this change needs a reload, and must not be sent to HAProxy."""
    if (old is not None and old.has_marker) or (new is not None and new.is_large):
        raise CertificateRefused("it is too large for the runtime API")


async def change_certificate(
    socket: HAProxySocket, directory: Path, path: str, change: CopyChange, certificate: Certificate | None
) -> None:
    """Have HAProxy add, replace or remove a certificate. Connections that are open keep the old one.

    Raises `CertificateRefused`, after which HAProxy has what it had before, or `ProxyError`.
    """
    file = directory / path
    folder = directory / CERTIFICATES
    if change is CopyChange.REMOVE:
        await _ask(socket, f"del ssl crt-list {folder} {file}", "deleted in crtlist")
        await _ask(socket, f"del ssl cert {file}", "deleted!")
        return
    assert certificate is not None  # noqa: S101  only a removal has none
    if change is CopyChange.REPLACE:
        await _load(socket, file, certificate)
        return
    await _ask(socket, f"new ssl cert {file}", "New empty certificate store")
    try:
        await _load(socket, file, certificate)
        await _ask(socket, f"add ssl crt-list {folder} {file}", "Success!")
    except CertificateRefused:
        await socket.ask(f"del ssl cert {file}")
        raise


async def _load(socket: HAProxySocket, file: Path, certificate: Certificate) -> None:
    try:
        await _ask(socket, f"set ssl cert {file} <<\n{certificate.pem.decode('ascii')}", f"for certificate {file}!")
        await _ask(socket, f"commit ssl cert {file}", "Success!")
    except CertificateRefused:
        await socket.ask(f"abort ssl cert {file}")
        raise


async def _ask(socket: HAProxySocket, command: str, success: str) -> None:
    reply = await socket.ask(command)
    if success not in reply:
        raise CertificateRefused(reply)


def parse_loaded(answer: str) -> Loaded:
    serial, expiry, fingerprint = (each.search(answer) for each in (_SERIAL, _EXPIRY, _FINGERPRINT))
    return Loaded(
        serial=int(serial[1], 16) if serial else None,
        details=(fingerprint[1], answer.count(_CHAIN)) if fingerprint and _LAST_LINE in answer else None,
        expires_at=ssl.cert_time_to_seconds(expiry[1]) if expiry else None,
    )


LOOK_EVERY_S = 10.0
"""The interval at which the files are polled."""

ASK_EVERY_S = 60.0
"""The interval at which HAProxy is polled while nothing changes."""

MAX_NAMES_LOGGED = 20


class CertificateKeeper:
    """Follows the folder that the applied settings name, and the automatic certificates that it is offered."""

    def __init__(self, socket: HAProxySocket, clock: Callable[[], float], time_of_day: Callable[[], float]) -> None:
        """Start without HTTPS; `clock` is monotonic seconds, `time_of_day` seconds since 1970."""
        self.files: tuple[CertificateFile, ...] = ()
        """The files of the folder, and what HAProxy has of them."""
        self.automatic: Mapping[str, CertificateFile] = {}
        """The same for the automatic certificates, by name."""
        self.thumbprint = ""
        """The thumbprint with which HAProxy is known to answer challenges."""
        self.not_redirected: frozenset[str] = frozenset()
        """The names with an automatic certificate that the map leaves out."""
        self.on_change: Callable[[], object] = lambda: None
        """Called when one of these four may have changed."""
        self.time_of_day = time_of_day
        self._socket = socket
        self._clock = clock
        self._one_at_a_time = asyncio.Lock()
        self._noted = asyncio.Event()
        self._tls = TlsSettings()
        self._folder: WatchedFolder | None = None
        """None without `tls.certificates`."""
        self._offered = self._followed = Automatic()
        self._written_thumbprint = ""
        self._directory = Path()
        self._copies: Copies = {}
        self._accepted: Copies = {}
        """The copies as of the last change that HAProxy has confirmed."""
        self._changes: Mapping[str, CopyChange] = {}
        """The changes of the copies that HAProxy is not known to have."""
        self._hidden: frozenset[str] = frozenset()
        """Those of them that polling HAProxy would not reveal."""
        self._target = Wanted({}, ())
        self._stuck: Mapping[str, tuple[float | None, str]] = {}
        """For each copy that HAProxy refused: when the certificate that it still has expires, and its reason."""
        self._refused: dict[bytes, str] = {}
        """HAProxy's reasons against certificates that it cannot use, by a digest: their keys do not stay in memory."""
        self._reloaded_for: frozenset[Certificate | None] = frozenset()
        """The certificates for which HAProxy was reloaded: a second reload would not help either."""
        self._worker = 0
        self._reload_reason = ""
        self._ask_at = 0.0

    async def prepare(self, settings: Settings) -> None:
        """Follow these settings. When this returns, HAProxy can start with them."""
        if settings.tls == self._tls:
            return
        async with self._one_at_a_time:
            if not self._tls.is_on:  # without HTTPS, the operator may have deleted the copies
                self._copies = self._accepted = {}
            self._tls = settings.tls
            self._directory = settings.proxy.tls_dir
            self._stuck = {}
            self.thumbprint = ""
            self._ask_at = 0.0
            self._show(Wanted({}, ()))
            path = self._tls.certificates
            self._folder = None if path is None else WatchedFolder(path, self._clock)
            if self._tls.is_on:
                forbid_core_dumps()
                await self._follow_files()
        self._noted.set()

    def offer(self, automatic: Automatic) -> None:
        """Serve these certificates, and answer challenges with this thumbprint, while ACME is enabled."""
        self._offered = automatic
        self._noted.set()

    def reason_to_reload(self, worker: int) -> str:
        """Return why a certificate needs a reload; empty if none does."""
        if worker != self._worker:
            if self._reload_reason:  # it has started since, and has read the copies
                self._hidden = frozenset()
            self._worker = worker
            self._reload_reason = ""
            self._ask_at = 0.0
            self._noted.set()
        return self._reload_reason

    async def run(self, wake: Callable[[], object]) -> None:
        """Follow files and HAProxy; call `wake` when HAProxy has to be reloaded."""
        while True:
            while not self._tls.is_on:
                self._noted.clear()
                await self._noted.wait()
            watcher = Watcher()
            with watcher.watching(self._note):
                while self._tls.is_on:
                    self._noted.clear()
                    async with self._one_at_a_time:
                        await self._follow(watcher)
                    if self._reload_reason:
                        wake()
                    await self._wait()

    def _note(self, path: Path, change: FileChange) -> None:
        if self._folder is not None:
            self._folder.note(path, change)
        self._noted.set()

    async def _follow(self, watcher: Watcher) -> None:
        if not self._tls.is_on:  # the settings have changed meanwhile
            return
        if (folder := self._folder) is not None:
            await folder.watch_by(watcher)
        # An error may end without a change of a file, such as a full disk.
        is_due = self.time_of_day() >= self._target.review_at or any(each.error for each in self._target.files)
        is_due |= self._offered is not self._followed
        if (folder and await folder.has_changed()) or (is_due and (folder is None or folder.due_at is None)):
            await self._follow_files()
        if self._clock() >= self._ask_at:
            await self._follow_haproxy()

    async def _wait(self) -> None:
        now = self._clock()
        due_at = self._folder.due_at if self._folder else None
        look_at = next_time(now, LOOK_EVERY_S)
        if due_at is not None:
            look_at = min(look_at, max(due_at, now))
        else:
            look_at = min(look_at, now + self._target.review_at - self.time_of_day())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(look_at - now):
                await self._noted.wait()

    # --- from the folder to the copies -----------------------------------------------------------------------------

    async def _follow_files(self) -> None:
        """Bring the copies in line with the files and the automatic certificates."""
        offered = self._followed = self._offered
        try:
            if not self._copies:
                self._copies = self._accepted = await asyncio.to_thread(read_copies, self._directory)
            before = self._copies
            target = await self._wanted(offered)
            changes = changes_of_copies(target.copies, self._copies)
            self._copies = await asyncio.to_thread(write_copies, self._directory, target.copies, changes)
            self._changes = {**self._changes, **changes}
            self._hidden |= hidden_changes(before, self._copies)
            if changes:
                self._ask_at = 0.0
            if self._tls.acme:
                await self._write_map(offered)
        except OSError as error:
            reason = f"HAProxy's copies in {self._directory} cannot be written: {error.strerror}"
            self._show(self._with_error(reason, self._copies, self._target.files))
            return
        self._show(target)

    async def _write_map(self, offered: Automatic) -> None:
        path = self._directory / ACME_MAP
        thumbprint, left_out = await asyncio.to_thread(write_map, path, self._copies, offered, _FILE_RIGHTS)
        if (thumbprint, left_out) != (self.thumbprint, self.not_redirected):
            self._ask_at = 0.0
        self._written_thumbprint = thumbprint
        self.not_redirected = left_out

    async def _wanted(self, offered: Automatic) -> Wanted:
        """Return what HAProxy should have."""
        accepted = of_operator(self._accepted) if self._tls.acme else self._accepted
        files = await self._of_folder(self._folder, accepted) if self._folder else Wanted({}, ())
        if not self._tls.acme:
            return files
        certificates = {name: self._unless_refused(each) for name, each in offered.certificates.items()}
        return with_automatic(files, certificates, self._accepted, self.time_of_day())

    async def _of_folder(self, folder: WatchedFolder, accepted: Copies) -> Wanted:
        """Return what the files call for. A folder that cannot be read changes nothing."""
        now = self.time_of_day()
        default = self._tls.default_certificate
        try:
            found = {file: self._unless_refused(result) for file, result in (await folder.read()).items()}
        except (OSError, FilesHang) as error:
            rows = [each for each in self._target.files if not name_in(each.file)]
            return self._with_error(f"the folder {unreadable(error)}", accepted, rows)
        if found or self._tls.acme:
            return wanted(found, accepted, default, now)
        return self._with_error(NOTHING_FOUND, wanted({}, accepted, None, now).copies, ())

    def _with_error(self, error: str, copies: Copies, files: Sequence[CertificateFile]) -> Wanted:
        """Return an error of the whole folder, and what HAProxy serves meanwhile: these files, or its default copy."""
        folder = str(self._tls.certificates or self._directory)
        rows = [each for each in files if each.file != folder]
        default = copies.get(DEFAULT_CERTIFICATE)
        if default and default.names != (PLACEHOLDER_NAME,) and not any(each.names for each in rows):
            rows.append(CertificateFile(str(self._directory / DEFAULT_CERTIFICATE), default.names, default.expires_at))
        return Wanted(copies, (CertificateFile(folder, error=error), *rows))

    def _unless_refused(self, found: FileResult) -> FileResult:
        """Return the reason if HAProxy has refused the certificate, or else what was found."""
        if isinstance(found, Certificate) and (reason := self._refused.get(_digest(found))):
            return BadCertificate(reason)
        return found

    def _show(self, target: Wanted) -> None:
        """Update the status of the files, and log each new error once."""
        known = {(each.file, each.error) for each in self._target.files}
        self._target = target
        self._publish()
        for each in target.files:
            if each.error and (each.file, each.error) not in known:
                concerned = target.files if each.file == str(self._tls.certificates or self._directory) else (each,)
                is_served = any(row.names for row in concerned)
                log.error(
                    "site_certificate.rejected",
                    file=each.file,
                    error=each.error,
                    effect="HAProxy keeps the certificate that it has" if is_served else "HAProxy has none for it",
                )

    def _publish(self) -> None:
        rows = tuple(self._served())
        self.files = tuple(each for each in rows if not name_in(each.file))
        self.automatic = {name: each for each in rows if (name := name_in(each.file))}
        self.on_change()

    def _served(self) -> Iterator[CertificateFile]:
        """Yield the files, each with the certificate that HAProxy has for it."""
        for row in self._target.files:
            path = path_of(row.file)
            old = self._accepted.get(path)
            if path in self._stuck:
                expires_at, reason = self._stuck[path]
                names = old.names if old and expires_at else ()
                yield CertificateFile(row.file, names, expires_at, row.error or f"HAProxy has not loaded it: {reason}")
            elif row.error or path not in self._changes:
                yield row
            elif old is not None:
                yield CertificateFile(row.file, old.names, old.expires_at)

    # --- from the copies to HAProxy --------------------------------------------------------------------------------

    async def _follow_haproxy(self) -> None:
        """Apply the copies to HAProxy. One that is down, or has no HTTPS yet, reads them when it starts."""
        worker = self._worker
        refusals = dict[str, CertificateRefused]()
        try:
            loaded = await loaded_certificates(self._socket, self._directory)
            if DEFAULT_CERTIFICATE not in loaded:
                self._accepted = self._copies
                self.thumbprint = ""
                self._publish()
                return
            for path, change in changes_of_haproxy(self._copies, loaded, self._hidden).items():
                try:
                    require_small(loaded.get(path), self._copies.get(path))
                    await change_certificate(self._socket, self._directory, path, change, self._copies.get(path))
                except CertificateRefused as error:
                    refusals[path] = error
            if self._tls.acme:
                await self._update_map(absent=refusals.keys() - loaded.keys())
        except ProxyError:  # it is asked again, and may refuse a certificate then
            self.thumbprint = ""
            return
        self._stuck = {
            path: (loaded[path].expires_at if path in loaded else None, str(error)) for path, error in refusals.items()
        }
        self._note_taken()
        if self._note_invalid(refusals):
            self._stuck = {}
            await self._follow_files()
            self._noted.set()
        elif worker != self._worker:  # another one has started, and is asked at once
            return
        elif refusals:
            self._request_reload(refusals)
        else:
            self._ask_at = self._clock() + ASK_EVERY_S
            self._reloaded_for = frozenset()

    async def _update_map(self, absent: Container[str]) -> None:
        """Follows the certificates, so that no client is redirected to HTTPS before its name has one."""
        served = {path: each for path, each in self._copies.items() if path not in absent}
        entries = map_entries(served, self._written_thumbprint, self.not_redirected)
        has_map = await update_map(self._socket, self._directory / ACME_MAP, entries)
        self.thumbprint = self._written_thumbprint if has_map else ""

    def _note_taken(self) -> None:
        """Note and log that HAProxy has all copies but those that it has refused."""
        stuck = self._stuck.keys()
        taken = {path: each for path, each in self._copies.items() if path not in stuck}
        self._accepted = taken | {path: self._accepted[path] for path in stuck & self._accepted.keys()}
        self._hidden = self._hidden.intersection(stuck)
        done = self._changes.keys() - stuck - {DEFAULT_CERTIFICATE}
        files = {file_of(path): self._changes[path] for path in sorted(done)}
        self._changes = {path: change for path, change in self._changes.items() if path in stuck}
        self._publish()
        if files:
            log.info(
                "site_certificates.changed",
                added=_names(files, CopyChange.ADD),
                renewed=_names(files, CopyChange.REPLACE),
                removed=_names(files, CopyChange.REMOVE),
                files_total=len(files),
            )

    def _note_invalid(self, refusals: Mapping[str, CertificateRefused]) -> bool:
        """Remember the new certificates that HAProxy cannot use at all, and return whether there are any."""
        before = len(self._refused)
        for path, error in refusals.items():
            certificate = self._copies.get(path)
            if error.is_invalid and certificate is not None and certificate != self._accepted.get(path):
                self._refused.setdefault(_digest(certificate), f"HAProxy refuses it: {error}")
        return len(self._refused) > before

    def _request_reload(self, refusals: Mapping[str, CertificateRefused]) -> None:
        for path, error in refusals.items():
            if not self._reload_reason and self._copies.get(path) not in self._reloaded_for:
                file = file_of(path)
                log.warning("site_certificate.needs_reload", file=file, error=str(error))
                self._reload_reason = f"certificate {file}: HAProxy does not change it while it runs: {error}"
                self._reloaded_for = frozenset(map(self._copies.get, refusals))


def _digest(certificate: Certificate) -> bytes:
    return sha256(certificate.pem).digest()


def _names(files: Mapping[str, CopyChange], change: CopyChange) -> list[str]:
    return [file for file, found in files.items() if found is change][:MAX_NAMES_LOGGED]
