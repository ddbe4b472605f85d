"""`rosterctl setup`. Its hosts may be in no cluster yet, so `cluster/` connects to them and locks them itself."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rosterd_ctl.cluster import setup as cluster
from rosterd_ctl.commands.needs import Connects, Needs, Option, Reads
from rosterd_ctl.commands.session import Session

NEEDS: Final = Needs(
    acts_on="the hosts and the balancers, which all projects share",
    follows=(Option.ON, Option.ENV_FILE, Option.PROFILE),
    reads=Reads.TARGETS,
    connects=Connects.ALL,
    accepts_empty_name=True,
)


def set_up(session: Session, *, opened: Sequence[str], rebuild: bool) -> None:
    chosen, options = session.chosen, session.options
    cluster.setup(
        chosen.checkout, chosen.targets, yes=options.yes, opened=opened, rebuild=rebuild, dry_run=options.is_dry_run
    )
