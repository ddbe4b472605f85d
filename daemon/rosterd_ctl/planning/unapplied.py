"""What a user may expect a release to apply, although it does not. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.project.model import COMPLETED, EXTENSION, Document, Kind, Project, Service
from rosterd_ctl.state.history import History

_EXACT_VERSION: Final = re.compile(r"\d+\.\d+\.\d+|\d{4}-\d\d-\d\d|[0-9a-f]{7}")
"""Such a tag is seldom given to a second image."""
_OFTEN_FROM_VARIABLES: Final = ("labels", "command", "entrypoint", "ports")


def unpulled_images(services: Sequence[Service], named: Collection[str]) -> Iterator[str]:
    """Yield one line for those of these services whose tag may have a newer image in its registry."""
    images = set()
    for service in services:
        name = service.image.name
        tag = name.rpartition("/")[2].partition(":")[2] or "latest"
        is_asked_for = service.name in named if named else service.kind is not Kind.DATA or tag == "latest"
        if is_asked_for and not _EXACT_VERSION.search(tag):
            images.add(name)
    if images:
        pulls = " and ".join(str(docker_on("", "pull", name)) for name in sorted(images))
        yield (
            "a newer image in the registry is not applied while this machine has a copy: "
            f"run {pulls} before a deploy, or give the service `pull_policy: always`"
        )


def skipped_migrations(project: Project, inactive: Document, history: History) -> dict[str, str]:
    """Return a note for each migration whose profile is not on. `inactive` has the definitions of such services."""
    notes = {}
    for name, definition in inactive.items():
        keys, released = definition.get(EXTENSION), history.project_with(name)
        is_declared = isinstance(keys, dict) and keys.get("kind") == Kind.MIGRATION
        is_awaited = any(service.needs.get(name) == COMPLETED for service in project.services.values())
        has_migrated = released is not None and released.services[name].kind is Kind.MIGRATION
        if is_declared or has_migrated or (is_awaited and not _is_of_unused_feature(definition, inactive)):
            profile = definition["profiles"][0]
            notes[name] = f"the migration {name} is skipped, since its profile is not on: give `--profile {profile}`"
    return notes


def _is_of_unused_feature(migration: Document, inactive: Document) -> bool:
    """Return whether a migration's profile also has a service that would keep running."""
    lasting = [service for service in inactive.values() if service.get("restart") in ("always", "unless-stopped")]
    return any(set(service["profiles"]) & set(migration["profiles"]) for service in lasting)


def edits_before_restart(restarted: Sequence[Service], config: Document) -> Iterator[str]:
    """Yield one line that names what the checkout has changed in these services. It has no values, which are secret."""
    edits: dict[str, None] = {}
    for service in restarted:
        if written := config["services"].get(service.name):
            edits |= dict.fromkeys(_edits_of(service, written))
    if edits:
        data = [service.name for service in restarted if service.kind is Kind.DATA]
        named = [service.name for service in restarted] if data else []
        yield (
            f"this checkout differs from the release in {', '.join(edits)}, which a restart does not apply: "
            f"{rosterctl('deploy', *named)} does"
        )


def _edits_of(service: Service, written: Document) -> Iterator[str]:
    released, variables = service.definition.get("environment", {}), written.get("environment", {})
    for name in sorted({*released, *variables}):
        is_only_unset_here = name in variables and variables[name] is None
        if released.get(name) != variables.get(name) and not is_only_unset_here:
            yield name
    if written.get("image", service.image.name) != service.image.name:
        yield f"the image of {service.name}"
    for key in _OFTEN_FROM_VARIABLES:
        if written.get(key) != service.definition.get(key):
            yield f"the {key} of {service.name}"
