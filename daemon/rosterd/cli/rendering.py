"""What the commands render: settings and template as they are on disk."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from pathlib import Path

import typer

from rosterd.config.blueprint import Blueprint
from rosterd.config.files import Sources, template_within
from rosterd.config.good_template import check_state_dir
from rosterd.config.renderer import Renderer
from rosterd.settings import Settings
from rosterd.system.file_reader import FilesHang, read_within


async def blueprint_of(loaded: Settings, settings_file: Path | None, renderer: Renderer) -> Blueprint:
    """Combine settings with the template that they name, and warn of old names in both.

    Raises:
        TemplateError: the template cannot be read or rendered.
        StateDirUnreadable: the daemon would not start with the state directory.
    """
    sources = Sources(settings_file, loaded.proxy.template_file)
    text = template_within(sources)
    with suppress(FilesHang):
        for name in read_within(partial(sources.old_names, text)):
            typer.echo(f"rosterd: warning: {name}", err=True)
        read_within(partial(check_state_dir, loaded.proxy.state_dir))
    return await renderer.blueprint(loaded, text.template())
