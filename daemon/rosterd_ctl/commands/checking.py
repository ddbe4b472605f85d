"""Runs the checks of a release, the quick ones first."""

from collections.abc import Sequence
from dataclasses import replace

from rosterd_ctl.checks import on_hosts, shared_routes
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.report import Report
from rosterd_ctl.checks.review import review
from rosterd_ctl.checks.services import ended_drains
from rosterd_ctl.commands.moving import Moving
from rosterd_ctl.commands.session import Session
from rosterd_ctl.commands.stored_files import check_release, with_losses
from rosterd_ctl.planning.plan import Plan
from rosterd_ctl.state.drift import describe_retired


def check_plan(
    session: Session, proposal: Proposal, earlier: Sequence[Finding], moving: Moving | None
) -> tuple[Plan, Report]:
    """Return the plan with the copies for its late volumes, and the report of all findings. Raises Refused."""
    report = Report(session.consent(proposal.command), has_steps=not proposal.plan.is_empty)
    report.add([*earlier, *(with_losses(session, finding) for finding in review(proposal))])

    # The plan of a move may assume that containers are gone. Their files are still there to lose.
    present = replace(proposal, hosts=session.seen.states)
    copies, findings = check_release(session, present, copies_data=bool(moving and moving.copies_data))
    report.add(findings)
    plan = proposal.plan.with_late_copies(copies)
    report.add(on_hosts.findings(replace(present, plan=plan), session.artifacts))
    if moving:
        report.add(moving.findings(plan))
    for host, container in session.retired_containers():
        report.add([Finding(Check.DRIFT, "", describe_retired(container, host.name))])
    serving = session.found.served()
    report.add(ended_drains(proposal, serving))
    report.add(shared_routes.findings(proposal, serving))
    return plan, report
