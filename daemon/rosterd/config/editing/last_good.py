"""The last good template in the state directory, and the template that the daemon starts with.

Earlier releases read the directory after a rollback. A file that is newer or damaged is reported and never replaced.
"""

import contextlib
import json
import re
from pathlib import Path

import structlog

from rosterd import compat
from rosterd.config.editing.files import TemplateFiles, Unreadable, with_current_shipped
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.config.templates.template import MAX_SOURCE, Part, Template
from rosterd.errors import SettingsError, StateDirUnreadable, TemplateError
from rosterd.settings import Settings
from rosterd.system.files import PRIVATE, read_regular, replace_file
from rosterd.system.state_writer import StateWriters

log = structlog.get_logger(__name__)

GOOD_TEMPLATE = "last-good.cfg.j2"

_MAX_BYTES = 16 * MAX_SOURCE
"""JSON takes up to twelve bytes for a character."""

_BUNDLE = "rosterd template with its included files"
"""The mark of a kept template with included files, which is JSON instead of the template's text."""

_BUNDLE_START = re.compile(rf'\{{\s*"content": "{_BUNDLE}"')

_NOT_UTF8 = re.compile("[\udc80-\udcff]")
"""Stands for a byte of another encoding. JSON escapes it; in a plain copy it would look like damage."""

FORMAT_FILE = "format-version"
"""Has the version of the state directory's layout. Version 1 is that of all releases so far, and needs no file."""


def check_state_dir(state_dir: Path) -> None:
    """Raise StateDirUnreadable if a later release has converted the directory."""
    path = state_dir / FORMAT_FILE
    try:
        text = read_regular(path).decode(errors="replace").strip()
    except OSError:  # whoever uses the directory reports why it cannot
        return
    if problem := compat.version_error(int(text) if re.fullmatch("[0-9]{1,9}", text) else text):
        raise StateDirUnreadable(f"{path}: {problem}; or set proxy.state_dir to an empty directory")


class GoodTemplate:
    """The last template that HAProxy was proven to run, for a start while the template file is broken.

    The copy has the included files and the shipped template as well: a later mistake, or an upgrade that conflicts
    with the user's lines, may be in one of them.
    """

    def __init__(self, state_dir: Path, writers: StateWriters) -> None:
        self._path = state_dir / GOOD_TEMPLATE
        self._writer = writers.add(self._path, self._write, self._log_failure)

    async def keep(self, template: Template) -> None:
        """Replace the kept template by a proven one. A failure is logged: HAProxy runs the template all the same."""
        await self._writer.save(template)

    def _write(self, template: Template) -> None:
        """Replace the file in one step, unless it has this content. Raises ValueError if it is newer or damaged."""
        content = _bundled(template).encode()
        try:
            present = read_regular(self._path, _MAX_BYTES)
        except OSError:
            present = None
        if present == content:
            self._path.chmod(PRIVATE.mode)
            return
        _unbundled(present or b"", "")
        replace_file(self._path, content)  # the template may have secrets and few readers, so the copy is private

    def _log_failure(self, error: Exception) -> None:
        log.warning("template.backup_failed", error=f"{self._path}: the last good template cannot be kept: {error}")


def read_good_template(state_dir: Path) -> Template | None:
    """Return the kept template; None if there is none, or it cannot be read."""
    path = state_dir / GOOD_TEMPLATE
    try:
        source, parts = _unbundled(read_regular(path, _MAX_BYTES), str(path))
    except OSError, ValueError:  # `keep` reports it
        return None
    return Template(str(path), source, parts)


def _bundled(template: Template) -> str:
    if not template.parts and not _NOT_UTF8.search(template.source):
        return template.source
    parts = {part.name: part.source for part in template.parts}
    return json.dumps({"content": _BUNDLE, "version": 1, "template": template.source, "parts": parts}, indent=1) + "\n"


def _unbundled(content: bytes, label: str) -> tuple[str, tuple[Part, ...]]:
    """Return the template and its parts from a kept copy. Raises ValueError if it is newer or damaged."""
    remedy = "remove the file, and rosterd writes a new one"
    try:
        text = content.decode()
        if not _BUNDLE_START.match(text):  # a template without included files is kept as its text
            return text, ()
        found = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the file is damaged ({error}): {remedy}") from error
    if problem := compat.version_error(found.get("version")):
        raise ValueError(f"the file {problem}; or {remedy}")
    match found:
        case {"template": str(source), "parts": dict(parts)} if all(isinstance(each, str) for each in parts.values()):
            return source, tuple(Part(name, part, f"{label}:{name}") for name, part in sorted(parts.items()))
        case _:
            raise ValueError(f"the file is damaged (it has no template with parts): {remedy}")


async def first_rollout(
    settings: Settings, text: TemplateFiles, renderer: Renderer, good_settings: Settings | None = None
) -> EditRollout:
    """Return the rollout at the start: from the template on disk, or from the last good one if that is broken.

    Without a last good template, a template that can be rendered is used even if it breaks rules. The first reading of
    the files reports what is wrong with it.
    """
    check_state_dir(settings.proxy.state_dir)
    kept = read_good_template(settings.proxy.state_dir)
    good_settings = good_settings or settings
    is_unchanged = good_settings == settings and not text.error and text.template() == kept
    if kept is None or is_unchanged:
        return EditRollout(await renderer.revision(settings, text.template()), None)
    good = await last_good_revision(good_settings, kept, renderer)
    try:
        revision = await renderer.revision(settings, text.template())
        if good is not None:
            revision.check_rules()
    except SettingsError, TemplateError:
        if good is None:
            raise
        return EditRollout(good, None)
    return EditRollout(revision, good)


async def last_good_revision(settings: Settings, kept: Template, renderer: Renderer) -> ConfigRevision | None:
    """Return the kept template with these settings; None if it cannot be rendered with them."""
    with contextlib.suppress(SettingsError, TemplateError):
        return await renderer.revision(settings, kept)
    # After a rollback, the copy has the shipped template of a later version, whose variables may not exist here.
    with contextlib.suppress(SettingsError, TemplateError, Unreadable):
        if (current := with_current_shipped(kept)) != kept:
            return await renderer.revision(settings, current)
    return None
