"""Checks the variables and secrets, which may come from the wrong checkout. No finding has a value. Pure."""

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.planning.definitions import kept_proxy
from rosterd_ctl.planning.placement import shipped_path
from rosterd_ctl.project.model import Kind, Service
from rosterd_ctl.remote.running import Container, HostState


def findings(proposal: Proposal) -> Iterator[Finding]:
    for service in proposal.created:
        yield from _lost_variables(proposal, service)
        if names := _changed_variables(proposal, service):
            yield Finding(Check.VARIABLES, service.name, f"these variables change: {', '.join(names)}")
        if names := _replaced_secrets(proposal, service):
            yield Finding(Check.SECRETS, service.name, f"these secrets are replaced: {', '.join(names)}")
        if names := service.unset_variables:
            yield Finding(Check.UNSET_VARIABLES, service.name, f"these variables are left unset: {', '.join(names)}")
    for service in proposal.project.services.values():
        if service.kind is Kind.DATA and proposal.is_changed(service.name):
            yield from _variables_of_data(proposal, service)
        for host in proposal.hosts_of(service):
            yield from _kept_proxy(service, host)


def _lost_variables(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield the optional variables that have had a value, and have none now.

    Such a value is more likely missing from this machine than meant to go, unless the project runs on this machine.
    """
    if not any(host.url for host in proposal.hosts):
        return
    released = proposal.released(service)
    had = {name for name, value in released.environment.items() if value} if released else set()
    for host in proposal.hosts:
        for container in host.present(service.name):
            had.update(name for name, value in _own_variables(container, host).items() if value)
    if released:  # Docker's client sets a proxy's variables by itself
        had.difference_update(released.unset_variables)
    for name in sorted(had.intersection(service.unset_variables)):
        fact = f"the variable {name} is not set, and would lose its value"
        remedy = "set it, name its file with --env-file, or remove it from `environment`"
        yield Finding(Check.LOST_VARIABLE, service.name, fact, remedy)


def _own_variables(container: Container, host: HostState) -> dict[str, str]:
    """Return the variables that a container does not have from its image."""
    return dict(container.environment.items() - host.image_environments.get(container.image_id, {}).items())


def _changed_variables(proposal: Proposal, service: Service) -> list[str]:
    """Return the variables in which a service differs from its containers, or without any from its last release."""
    released = proposal.released(service)
    if released and not proposal.has_containers(service):
        return sorted({name for name, _ in service.environment.items() ^ released.environment.items()})
    names: set[str] = set()
    for host in proposal.hosts:
        for container in host.present(service.name):
            names.update(name for name, _ in service.environment.items() - container.environment.items())
            removed = _own_variables(container, host).keys() - service.environment.keys()
            # Docker's client adds those of its own configuration.
            names.update(name for name in removed if not name.lower().endswith("_proxy"))
    return sorted(names)


def _replaced_secrets(proposal: Proposal, service: Service) -> list[str]:
    """Return the targets of the secrets that get another content."""
    secrets = [mount for mount in service.mounts if mount.is_secret]
    released = proposal.released(service)
    if released and not proposal.has_containers(service):
        return sorted(secret.target for secret in secrets if secret not in released.mounts)
    targets = set()
    for host in proposal.hosts:
        for container in host.present(service.name):
            for secret in secrets:
                mounted = container.mounts.get(secret.target)
                if mounted and not mounted.source.startswith(shipped_path(proposal.project.name, secret)):
                    targets.add(secret.target)
    return sorted(targets)


def _variables_of_data(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield the changed values of a data service. The image of Postgres ignores a new POSTGRES_PASSWORD."""
    names = [*_changed_variables(proposal, service), *_replaced_secrets(proposal, service)]
    if names and proposal.project.data_of(service):
        fact = f"an image may read {', '.join(names)} only on an empty volume, and ignore a later change"
        remedy = "change a password in the running service too, as in docs/guide/data.md#change-a-password"
        yield Finding(Check.DATA_VARIABLES, service.name, fact, remedy)


def _kept_proxy(service: Service, host: HostState) -> Iterator[Finding]:
    if names := kept_proxy(service, host):
        fact = f"it keeps {', '.join(names)} from the proxy settings of Docker's client, with any password in them"
        yield Finding(Check.CLIENT_PROXY, service.name, fact, 'set them in `environment`, to "" if it needs no proxy')
