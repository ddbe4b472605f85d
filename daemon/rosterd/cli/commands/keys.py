"""The commands of `rosterd keys`, about the gossip keys of the cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from rosterd.cli.options import AsJson, NodeTimeout, SettingsFile
from rosterd.paths import KEYRING


def list_keys(settings: SettingsFile = None, timeout: NodeTimeout = 5.0, *, as_json: AsJson = False) -> int:
    """Print a digest of each gossip key and how many members have it; exit code 1 if members have different keys."""
    from rosterd.cli import gossip_keys, output

    return gossip_keys.list_keys(settings, timeout, output.print_json if as_json else output.print_keys)


def rotate(
    settings: SettingsFile = None,
    keyring: Annotated[
        Path | None,
        typer.Option(
            "--keyring", metavar="FILE", help=f"The `keyring_file` of this machine's agent [default: {KEYRING}]"
        ),
    ] = None,
    timeout: NodeTimeout = 5.0,
    without: Annotated[
        list[str] | None,
        typer.Option(
            "--without", metavar="NODE", help="Go on although this node has failed; it has to join again. Repeatable"
        ),
    ] = None,
    *,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print what would change")] = False,
) -> int:
    """Replace the gossip key on all members. If a run was interrupted, the next one continues it."""
    from rosterd.cli import gossip_keys

    change = gossip_keys.show_rotation if dry_run else gossip_keys.rotate
    return change(settings, keyring, timeout, without or ())
