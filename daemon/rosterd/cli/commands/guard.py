"""The commands of `rosterd guard`, about the isolation guard."""

from __future__ import annotations

import typer

from rosterd.cli.options import Reason, SettingsFile


def override(settings: SettingsFile = None, reason: Reason = "") -> int:
    """Remove servers of failed members after their hold time although the guard is engaged, until it ends by itself.

    The exit code is 1 if the guard is not engaged.
    """
    from rosterd.cli import node_commands, queries

    code = queries.override_guard(settings)
    if code == 0:
        node_commands.note_act(settings, "guard override", reason)
    return code


def release(settings: SettingsFile = None, reason: Reason = "") -> int:
    """The deprecated name of `rosterd guard override`."""
    typer.echo("rosterd: warning: `guard release` is deprecated: run `rosterd guard override`", err=True)
    return override(settings, reason)
