"""`rosterctl restart`: gives services new containers, with the definitions of the kept release."""

from __future__ import annotations

from collections.abc import Sequence

from rosterd_ctl.commands.releaser import Releaser, with_neighbours
from rosterd_ctl.commands.session import Session
from rosterd_ctl.planning.restart import RestartPlanner, restart_request


def restart(session: Session, named: Sequence[str], *, with_dependents: bool) -> None:
    """Restart the named services, or all sites and workers."""
    seen = session.survey()
    request = restart_request(named, seen.states, seen.history, with_dependents=with_dependents)
    request = with_neighbours(session, request)
    plan = RestartPlanner(request, seen.states, seen.history).plan()
    Releaser(session, request, plan, seen.states, seen.history.live_releases[-1].commit).release()
