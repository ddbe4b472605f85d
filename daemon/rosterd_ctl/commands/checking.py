"""Runs the checks of a release, the quick ones first."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rosterd_ctl.checks import file_search, late_volumes, on_hosts
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.report import Report
from rosterd_ctl.checks.review import review
from rosterd_ctl.checks.services import ended_drains
from rosterd_ctl.checks.under_mounts import find_covered
from rosterd_ctl.commands.moving import Moving
from rosterd_ctl.commands.session import Session
from rosterd_ctl.planning.plan import Plan
from rosterd_ctl.state.drift import describe_retired


def check_plan(
    session: Session, proposal: Proposal, earlier: Sequence[Finding], moving: Moving | None
) -> tuple[Plan, Report]:
    """Return the plan with the copies for its late volumes, and the report of all findings. Raises Refused."""
    report = Report(session.consent(proposal.command), has_steps=not proposal.plan.is_empty)
    report.add([*earlier, *review(proposal)])

    # The plan of a move may assume that containers are gone. Their files are still there to lose.
    present = replace(proposal, hosts=session.seen.states)
    plan = _check_stored_files(session, present, report, copies_data=bool(moving and moving.copies_data))
    report.add(on_hosts.findings(replace(present, plan=plan), session.artifacts))
    if moving:
        report.add(moving.findings(plan))
    for host, container in session.retired_containers():
        report.add([Finding(Check.DRIFT, "", describe_retired(container, host.name))])
    report.add(ended_drains(proposal, session.found.served()))
    return plan, report


def _check_stored_files(session: Session, proposal: Proposal, report: Report, *, copies_data: bool) -> Plan:
    """Report the files that would be covered or lost, and return the plan with those that are copied."""
    hosts, diffs, consent = session.hosts, session.diffs, session.consent(proposal.command)
    covered = list(find_covered(proposal, hosts, diffs)) if proposal.needs(Check.COVERED_FILES) else []
    copies, findings = late_volumes.decide(proposal, covered, copies_data=copies_data)
    saved = late_volumes.being_saved(proposal, covered, copies_data=copies_data)
    findings += file_search.findings(proposal, hosts, diffs, saved, consent, is_dry_run=session.options.is_dry_run)
    report.add(findings)
    return proposal.plan.with_late_copies(copies)
