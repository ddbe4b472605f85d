"""Defines a node of the local cluster, its kind, and the error of commands."""

from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from compose import HOME


class Kind(Enum):
    """The kind of a node."""

    BALANCER = "balancer"
    WEB = "web"

    @property
    def definition(self) -> Path:
        """The supervisord.conf that nodes of the kind run."""
        return HOME / _DEFINITION_FOLDERS[self] / "supervisord.conf"


_DEFINITION_FOLDERS = {Kind.BALANCER: "haproxy", Kind.WEB: "webapp"}


@dataclass(frozen=True)
class Node:
    """A node with its address and its run directory."""

    name: str
    kind: Kind
    address: str
    directory: Path

    @property
    def logs(self) -> Path:
        """The folder of the logs, with one file for each program."""
        return self.directory / "logs"

    @property
    def template(self) -> Path:
        """A balancer's own copy of the template, which may be edited."""
        return self.directory / "haproxy.cfg.j2"

    @property
    def settings(self) -> Path:
        """A balancer's own copy of the settings, which may be edited."""
        return self.directory / "rosterd.toml"

    @property
    def master_socket(self) -> Path:
        """The socket for commands to a balancer's HAProxy master."""
        return self.directory / "master.sock"

    @property
    def runtime_socket(self) -> Path:
        """The socket for commands to a balancer's HAProxy worker."""
        return self.directory / "haproxy.sock"
