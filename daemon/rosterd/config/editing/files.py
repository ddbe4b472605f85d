"""Reads the files that an operator edits: the settings, the template, and the files that it includes."""

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, partial
from pathlib import Path

from rosterd import compat
from rosterd.config.templates.template import MAX_SOURCE, SHIPPED_PREFIX, Part, Template, plain_includes
from rosterd.errors import SettingsError, TemplateError
from rosterd.paths import SETTINGS_FILE, override_files
from rosterd.settings import Settings, load, old_names
from rosterd.settings.load import Amendment
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.files import decoded, not_utf8, read_regular

_MAX_BYTES = 4 * MAX_SOURCE
"""UTF-8 takes up to four bytes for a character."""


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
        """The files of the settings and the template file, without the files that the template includes."""
        return tuple(filter(None, (self.settings_file, *override_files(os.environ), self.template_file)))

    def settings(self) -> Settings:
        """Read the settings. Raises `SettingsError` with all mistakes in them."""
        return load(self.settings_file)

    def old_names(self, text: TemplateFiles) -> list[compat.OldName]:
        files = {str(text.path): text.source} | {part.label: part.source for part in text.parts if not part.is_shipped}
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
                if name.startswith(SHIPPED_PREFIX):
                    parts.update((part.name, part) for part in shipped_parts([name]))
                    continue
                parts[name] = Part(name, read_or_reason(file), str(file))
            except Unreadable as error:
                absent[name] = str(error)
                continue
            room -= len(parts[name].source)
            names += _included_names(parts[name].source, str(file)) if room >= 0 else ()
        own = sorted(name for name in (*parts, *absent) if not name.startswith(SHIPPED_PREFIX))
        files = (path, *(path.parent / name for name in own))
        why = "" if room >= 0 else f"{path}: {_too_large(has_parts=len(source) <= MAX_SOURCE)}"
        return TemplateFiles(path, source, why, tuple(parts.values()), absent, files)

    def _remedy(self) -> str:
        """Say where the path comes from; the real mistake may be a missing settings file."""
        named = "it is named by proxy.template_file"
        if self.settings_file is not None:
            return named
        return f"{named}, and there is no settings file {SETTINGS_FILE}: name one with --settings FILE"


def _too_large(*, has_parts: bool) -> str:
    size = f"has more than {MAX_SOURCE:,} characters{' with the files that it includes' if has_parts else ''}"
    return f"{size}: move long lists of addresses or names into files that HAProxy reads, such as with `acl ... -f`"


def shipped_parts(names: Iterable[str]) -> tuple[Part, ...]:
    """Return the shipped files of these names, and all that they include. Raises `Unreadable`."""
    shipped = _shipped()
    found = dict[str, Part]()
    pending = list(names)
    while pending:
        if (name := pending.pop()) not in shipped:
            raise Unreadable(f"is none of the shipped files, which are {', '.join(shipped)}")
        if name not in found:
            found[name] = part = shipped[name]
            pending += _names_in_shipped(part)
    return tuple(found.values())


@cache
def _names_in_shipped(part: Part) -> tuple[str, ...]:
    return _included_names(part.source, part.label)


def with_current_shipped(template: Template) -> Template:
    """Return a template with this version's shipped files in place of its own copies. Raises `Unreadable`."""
    own = [part for part in template.parts if not part.is_shipped]
    sources = (template.source, *(part.source for part in own))
    names = [name for source in sources for name in _included_names(source, template.label)]
    shipped = shipped_parts(name for name in names if name.startswith(SHIPPED_PREFIX))
    return replace(template, parts=tuple(sorted((*own, *shipped), key=lambda part: part.name)))


@cache
def _shipped() -> Mapping[str, Part]:
    """Read all files at once, and only once: an upgrade replaces them while the old daemon still runs."""
    paths = sorted(Path(__file__).parent.with_name("shipped").resolve().glob("*.cfg.j2"))
    named = {SHIPPED_PREFIX + path.name.removesuffix(".cfg.j2"): path for path in paths}
    return {name: Part(name, read_or_reason(path), str(path)) for name, path in named.items()}


def _included_names(source: str, label: str) -> tuple[str, ...]:
    """Return the names of the files that a text includes; most templates need no parser for that."""
    if (names := plain_includes(source)) is not None:
        return names
    from rosterd.config.templates.template_engine import included_names  # noqa: PLC0415  see above

    return included_names(source, label)


def load_within(settings_file: Path | None, amend: Amendment = dict) -> Settings:
    """Read the settings with a deadline. Raises `SettingsError`."""
    try:
        return read_within(partial(load, settings_file, amend=amend))
    except FilesHang as error:
        raise SettingsError((f"{settings_file}: {error}",)) from error


def template_within(sources: Sources) -> TemplateFiles:
    """Read the template and its included files with a deadline. Raises `TemplateError`."""
    try:
        return read_within(sources.template_files)
    except FilesHang as error:
        raise TemplateError(f"{sources.template_file}: {error}") from error


class Unreadable(Exception):
    """The reason why a file cannot be read, without its name."""


def read_or_reason(path: Path) -> str:
    """Return the text of a template's file. Raises `Unreadable` with the reason.

    HAProxy reads bytes, so those that are not UTF-8 reach it unchanged, as lone surrogates in between.
    """
    try:
        return decoded(read_regular(path, _MAX_BYTES), "surrogateescape")
    except OSError as error:
        raise Unreadable(f"cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise Unreadable(not_utf8(error)) from error
