"""What a user may expect a release to apply, although it does not. Pure."""

from collections.abc import Iterator, Sequence
from typing import Final

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project.model import COMPLETED, EXTENSION, Document, Kind, Project, Service
from rosterd_ctl.state.history import History
from rosterd_node.registrar.labels import PREFIX

_OFTEN_FROM_VARIABLES: Final = ("labels", "command", "entrypoint", "ports")


def findings(proposal: Proposal) -> Iterator[Finding]:
    """Yield the services that are left alone, since their profile is not on."""
    request = proposal.request
    migrations = list(_inactive_migrations(proposal.project, request.off_profile, proposal.history))
    if request.runs_migrations:
        for name in migrations:
            fact = f"the migration {name} is skipped, since its profile is not on"
            profile = request.off_profile[name]["profiles"][0]
            yield Finding(Check.SKIPPED_MIGRATION, "", fact, f"give `--profile {profile}`")
    for name in sorted(request.inactive):
        if any(host.running(name) for host in proposal.hosts):
            fact = f"{name}: runs, and stays as it is"
            yield Finding(Check.OTHER_PROFILE, "", fact, "to release it too, give its --profile")
    if left_out := sorted(request.off_profile.keys() - migrations - proposal.history.services.keys()):
        fact = f"these services are left out, since no --profile names theirs: {', '.join(left_out)}"
        yield Finding(Check.OTHER_PROFILE, "", fact)


def _inactive_migrations(project: Project, inactive: Document, history: History) -> Iterator[str]:
    """Yield each migration whose profile is not on. `inactive` has the definitions of such services."""
    for name, definition in inactive.items():
        keys = definition.get(EXTENSION)
        released = history.project_with(name)
        is_declared = isinstance(keys, dict) and keys.get("kind") == Kind.MIGRATION
        is_awaited = any(service.needs.get(name) == COMPLETED for service in project.services.values())
        has_migrated = released is not None and released.services[name].kind is Kind.MIGRATION
        if is_declared or has_migrated or (is_awaited and not _is_of_unused_feature(definition, inactive)):
            yield name


def _is_of_unused_feature(migration: Document, inactive: Document) -> bool:
    """Return whether a migration's profile also has a service that would keep running."""
    lasting = [service for service in inactive.values() if service.get("restart") in ("always", "unless-stopped")]
    return any(set(service["profiles"]) & set(migration["profiles"]) for service in lasting)


def misplaced_keys(document: Document) -> Iterator[Finding]:
    """Yield rosterd's labels and keys below a service's `deploy`, where Swarm has labels."""
    for name, service in document.get("services", {}).items():
        deploy = service.get("deploy", {})
        if labels := sorted(label for label in deploy.get("labels", ()) if label.startswith(PREFIX)):
            fact = f"{', '.join(labels)} below deploy.labels has no effect"
            yield Finding(Check.MISPLACED_KEY, name, fact, f"move it to services.{name}.labels")
        if EXTENSION in deploy:
            fact = f"{EXTENSION} below deploy has no effect"
            yield Finding(Check.MISPLACED_KEY, name, fact, f"move it to services.{name}.{EXTENSION}")


def edits_before_restart(restarted: Sequence[Service], config: Document) -> Iterator[Finding]:
    """Yield what the checkout has changed in these services, without the values, which are secret."""
    edits: dict[str, None] = {}
    for service in restarted:
        if written := config["services"].get(service.name):
            edits |= dict.fromkeys(_edits_of(service, written))
    if edits:
        data = [service.name for service in restarted if service.kind is Kind.DATA]
        named = [service.name for service in restarted] if data else []
        fact = f"this checkout differs from the release in {', '.join(edits)}, which a restart does not apply"
        yield Finding(Check.UNAPPLIED_EDIT, "", fact, f"to apply that, run {rosterctl('deploy', *named)}")


def _edits_of(service: Service, written: Document) -> Iterator[str]:
    released = service.definition.get("environment", {})
    variables = written.get("environment", {})
    for name in sorted({*released, *variables}):
        is_only_unset_here = name in variables and variables[name] is None
        if released.get(name) != variables.get(name) and not is_only_unset_here:
            yield name
    if written.get("image", service.image.name) != service.image.name:
        yield f"the image of {service.name}"
    for key in _OFTEN_FROM_VARIABLES:
        if written.get(key) != service.definition.get(key):
            yield f"the {key} of {service.name}"
