"""Looks for the stored files of the containers that a command removes, or advises to remove."""

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from rosterd_ctl.checks import file_search, late_volumes, stored_files
from rosterd_ctl.checks.consent import dispensable_paths
from rosterd_ctl.checks.file_search import Ending
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check, Command
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.under_mounts import find_covered
from rosterd_ctl.commands.session import Session
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.late_copies import LateCopy
from rosterd_ctl.remote.engine import TIMEOUT_S
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.journals import WAL_REMEDY, wal_warnings
from rosterd_ctl.remote.removals import RefusedUntilRemoval, Removal
from rosterd_ctl.remote.running import Container

LIMIT_S: Final = 2.0
"""For a search whose result cannot stop the command."""
ROLLBACK_LIMIT_S: Final = 10.0
"""The site may be broken meanwhile."""
ADVICE_LIMIT_S: Final = 5.0
"""For a container that a message advises to remove. A monitoring system may be waiting for the status."""


def check_release(session: Session, proposal: Proposal, *, copies_data: bool) -> tuple[list[LateCopy], list[Finding]]:
    """Return the copies that a release has to make, and the findings on files that it would cover or lose."""
    consent = session.consent(proposal.command)
    covered = []
    if proposal.needs(Check.COVERED_FILES):
        covered = list(find_covered(proposal, session.hosts, session.diffs, copies_data=copies_data))
    copies, findings = late_volumes.decide(proposal, covered, copies_data=copies_data)
    saved = late_volumes.being_saved(covered)

    would_ask = consent.needs_answer(Check.LOST_FILES)
    limit_s: float = TIMEOUT_S
    if not session.options.is_dry_run and not saved:
        if not would_ask:
            limit_s = LIMIT_S
        elif proposal.command is Command.ROLLBACK:
            limit_s = ROLLBACK_LIMIT_S
    unfinished = Check.UNCHECKED_FILES if would_ask and proposal.needs(Check.UNCHECKED_FILES) else Check.SKIPPED_SEARCH
    endings = list(_removed_by_release(session, proposal, saved))
    return copies, findings + file_search.findings(session.project, endings, session.diffs, limit_s, unfinished)


def check_down(session: Session) -> list[Finding]:
    """Return the findings on the files that end with all of the project's containers."""
    placed = [(session.host_named(state.name), each) for state in session.seen.states for each in state.containers]
    endings = list(_without_successor(session, placed))
    findings = file_search.findings(session.project, endings, session.diffs, TIMEOUT_S, Check.UNCHECKED_FILES)
    for ending in endings:
        facts = wal_warnings(ending.host, [ending.container])
        findings += [Finding(Check.SQLITE_WAL, ending.container.service, fact, WAL_REMEDY) for fact in facts]
    consent = session.consent(Command.DEPLOY)  # the file answers for every command
    return [consent.with_lasting_answer(finding) for finding in findings if not consent.is_meant(finding)]


def describe_losses(session: Session, removals: Sequence[Removal]) -> list[str]:
    """Return a sentence for each of these containers, on what its removal deletes."""
    endings = [Ending(session.host_named(each.host.name), each.container, (), is_thorough=True) for each in removals]
    return file_search.describe_losses(session.project, endings, session.diffs, ADVICE_LIMIT_S) if endings else []


def with_losses(session: Session, finding: Finding) -> Finding:
    """Return a finding with what the removals that it advises would delete."""
    if not finding.removals:
        return finding
    lines = filter(None, [finding.remedy, *describe_losses(session, finding.removals)])
    return replace(finding, remedy="\n".join(lines))


@contextlib.contextmanager
def naming_losses(session: Session) -> Iterator[None]:
    """Add the same to a refusal of the planner."""
    try:
        yield
    except RefusedUntilRemoval as refusal:
        raise Refused(". ".join([str(refusal), *describe_losses(session, refusal.removals)])) from None


def _removed_by_release(session: Session, proposal: Proposal, saved: Mapping[str, Sequence[str]]) -> Iterator[Ending]:
    for state, container in stored_files.replaced_containers(proposal):
        service = container.service
        spared = [*saved.get(service, ()), *dispensable_paths(session.chosen.targets.accepted, service)]
        served_at = session.seen.ledger.served_at.get(container.short_id)
        yield Ending(session.host_named(state.name), container, spared, service in saved, served_at)
    dropped = [(session.host_named(state.name), each) for state, each in stored_files.dropped_containers(proposal)]
    yield from _without_successor(session, dropped)


def _without_successor(session: Session, placed: Iterable[tuple[Host, Container]]) -> Iterator[Ending]:
    """Yield these containers and the retired ones, as far as they may have stored files."""
    for host, container in (*placed, *session.retired_containers()):
        if stored_files.may_store_files(container, session.seen.history):
            spared = dispensable_paths(session.chosen.targets.accepted, container.service)
            yield Ending(host, container, spared, served_at=session.seen.ledger.served_at.get(container.short_id))
