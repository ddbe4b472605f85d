"""`rosterctl restart`: gives services new containers, with the definitions of the kept release."""

from collections.abc import Sequence

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.unapplied import edits_before_restart
from rosterd_ctl.commands.releaser import Releaser, with_neighbours
from rosterd_ctl.commands.session import Session
from rosterd_ctl.commands.stored_files import naming_losses
from rosterd_ctl.console import print_message
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.restart import RestartPlanner, restart_request


def restart(session: Session, named: Sequence[str], *, with_dependents: bool) -> None:
    """Restart the named services, or all sites and workers."""
    seen = session.survey()
    request = restart_request(named, seen.states, seen.history, with_dependents=with_dependents)
    request = with_neighbours(session, request)
    findings: list[Finding] = []
    if config := session.chosen.config:
        restarted = [request.project.services[name] for name in request.named]
        findings += edits_before_restart(restarted, config)
    elif session.chosen.checkout.has_project:  # it cannot be read without the options or the secrets of a deploy
        print_message(f"note: a restart applies no edit of the Compose file or .env: {rosterctl('deploy')} does")
    with naming_losses(session):
        plan = RestartPlanner(request, seen.states, seen.history).plan()
    proposal = Proposal(request, plan, seen.states, seen.history)
    Releaser(session, proposal, findings, seen.history.live_releases[-1].commit).release()
