"""Checks for images that are older than what runs, or than what their registry has. Pure."""

import re
from collections.abc import Iterator
from typing import Final

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import docker_on
from rosterd_ctl.project.model import Kind

_EXACT_VERSION: Final = re.compile(r"\d+\.\d+\.\d+|\d{4}-\d\d-\d\d|[0-9a-f]{7}")
"""Such a tag is seldom given to a second image."""


def findings(proposal: Proposal) -> Iterator[Finding]:
    """Yield the findings. None advises a pull for data: that may bring a version which cannot read the files."""
    yield from _older_images(proposal)
    yield from _unpulled_images(proposal)


def _older_images(proposal: Proposal) -> Iterator[Finding]:
    for change in proposal.plan.image_changes:
        if not change.is_downgrade:
            continue
        fact = (
            f"this machine's {change.after.name} was built on {change.after.date}, "
            f"and would replace a newer image of {change.before.date}"
        )
        if proposal.project.services[change.service].kind is Kind.DATA:
            remedy = "To avoid a downgrade, write the exact version that has run into its `image`"
        else:
            remedy = f"To avoid a downgrade, run {docker_on('', 'pull', change.after.name)}"
        yield Finding(Check.OLDER_IMAGE, change.service, fact, remedy)


def _unpulled_images(proposal: Proposal) -> Iterator[Finding]:
    """Yield one finding for the unchanged services whose tag may have a newer image in its registry."""
    named = proposal.request.named
    images = set()
    for service in proposal.project.services_named(proposal.request.unpulled):
        tag = service.image.name.rpartition("/")[2].partition(":")[2]
        is_asked_for = service.kind is not Kind.DATA and (not named or service.name in named)
        if is_asked_for and not proposal.is_changed(service.name) and not _EXACT_VERSION.search(tag):
            images.add(service.image.name)
    if images:
        pulls = " and ".join(str(docker_on("", "pull", name)) for name in sorted(images))
        fact = "a newer image in the registry is not applied while this machine has a copy"
        remedy = f"run {pulls} before a deploy, or give the service `pull_policy: always`"
        yield Finding(Check.UNPULLED_IMAGE, "", fact, remedy)
