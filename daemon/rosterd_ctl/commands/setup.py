"""`rosterctl setup`. Its hosts may be in no cluster yet, so `cluster/` connects to them and locks them itself."""

from collections.abc import Sequence

from rosterd_ctl.cluster import setup as cluster
from rosterd_ctl.commands.session import Session
from rosterd_ctl.errors import Refused
from rosterd_ctl.project.checkout import OWN_ENGINE
from rosterd_ctl.remote.hosts import AGENT


def set_up(session: Session, *, opened: Sequence[str], allowed_down: Sequence[str], rebuild: bool) -> None:
    chosen = session.chosen
    options = session.options
    may_have_lost_hosts = chosen.targets.dotted_keys and chosen.targets.urls == [OWN_ENGINE]
    if may_have_lost_hosts and not session.local_engine.container(AGENT):
        raise Refused("nothing was changed, since this would set up your own machine: correct the keys above")
    cluster.setup(
        chosen.checkout,
        chosen.targets,
        yes=options.yes,
        opened=opened,
        allowed_down=allowed_down,
        rebuild=rebuild,
        dry_run=options.is_dry_run,
    )
