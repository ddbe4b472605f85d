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
        self._self_removing[role_of(container)] = container.id

    def roles(self, containers: Collection[Container], stopped: Ids[str]) -> list[str]:
        """`stopped` has the containers that got their stop signal after their last start."""
        labelled = [each for each in containers if labels_of(each)]
        succeeded = {role_of(each) for each in labelled if each.id not in self._self_removing.values()}
        self._self_removing = {
            role: known for role, known in self._self_removing.items() if known not in stopped and role not in succeeded
        }
        meant = {role_of(each) for each in labelled if each.id not in stopped}
        return sorted(meant | self._self_removing.keys())


def stopped_roles(containers: Collection[Container], meant: Collection[str]) -> list[str]:
    """Return the roles that are not meant to run, but could be started again."""
    return sorted({role_of(each) for each in containers if labels_of(each)}.difference(meant))
