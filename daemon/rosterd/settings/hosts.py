"""The section `hosts`."""

from pathlib import Path

from pydantic import Field

from rosterd.values import FilePath, Section


class HostsSettings(Section):
    """The containers of Docker hosts. `rosterd-host` sets these keys for its balancer."""

    keyring_file: FilePath | None = Field(
        None,
        description="The keyring of the local Serf agent, whose key in use authenticates the hosts' lists of "
        "containers. If empty, no list is read",
    )
    lists_file: FilePath = Field(
        Path("/var/lib/rosterd/hosts.json"),
        description="Where the daemon keeps the lists, for its next start and for commands such as `rosterd drain`",
    )

    @property
    def stored_lists(self) -> Path | None:
        """`lists_file`, if lists are read at all."""
        return self.lists_file if self.keyring_file else None
