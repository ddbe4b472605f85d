"""The files that an operator edits: settings, template, and what the template includes.

An adapter: it reads files when its callers ask for it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from hashlib import blake2b
from pathlib import Path

from rosterd import compat
from rosterd.config.settling import Look, Looks
from rosterd.config.template import MAX_SOURCE, Part, Template, may_include
from rosterd.errors import SettingsError, TemplateError
from rosterd.paths import SETTINGS_FILE
from rosterd.settings import Settings, load, old_names
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.file_stamp import stamp_of
from rosterd.system.regular_file import read_regular, read_text


@dataclass(frozen=True, slots=True)
class TemplateText:
    """The contents of a template that were read, and all files that it needs, whether or not they exist."""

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

    def old_names(self, text: TemplateText) -> list[compat.OldName]:
        """Return the deprecated names in the settings and in a template."""
        files = {str(text.path): text.source} | {part.label: part.source for part in text.parts}
        in_template = (name for label, source in files.items() for name in compat.old_names_in_template(source, label))
        return [*old_names(self.settings_file), *in_template]

    def template(self) -> Template:
        """Read the template. Raises `TemplateError` with the name of a file that cannot be read."""
        return self.template_text().template()

    def template_text(self) -> TemplateText:
        """Read the template and the files that it includes."""
        path = self.template_file
        try:
            source = read_or_reason(path)
        except Unreadable as error:
            return TemplateText(path, "", f"{path}: {error}; {self._remedy()}", files=(path,))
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
                parts[name] = Part(name, read_or_reason(file), str(file))
            except Unreadable as error:
                absent[name] = str(error)
                continue
            room -= len(parts[name].source)
            names += _included_names(parts[name].source, str(file)) if room >= 0 else ()
        files = (path, *(path.parent / name for name in sorted({*parts, *absent})))
        why = "" if room >= 0 else f"{path}: is larger than {MAX_SOURCE} characters with the files that it includes"
        return TemplateText(path, source, why, tuple(parts.values()), absent, files)

    def _remedy(self) -> str:
        """Return what helps if the template cannot be read: without a settings file, that is what is missing."""
        named = "it is named by proxy.template_file"
        if self.settings_file is not None:
            return named
        return f"{named}, and there is no settings file {SETTINGS_FILE}: name one with --settings FILE"


def _included_names(source: str, label: str) -> tuple[str, ...]:
    """Return the names of the files that a text includes; most templates include none, and need no parser for that."""
    if not may_include(source):
        return ()
    from rosterd.config.template_engine import included_names  # noqa: PLC0415  see above

    return included_names(source, label)


def load_within(settings_file: Path | None) -> Settings:
    """Read the settings. Raises `SettingsError` with all mistakes in them, or if the file does not answer."""
    try:
        return read_within(partial(load, settings_file))
    except FilesHang as error:
        raise SettingsError((f"{settings_file}: {error}",)) from error


def template_within(sources: Sources) -> TemplateText:
    """Read the template and the files that it includes. Raises `TemplateError` if they do not answer."""
    try:
        return read_within(sources.template_text)
    except FilesHang as error:
        raise TemplateError(f"{sources.template_file}: {error}") from error


def looks_of(files: Iterable[Path]) -> Looks:
    """Return the current state of these files, with digests of their contents."""
    return {path: look_of(path) for path in files}


def look_of(path: Path) -> Look:
    """Return the current state of a file, with a digest of its content if it can be read."""
    stamp = stamp_of(path)
    try:
        content = read_regular(path)
    except OSError:
        return Look(stamp)
    return Look(stamp, blake2b(content, digest_size=16).digest(), len(content))


class Unreadable(Exception):
    """The reason why a file cannot be read, without its name."""


def read_or_reason(path: Path) -> str:
    """Return the text of a file. Raises `Unreadable` with the reason."""
    try:
        return read_text(path)
    except OSError as error:
        raise Unreadable(f"cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise Unreadable(f"is not UTF-8 (byte {error.start})") from error
