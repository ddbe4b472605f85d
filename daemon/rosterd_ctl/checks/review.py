"""Runs the checks that need nothing but the plan and the survey. Pure."""

from typing import Final

from rosterd_ctl.checks import (
    images,
    limits,
    network,
    old_containers,
    private_files,
    protections,
    reachability,
    replicas,
    roles,
    routes,
    services,
    shared_names,
    snapshots,
    storage,
    unapplied,
    variables,
)
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.proposal import Proposal

_SUBJECTS: Final = (
    roles.findings,
    shared_names.findings,
    images.findings,
    services.findings,
    storage.findings,
    private_files.findings,
    replicas.findings,
    routes.findings,
    protections.findings,
    limits.findings,
    variables.findings,
    reachability.findings,
    network.findings,
    snapshots.findings,
    unapplied.findings,
    old_containers.findings,
)
"""Findings of one level are printed in this order."""


def review(proposal: Proposal) -> list[Finding]:
    return [finding for find in _SUBJECTS for finding in find(proposal)]
