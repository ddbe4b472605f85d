"""Which releases take a snapshot without `x-rosterd.snapshot`. Pure.

A third party's image may convert its data at the start, and no undo could then bring the old version back.
"""

from collections.abc import Collection
from typing import Final

from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.snapshot_checks import bypass, hindrances, unit_of
from rosterd_ctl.project import guesses
from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.state.history import History, Release

MAX_BYTES: Final = 500_000_000
"""Requests wait during the copy."""


def pulled_stores(project: Project, site: Service) -> list[Service]:
    """Return the parts of a site whose new image is worth a snapshot, which an undo could restore by itself."""
    if site.kind is not Kind.SITE or "snapshot" in site.options or site.order == "start-first":
        return []
    unit = unit_of(project, site)
    has_database = project.services_of_kind(Kind.DATA) or any(guesses.uses_database(project, part) for part in unit)
    if has_database:  # a restore would take only a part of its state back
        return []
    pulled = (part for part in unit if not part.image.is_built)
    stores = [part for part in pulled if guesses.has_own_volume(project, part) and not part.writes_only_configuration]
    return stores if stores and not bypass(project, site) else []


def is_unhindered(definitions: Definitions, site: Service, replaced: Collection[str]) -> bool:
    """Return whether a snapshot can cover a site's data, and stops nothing but the `replaced` services."""
    if any(part.name not in replaced for part in unit_of(definitions.project, site)):
        return False
    return not any(any(hindrances(definitions, site, host)) for host in definitions.placement.hosts[site.name])


def may_take_snapshot(release: Release, site: str, history: History) -> bool:
    """Return whether an unfinished release may take a snapshot of a site, asked or not."""
    if release.project is None or release.is_restart:
        return False
    service = release.services[site]
    before = {each.image.fingerprint for each in history.services.values()}
    has_new_image = any(part.image.fingerprint not in before for part in pulled_stores(release.project, service))
    return service.takes_snapshot or has_new_image
