"""`rosterctl setup`. Its hosts may be in no cluster yet, so `cluster/` connects to them and locks them itself."""

from __future__ import annotations

from collections.abc import Sequence

from rosterd_ctl.cluster import setup as cluster
from rosterd_ctl.commands.session import Session


def set_up(session: Session, *, opened: Sequence[str], rebuild: bool) -> None:
    chosen, options = session.chosen, session.options
    cluster.setup(
        chosen.checkout, chosen.targets, yes=options.yes, opened=opened, rebuild=rebuild, dry_run=options.is_dry_run
    )
