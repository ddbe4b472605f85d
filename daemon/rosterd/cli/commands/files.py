"""The commands that read settings and template from disk: `rosterd check`, `render` and `plan`."""

from __future__ import annotations

from contextlib import closing
from typing import Annotated

import typer

from rosterd.cli.options import AsJson, SettingsFile

MembersFile = Annotated[
    str | None,
    typer.Option(
        "--members",
        metavar="FILE",
        help="File with members, from `rosterd members --json` or `serf members -format=json`; - is standard input",
    ),
]


# Each command starts the process that renders before it loads its own modules.


def check(settings: SettingsFile = None) -> int:
    """Check settings, template and, by `haproxy -c`, the configuration made from them, with and without servers."""
    from rosterd.config.render_child import RenderChild

    with closing(RenderChild()) as child:
        from rosterd.cli import dry_run as file_check

        return file_check.check(settings, child)


def render(settings: SettingsFile = None, members: MembersFile = None) -> int:
    """Print the configuration for the members of the running daemon, or for those in a file."""
    from rosterd.config.render_child import RenderChild

    with closing(RenderChild()) as child:
        from rosterd.cli import dry_run

        return dry_run.render(settings, members, child)


def plan(settings: SettingsFile = None, members: MembersFile = None, *, as_json: AsJson = False) -> int:
    """Print what the present files would change in HAProxy, and why; exit code 1 if they would change anything."""
    from rosterd.config.render_child import RenderChild

    with closing(RenderChild()) as child:
        from rosterd.cli import dry_run, output

        return dry_run.plan(settings, members, output.print_json if as_json else output.print_plan, child)
