"""Reads the files that an operator edits, and decides when an edit of them is complete.

The debounce (`Settling`) is pure:

- A file that was renamed into place is complete at once.
- A file that was written in place is complete when its writer has closed it and it is unchanged for `QUIET_S`. A writer
  that keeps it open gets `OPEN_QUIET_S` after its last write.
- A change without an event (behind a link, on a network mount) has no close, and waits `UNSEEN_QUIET_S`.
- An absent, empty or unreadable file waits `ABSENT_QUIET_S`: tools that remove and create a file need a moment.
- All changed files must be complete, so that settings and template that are edited together are read together.
- An edit is read at the latest `MAX_WAIT_S` after its first change, complete or not.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from functools import cache, partial
from hashlib import blake2b
from pathlib import Path

from rosterd import compat
from rosterd.config.template import MAX_SOURCE, SHIPPED, Part, Template, may_include
from rosterd.errors import SettingsError, TemplateError
from rosterd.paths import SETTINGS_FILE
from rosterd.settings import Settings, load, old_names
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.files import decoded, read_regular, stamp_of

QUIET_S = 0.1
UNSEEN_QUIET_S = 1.0
ABSENT_QUIET_S = 1.0
OPEN_QUIET_S = 10.0
MAX_WAIT_S = 30.0


class FileChange(Enum):
    CREATED = "created"
    """The file was created by a writer, or moved here from another directory."""
    WRITTEN = "written"
    """A writer that still has the file open has written or truncated it."""
    CLOSED = "closed"
    """The writer has closed the file."""
    REPLACED = "replaced"
    """Another file was moved to the file's path."""
    TOUCHED = "touched"
    """The file's mode, owner or times have changed."""
    GONE = "gone"
    """The file was removed, or moved away."""
    UNSEEN = "unseen"
    """The file's state has changed without an event of the watcher."""
    ASKED = "asked"
    """The operator asks for a read; the file has not changed."""


@dataclass(frozen=True, slots=True)
class FileState:
    """The state of a file: `stamp` changes with it, and `content` is a digest of its content.

    Both are empty for an absent file. `content` is empty for an unreadable file too; an empty file has a digest.
    """

    stamp: tuple[int, ...] = ()
    content: bytes = b""
    size: int = 0


FileStates = Mapping[Path, FileState]

_QUIET_S = {FileChange.REPLACED: 0.0, FileChange.UNSEEN: UNSEEN_QUIET_S}
_WEAK = frozenset({FileChange.TOUCHED, FileChange.UNSEEN, FileChange.ASKED})
"""Changes that say nothing of a writer, and so do not replace an earlier change that does."""


@dataclass(slots=True)
class _PendingFile:
    """A changed file that is not complete yet."""

    since: float
    changed_at: float
    change: FileChange
    look: FileState | None = None

    @property
    def quiet_s(self) -> float:
        if self.change is FileChange.ASKED:
            return 0.0
        has_nothing = self.look is not None and self.look.size == 0
        is_readable = self.look is not None and self.look.content != b""
        if self.change is FileChange.WRITTEN or (self.change is FileChange.CREATED and has_nothing and is_readable):
            return OPEN_QUIET_S
        if has_nothing:
            return ABSENT_QUIET_S
        return _QUIET_S.get(self.change, QUIET_S)

    @property
    def due_at(self) -> float:
        return min(self.changed_at + self.quiet_s, self.since + MAX_WAIT_S)


@dataclass(slots=True)
class Settling:
    """The changed files of one edit, until all of them are complete."""

    known: FileStates
    """The state of the files when they were last read."""
    _files: dict[Path, _PendingFile] = field(default_factory=dict)

    @property
    def is_under_way(self) -> bool:
        """True while at least one changed file is not complete, or was not read after it became complete."""
        return bool(self._files)

    @property
    def due_at(self) -> float | None:
        """The time at which all files are complete unless one changes again; None if no file has changed."""
        return max((file.due_at for file in self._files.values()), default=None)

    def note(self, path: Path, change: FileChange, now: float) -> None:
        file = self._files.get(path)
        if file is None:
            self._files[path] = _PendingFile(now, now, change)
            return
        file.changed_at = now
        file.look = None
        if change not in _WEAK:
            file.change = change

    def look(self, looks: FileStates, now: float) -> bool:
        """Note the state of the files. True if all changed ones are complete: the edit ends and must be read now."""
        for path, look in looks.items():
            if path not in self._files and look != self.known.get(path, look):
                self.note(path, FileChange.UNSEEN, now)
        for path, file in self._files.items():
            look = looks.get(path, FileState())
            if file.look is not None and file.look != look:
                file.changed_at = now
            file.look = look
        due_at = self.due_at
        if due_at is None or now < due_at:
            return False
        self._files.clear()
        self.known = looks
        return True


@dataclass(frozen=True, slots=True)
class TemplateFiles:
    """A template as it was read. `files` are those to watch, whether or not they exist."""

    path: Path
    source: str
    error: str
    parts: tuple[Part, ...] = ()
    absent: Mapping[str, str] = field(default_factory=dict)
    files: tuple[Path, ...] = ()

    def template(self) -> Template:
        """Return the template. Raises `TemplateError` with the name of a file that cannot be read."""
        if self.error:
            raise TemplateError(self.error)
        parts = tuple(sorted(self.parts, key=lambda part: part.name))
        return Template(str(self.path), self.source, parts, tuple(sorted(self.absent.items())))


@dataclass(frozen=True, slots=True)
class Sources:
    """The paths of the files. `settings_file` is None if all settings come from defaults and environment."""

    settings_file: Path | None
    template_file: Path

    @property
    def edited(self) -> tuple[Path, ...]:
        """The settings file and the template file, without the files that the template includes."""
        return tuple(path for path in (self.settings_file, self.template_file) if path is not None)

    def settings(self) -> Settings:
        """Read the settings. Raises `SettingsError` with all mistakes in them."""
        return load(self.settings_file)

    def old_names(self, text: TemplateFiles) -> list[compat.OldName]:
        files = {str(text.path): text.source} | {part.label: part.source for part in text.parts}
        in_template = (name for label, source in files.items() for name in compat.old_names_in_template(source, label))
        return [*old_names(self.settings_file), *in_template]

    def template(self) -> Template:
        """Read the template. Raises `TemplateError` with the name of a file that cannot be read."""
        return self.template_files().template()

    def template_files(self) -> TemplateFiles:
        """Read the template and the files that it includes."""
        path = self.template_file
        try:
            source = read_or_reason(path)
        except Unreadable as error:
            return TemplateFiles(path, "", f"{path}: {error}; {self._remedy()}", files=(path,))
        parts: dict[str, Part] = {}
        absent: dict[str, str] = {}
        room = MAX_SOURCE - len(source)
        names = list(_included_names(source, str(path))) if room >= 0 else []
        while names and room >= 0:
            name = names.pop()
            if name in parts or name in absent:
                continue
            file = path.parent / name
            try:
                if name == SHIPPED:
                    parts[name] = shipped_template()
                    continue
                parts[name] = Part(name, read_or_reason(file), str(file))
            except Unreadable as error:
                absent[name] = str(error)
                continue
            room -= len(parts[name].source)
            names += _included_names(parts[name].source, str(file)) if room >= 0 else ()
        files = (path, *(path.parent / name for name in sorted({*parts, *absent} - {SHIPPED})))
        why = "" if room >= 0 else f"{path}: is larger than {MAX_SOURCE} characters with the files that it includes"
        return TemplateFiles(path, source, why, tuple(parts.values()), absent, files)

    def _remedy(self) -> str:
        """Say where the path comes from; the real mistake may be a missing settings file."""
        named = "it is named by proxy.template_file"
        if self.settings_file is not None:
            return named
        return f"{named}, and there is no settings file {SETTINGS_FILE}: name one with --settings FILE"


@cache
def shipped_template() -> Part:
    """Return the template that came with this version. Raises `Unreadable`.

    It is read once and not watched: an upgrade replaces it while the old daemon, which lacks its variables, still runs.
    """
    path = Path(__file__).with_name("shipped.cfg.j2").resolve()
    return Part(SHIPPED, read_or_reason(path), str(path))


def _included_names(source: str, label: str) -> tuple[str, ...]:
    """Return the names of the files that a text includes; most templates include none, and need no parser for that."""
    if not may_include(source):
        return ()
    from rosterd.config.template_engine import included_names  # noqa: PLC0415  see above

    return included_names(source, label)


def load_within(settings_file: Path | None) -> Settings:
    """Read the settings with a deadline. Raises `SettingsError`."""
    try:
        return read_within(partial(load, settings_file))
    except FilesHang as error:
        raise SettingsError((f"{settings_file}: {error}",)) from error


def template_within(sources: Sources) -> TemplateFiles:
    """Read the template and its included files with a deadline. Raises `TemplateError`."""
    try:
        return read_within(sources.template_files)
    except FilesHang as error:
        raise TemplateError(f"{sources.template_file}: {error}") from error


def states_of_files(files: Iterable[Path]) -> FileStates:
    """Return the current state of these files, with digests of their contents."""
    return {path: state_of_file(path) for path in files}


def state_of_file(path: Path) -> FileState:
    """Return the current state of a file, with a digest of its content if it can be read."""
    stamp = stamp_of(path)
    try:
        content = read_regular(path)
    except OSError:
        return FileState(stamp)
    return FileState(stamp, blake2b(content, digest_size=16).digest(), len(content))


class Unreadable(Exception):
    """The reason why a file cannot be read, without its name."""


def read_or_reason(path: Path) -> str:
    """Return the text of a template's file. Raises `Unreadable` with the reason.

    HAProxy reads bytes, so those that are not UTF-8 reach it unchanged, as lone surrogates in between.
    """
    try:
        return decoded(read_regular(path), "surrogateescape")
    except OSError as error:
        raise Unreadable(f"cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise Unreadable("begins as UTF-16, but is damaged: save it as UTF-8") from error
