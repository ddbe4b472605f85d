"""Checks that the replicas of a data service do not write the same volume or folder. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.running import NUMBER, HostState
from rosterd_ctl.state.rivals import written_sources


def findings(proposal: Proposal) -> Iterator[Finding]:
    for step in proposal.plan.all_steps:
        for host in proposal.hosts_of(step.service):
            if step.service.kind is Kind.DATA and step.replicas[host.name] > 1:
                yield from _shared_data(proposal, step, host)


def _shared_data(proposal: Proposal, step: Step, host: HostState) -> Iterator[Finding]:
    name = step.service.name
    writers = _present_writers(step, host) if step.action.keeps_container else _new_writers(proposal, step, host)
    for source, replicas in writers.items():
        if len(replicas) > 1:
            *others, last = replicas
            fact = f"{', '.join(others)} and {last} on {host.name} would write {source} together"
            remedy = (
                "Two databases on one volume destroy its data: give it `scale: 1`, and deploy it by its name. "
                f"If its program can share files, list {Check.SHARED_DATA.id} as `accept` below its x-rosterd"
            )
            yield Finding(Check.SHARED_DATA, name, fact, remedy, may_stop_scripts=False)


def _present_writers(step: Step, host: HostState) -> dict[str, list[str]]:
    writers: dict[str, list[str]] = {}
    for container in sorted(host.of(step.service.name), key=lambda container: container.name):
        for source in set(written_sources(container.mounts.values())):
            writers.setdefault(source, []).append(container.name)
    return writers


def _new_writers(proposal: Proposal, step: Step, host: HostState) -> dict[str, list[str]]:
    """Return the names of the new containers for each source. Compose numbers them after the present ones."""
    numbers = (container.labels.get(NUMBER, "") for container in host.all_of(step.service.name))
    first = max((int(number) for number in numbers if number.isdecimal()), default=0) + 1
    prefix = f"{proposal.project.name}-{step.service.name}"
    names = [f"{prefix}-{number}" for number in range(first, first + step.replicas[host.name])]
    return dict.fromkeys(written_sources(proposal.started_mounts(step, host)), names)
