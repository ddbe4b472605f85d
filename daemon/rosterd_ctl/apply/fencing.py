"""Keeps the rivals of a data service from running beside it. `state/rivals.py` says what a rival is."""

import contextlib
from typing import Final

from docker.errors import NotFound

from rosterd_ctl.apply.diagnosis import warn_if_killed
from rosterd_ctl.console import print_message
from rosterd_ctl.project.model import Document, Service
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container
from rosterd_ctl.state.history import History
from rosterd_ctl.state.rivals import Rivals
from rosterd_node.lock.restart_policy import set_restart_policy
from rosterd_node.lock.swap import stop

_FENCED_POLICIES: Final = {"always": "unless-stopped", "on-failure": "no"}
"""With the first ones, Docker starts a stopped container when it restarts itself.

`unless-stopped` still protects a database that a person starts again with `docker start`.
"""


def fence_rivals(host: Host, project: str, history: History, starting: Container) -> list[str]:
    """Stop the rivals of a data service's container for good, and return the services of those that ran."""
    containers = host.listed_containers(project)
    # Nothing says what a container of plain Compose is, and one that is stopped loses nothing here.
    stopped = {container.service for container in containers} - {each.service for each in containers if each.is_running}
    on_host = Rivals(host.name, containers, history, presumed_data=stopped)
    rivals = on_host.of(starting.service, starting.mounts.values())
    for rival in rivals:
        if rival.container.is_running:
            print_message(f"{starting.service}: stopping {rival.container.name}, which writes {rival.source} too")
        with contextlib.suppress(NotFound):
            fence(host, rival.container)
    return [rival.container.service for rival in rivals if rival.container.is_running]


def fence(host: Host, container: Container) -> None:
    """Stop a container, so that Docker does not start it by itself."""
    api = host.engine.api
    policy = api.inspect_container(container.id)["HostConfig"]["RestartPolicy"]["Name"]
    if policy in _FENCED_POLICIES:
        set_restart_policy(api, container.id, {"Name": _FENCED_POLICIES[policy]})
    stop(api, container.id)
    if container.is_running:
        warn_if_killed(host, container.id)


def lift_fence(host: Host, container: Container, service: Service, history: History) -> None:
    """Give a container that was fenced the restart policy of its definition again."""
    origin = history.project_with(service.name, container.release)
    policy = _defined_policy(origin.services[service.name] if origin else service)
    if container.restart_policy["Name"] == _FENCED_POLICIES.get(policy["Name"]):
        set_restart_policy(host.engine.api, container.id, policy)


def _defined_policy(service: Service) -> Document:
    """Return a service's restart policy as the engine has it."""
    name, _, attempts = service.restart.partition(":")
    limit = attempts or service.definition.get("deploy", {}).get("restart_policy", {}).get("max_attempts", 0)
    if name == "on-failure":
        return {"Name": name, "MaximumRetryCount": int(limit)}
    return {"Name": "always" if name == "any" else name}
