"""The start of the commands that render: one process compiles the template while the other loads its modules."""

# ruff: noqa: PLC0415  the order of the imports is the purpose

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from rosterd.config.render_child import RenderChild
from rosterd.errors import SettingsError, TemplateError


@contextmanager
def render_child(settings_file: Path | None) -> Iterator[RenderChild]:
    """Start the rendering process, and give it the template. The command reads the files again, and reports errors."""
    with closing(RenderChild()) as child:
        from rosterd.config.files import Sources, load_within, template_within

        with suppress(SettingsError, TemplateError):
            template_file = load_within(settings_file).proxy.template_file
            child.announce(template_within(Sources(settings_file, template_file)).template())
        yield child
