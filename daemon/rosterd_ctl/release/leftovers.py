"""Which containers go at the end of a release, and what has become of it. Pure.

It needs only the release's record and the containers' labels, so a later run decides the same.
"""

from __future__ import annotations

from collections.abc import Sequence

from rosterd_ctl.project.model import Kind
from rosterd_ctl.release.history import Outcome, Release
from rosterd_ctl.remote.running import Container


def leftovers(release: Release, containers: Sequence[Container]) -> list[Container]:
    """A running container of a site is never among them: only the balancers know whether it is needed."""
    services = release.project.services if release.project else {}
    has_passed = release.outcome is Outcome.FINISHING
    needless = [each for each in containers if has_passed and each.service in release.removed]
    for name, service in services.items():
        new, old = _versions(release, name, containers)
        started = [each for each in new if each.status != "created"]
        is_beyond_undo = service.kind is Kind.MIGRATION or (service.kind is Kind.DATA and _any_runs(new))
        if started and (has_passed or is_beyond_undo):
            needless += (each for each in old if not each.is_running)
        else:
            needless += (each for each in new if service.kind is not Kind.SITE or not each.is_running)
    return needless


def outcome_of(release: Release, remaining: Sequence[Container]) -> Outcome:
    """A release is kept or undone only if just one version of each service runs."""
    versions = [_versions(release, name, remaining) for name in release.replaced]
    if release.outcome is Outcome.FINISHING:
        is_whole = all(new and all(map(_is_sound, new)) and not _any_runs(old) for new, old in versions)
        return Outcome.KEPT if is_whole else Outcome.PARTIAL
    return Outcome.PARTIAL if any(_any_runs(new) for new, _ in versions) else Outcome.UNDONE


def _versions(
    release: Release, service: str, containers: Sequence[Container]
) -> tuple[list[Container], list[Container]]:
    own = [each for each in containers if each.service == service]
    new = [each for each in own if each.release == release.number]
    return new, [each for each in own if each not in new]


def _any_runs(containers: Sequence[Container]) -> bool:
    return any(each.is_running for each in containers)


def _is_sound(container: Container) -> bool:
    return container.status == "running" or container.has_completed
