"""The advice to remove a container by hand. Pure.

`commands/stored_files.py` adds to each such message which files that deletes.
"""

from dataclasses import dataclass

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import docker_on
from rosterd_ctl.remote.running import Container, HostState


@dataclass(frozen=True, slots=True)
class Removal:
    host: HostState
    container: Container

    @property
    def command(self) -> str:
        """Docker's commands. They stop the container first, since `rm --force` would kill a database."""
        remove = docker_on(self.host.url, "rm", self.container.name)
        if self.container.is_running:
            return f"{docker_on(self.host.url, 'stop', self.container.name)} and {remove}"
        return str(remove)

    @property
    def forced_command(self) -> str:
        """For a container that runs on the wrong data."""
        return str(docker_on(self.host.url, "rm", "--force", self.container.name))


class RefusedUntilRemoval(Refused):
    """No plan can be made, and one remedy is to remove containers."""

    def __init__(self, message: str, *removals: Removal) -> None:
        super().__init__(message)
        self.removals = removals
