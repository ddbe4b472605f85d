"""Which roles are meant to run on a Docker host, so that balancers can tell a removed site from a failed one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rosterd_node.registrar.labels import labels_of, role_of

if TYPE_CHECKING:
    from collections.abc import Collection
    from collections.abc import Container as Ids

    from rosterd_node.registrar.containers import Container


class Intent:
    """A container is meant to run from its creation until it is stopped on request or removed.

    In doubt it is meant to run: a registrar that has just started does not know why a container has ended.
    """

    def __init__(self) -> None:
        self._self_removing: dict[str, str] = {}
        """The id of the last container of each role that Docker removes after a crash too."""

    def note_self_removing(self, container: Container) -> None:
        """Note a container that Docker removes when it ends, so that its role stays meant to run after a crash."""
        self._self_removing[role_of(container)] = container.id

    def roles(self, containers: Collection[Container], stopped: Ids[str]) -> list[str]:
        """Return the roles that are meant to run.

        `stopped` has the containers that got their stop signal after their last start.
        """
        labelled = [container for container in containers if labels_of(container)]
        self._forget_ended(labelled, stopped)
        meant = {role_of(container) for container in labelled if container.id not in stopped}
        return sorted(meant | self._self_removing.keys())

    def _forget_ended(self, labelled: Collection[Container], stopped: Ids[str]) -> None:
        """Forget each self-removing container that was stopped on request, or whose role has another container."""
        known_ids = set(self._self_removing.values())
        roles_with_successor = {role_of(container) for container in labelled if container.id not in known_ids}
        for role, container_id in list(self._self_removing.items()):
            if container_id in stopped or role in roles_with_successor:
                del self._self_removing[role]


def stopped_roles(containers: Collection[Container], meant: Collection[str]) -> list[str]:
    """Return the roles that are not meant to run, but could be started again."""
    present = {role_of(container) for container in containers if labels_of(container)}
    return sorted(present.difference(meant))
