"""HAProxy's configuration file on disk: candidate, install, last known good.

Rules:

- HAProxy may start from the file at any moment, so the file is one complete version at any moment: a new text is
  written beside it, flushed to the disk, and renamed over it. Mode and owner stay.
- A file that is a mount of its own cannot be replaced by a rename (EBUSY). The candidate is copied over it in place,
  and stays beside it until the copy is on the disk: `recover` completes a copy that a crash interrupted.
- The file is not written if the text is unchanged.
- The map of host names, a file beside it, is always that of the text (`host_map`).
- The last known good copy is the last text that HAProxy has loaded, or was seen to run. An edit that is rejected after
  its reload stays there until the reload back. The copy is in the state directory, so it survives damage to the file.
- A text that HAProxy rejected is kept beside the file, so that the line numbers in HAProxy's messages can be looked up.
- The file says that it is generated (`notice`). Callers pass and get texts without that comment, and no copy has it.
- Before someone else's edit of the file is overwritten, the edited file is copied beside it. Only the last one is kept.
  The copy's mtime says when the edit was made, and its ctime when it was overwritten.
- Every `OSError` becomes a `ConfigFileError` that names the path and what to do about it.
"""

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from rosterd.errors import ConfigFileError
from rosterd.paths import COUNTERS_SUFFIX, HOST_MAP_SUFFIX, SERVER_STATE_SUFFIX
from rosterd.proxy.config_text.host_map import map_of
from rosterd.proxy.config_text.notice import is_intact, with_notice, without_notice
from rosterd.proxy.config_text.state_file import NO_HEALTH
from rosterd.proxy.inherited_file import is_own_work
from rosterd.system.files import (
    MIB,
    Rights,
    Stamp,
    flush,
    place_beside,
    put_in_place,
    read_regular,
    rights_of,
    stamp_of,
    write_beside,
)

_OF_NEW_FILE = Rights(0o640)

_REMEDIES = {
    errno.ENOSPC: "the disk is full: free some space",
    errno.EDQUOT: "the quota is used up: free some space",
    errno.EROFS: "the file system is read-only: mount it writable",
    errno.EACCES: "permission denied: let rosterd's user write there",
    errno.EPERM: "permission denied: let rosterd's user write there",
    errno.ENOENT: "no such file or directory: create the directory",
    errno.ENOTDIR: "a part of the path is not a directory",
    errno.EISDIR: "it is a directory, not a file",
}


class OverwrittenEdit(NamedTuple):
    """Someone else's edit of the file: where its copy is, or why there is none."""

    copy: Path | None
    error: str | None = None


class KeptEdit(NamedTuple):
    """The copy of the last edit, and the Unix times between which the file had that content."""

    copy: Path
    since: float
    until: float


class ConfigFile:
    """The file at `path` that HAProxy starts from, with a last known good copy in `state_dir`.

    The daemon, which generates the file, names its `template`. Without one, no notice is written and no edit is kept.
    """

    def __init__(self, path: Path, state_dir: Path, template: Path | None = None) -> None:
        # A link stays: the file that it points to is replaced.
        self._target = Path(os.path.realpath(path))
        self.good = state_dir / f"{path.name}.good"
        self._pending = self._target.with_name(f".{self._target.name}.pending")
        self._rejected = self._target.with_name(f"{self._target.name}.rejected")
        self._edited = self._target.with_name(f"{self._target.name}.edited")
        self._aside = self._target.with_name(f"{self._target.name}.aside")
        self._inherited: str | None = None
        """rosterd's own content from before this process, while the file could not be given a notice."""
        self._marked: str | None = None
        self._text: str | None = None
        self._seen: Stamp = ()
        self._is_being_replaced = False
        self.kept_edit: KeptEdit | None = None
        self.path = path
        self.state_dir = state_dir
        self.template = template
        self.server_state = self._target.with_name(f"{self._target.name}{SERVER_STATE_SUFFIX}")
        """The server state file beside the configuration file; a reload keeps the servers' health by it."""
        self._counters = self._target.with_name(f"{self._target.name}{COUNTERS_SUFFIX}")
        self._hosts = self._target.with_name(f"{self._target.name}{HOST_MAP_SUFFIX}")

    def read(self) -> str | None:
        """Return the text that HAProxy would start from; None if there is no file.

        The file is read again only if its size, times or inode have changed. While a thread replaces it, this is the
        text before that.
        """
        if self._is_being_replaced:
            return self._text
        stamp = stamp_of(self._target)
        if not stamp or self._seen != stamp:
            content = _read(self._target)
            self._text = content and without_notice(content)
            self._seen = stamp
        return self._text

    def read_good(self) -> str | None:
        """Return the last text that HAProxy has loaded; None if there never was one."""
        return _read(self.good)

    def known_good(self) -> str | None:
        """Return the last text that HAProxy has loaded; None if there never was one, or it cannot be read."""
        try:
            return self.read_good()
        except ConfigFileError:
            return None

    def recover(self) -> None:
        """Complete or remove the files that a killed daemon left behind. The daemon calls this at its start."""
        with _file_errors(self._target.parent):
            is_cut_short = self._pending.exists()
        if is_cut_short:
            self.install(self._pending)
        # A daemon that was killed during a reload leaves health that HAProxy's next start must not read. A disk that
        # cannot be written does not keep the daemon from starting: HAProxy checks the servers in any case.
        with contextlib.suppress(ConfigFileError):
            self.write_server_state(NO_HEALTH)
            self._write_hosts(self.read() or "")
            if stamp_of(self._counters):
                self.write_counters("")
        with contextlib.suppress(ConfigFileError):  # the next write adds the notice
            self._renew_notice()
        self._read_kept_edit()
        copies = (self.good, self._rejected, self._edited, self._aside)
        for path in (self._target, *copies, self._hosts, self.server_state, self._counters):
            with contextlib.suppress(ConfigFileError):  # such as on a read-only disk; the next write replaces it
                self.discard(place_beside(path))

    def _renew_notice(self) -> None:
        """Give a valid notice to a file of rosterd's that lacks one, so that each later edit is noticed."""
        content = _read(self._target)
        if content is None or not is_own_work(content, self._target.parent):
            return
        text = without_notice(content)
        if self._content_for(text) != content:
            self._inherited = content
            self._write_anew(text)

    def write_candidate(self, text: str) -> Path:
        """Write `text` to a new file beside the file, with the file's mode and owner, and return where."""
        if not stamp_of(self._hosts):  # HAProxy refuses a text whose map is not there
            self._write_hosts(text)
        if self.reads_counters(text) and not stamp_of(self._counters):  # HAProxy warns of a missing file
            self.write_counters("")
        return self._write_beside(self._target, self._content_for(text))

    def write_aside(self, text: str) -> Path:
        """Write `text` only for a check, to another place than a candidate's, and return where."""
        return self._write_beside(self._aside, self._content_for(text))

    def discard_aside(self) -> None:
        self.discard(place_beside(self._aside))

    def _content_for(self, text: str) -> str:
        return text if self.template is None else with_notice(text, str(self.template))

    def discard(self, candidate: Path) -> None:
        """Remove a candidate that is not needed; an absent one is no error."""
        with _file_errors(candidate):
            candidate.unlink(missing_ok=True)

    def install(self, candidate: Path) -> OverwrittenEdit | None:
        """Replace the file by a candidate, and the map of host names by the candidate's.

        The candidate no longer exists afterwards. Returns the edit that it has overwritten, if there was one.
        """
        self._is_being_replaced = bool(self._seen)
        try:
            return self._install(candidate)
        finally:
            self._seen = ()
            self._is_being_replaced = False

    def _install(self, candidate: Path) -> OverwrittenEdit | None:
        with _file_errors(candidate):
            flush(candidate)  # some disks report only now that they are full: nothing has changed yet
        self._write_hosts(_read(candidate) or "")
        edited_at_ns = _changed_at_ns(self._target)
        edit = self._keep_edit()
        with _file_errors(self._target):
            try:
                put_in_place(candidate, self._target)
            except OSError as error:
                if error.errno != errno.EBUSY:
                    raise
                put_in_place(candidate, self._pending)
                self._copy_over(self._pending)
        self._inherited = None
        if edit and edit.copy:
            with contextlib.suppress(OSError):
                os.utime(edit.copy, ns=(edited_at_ns, edited_at_ns))
            self._read_kept_edit()
        return edit

    def _read_kept_edit(self) -> None:
        with contextlib.suppress(OSError):
            found = self._edited.stat()
            self.kept_edit = KeptEdit(self._edited, found.st_mtime, found.st_ctime)

    def _keep_edit(self) -> OverwrittenEdit | None:
        """Copy the file if someone else has changed it. A failure does not hold up the new configuration."""
        if self.template is None or stamp_of(self._pending):  # an interrupted copy has left a mix of two texts
            return None
        try:
            content = _read(self._target)
            if not content or content == self._inherited or is_intact(content):
                return None
            self._replace(self._edited, content)
        except ConfigFileError as error:
            return OverwrittenEdit(None, str(error))
        return OverwrittenEdit(self._edited)

    def write(self, text: str) -> OverwrittenEdit | None:
        """Replace the file's content by `text` in one step, unless it is the same. Returns as `install` does."""
        return None if self.read() == text else self._write_anew(text)

    def _write_anew(self, text: str) -> OverwrittenEdit | None:
        candidate = self.write_candidate(text)
        try:
            return self.install(candidate)
        finally:
            self.discard(candidate)

    def _write_hosts(self, text: str) -> None:
        """Replace the map of host names by that of a text, if the text needs one."""
        hosts = map_of(text)
        if hosts is not None and _read(self._hosts) != hosts:
            self._replace(self._hosts, hosts)

    def read_server_state(self) -> str:
        """Return the content of the server state file; nothing if it cannot be read."""
        try:
            return _read(self.server_state) or ""
        except ConfigFileError:
            return ""

    def write_server_state(self, content: str) -> None:
        self._write_for_reload(self.server_state, content)

    def reads_counters(self, text: str) -> bool:
        """True if HAProxy takes its counters from the file beside this one when it starts from this text."""
        return str(self._counters) in text

    def write_counters(self, content: str) -> None:
        self._write_for_reload(self._counters, content)

    def _write_for_reload(self, path: Path, content: str) -> None:
        """Write a file that only the next reload needs, with the mode and owner of the configuration file.

        It is not flushed to the disk.
        """
        if _read(path) != content:
            candidate = self._write_beside(path, content)
            with _file_errors(path):
                candidate.replace(path)

    def is_marked(self, text: str) -> bool:
        """Return whether this process has seen that `text` is the last known good text."""
        return text == self._marked

    def mark_good(self, text: str) -> None:
        """Keep `text` as the last known good text. The copy has the mode and owner of the file."""
        if self._marked is None and not _is_wider(self.good, self._target):
            self._marked = self.read_good()
        if text == self._marked:
            return
        self._replace(self.good, text)
        self._marked = text

    def keep_rejected(self, text: str) -> Path:
        """Keep a rejected text for the operator, with the mode and owner of the file, and return its path."""
        if _read(self._rejected) != text or _is_wider(self._rejected, self._target):
            self._replace(self._rejected, text)
        return self._rejected

    def _replace(self, path: Path, text: str) -> None:
        """Replace a file that belongs to the configuration file, and give it the same mode and owner."""
        candidate = self._write_beside(path, text)
        try:
            with _file_errors(path):
                put_in_place(candidate, path)
        finally:
            self.discard(candidate)

    def _write_beside(self, path: Path, text: str) -> Path:
        with _file_errors(path.parent):
            rights = rights_of(self._target, _OF_NEW_FILE)
            return write_beside(path, text.encode("utf-8", "surrogateescape"), rights)

    def _copy_over(self, source: Path) -> None:
        with source.open("rb") as reader, self._target.open("r+b") as writer:
            text = reader.read()
            writer.write(text)
            writer.truncate()
            writer.flush()
            os.fsync(writer.fileno())
        source.unlink()


_MAX_BYTES = 256 * MIB
"""Above any text that rendering allows."""


def _read(path: Path) -> str | None:
    with _file_errors(path):
        try:
            # Bytes that are not UTF-8 come from another program, and are written back unchanged.
            return read_regular(path, _MAX_BYTES).decode("utf-8", "surrogateescape")
        except FileNotFoundError:
            return None


def _changed_at_ns(path: Path) -> int:
    """Return the ctime, which a copy or a rename cannot carry over from an older file."""
    try:
        return path.stat().st_ctime_ns
    except OSError:
        return 0


def _is_wider(path: Path, than: Path) -> bool:
    """True if the mode of `path` gives a right that the mode of `than` does not give."""
    try:
        return bool(path.stat().st_mode & ~than.stat().st_mode & 0o777)
    except OSError:
        return False


@contextlib.contextmanager
def _file_errors(path: Path) -> Iterator[None]:
    """Raise `ConfigFileError` with the path and a remedy in place of an `OSError`."""
    try:
        yield
    except OSError as error:
        remedy = _REMEDIES.get(error.errno or 0, error.strerror or str(error))
        raise ConfigFileError(f"{path}: {remedy}") from error
