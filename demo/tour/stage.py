"""Defines what a step of the demo can do to a cluster, in containers and in local processes alike.

`demo/local.py` implements it with processes, and `demo/containers.py` with containers.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from demo.logs.lines import Line
    from demo.traffic.haproxy_view import Endpoint, Master


class Spot(Protocol):
    """A node as the steps and the display see it."""

    @property
    def name(self) -> str:
        """The node's name for people."""

    @property
    def address(self) -> str:
        """The address of its web server, which its answers have in the header `x-backend-ip`."""


@dataclass(frozen=True, slots=True)
class Site:
    """The balancer's addresses, as this machine reaches them, and the template that the demo edits."""

    traffic: tuple[str, int]
    stats: tuple[str, int]
    admin: tuple[str, int]
    runtime: Endpoint
    template: Path


class Stage(Protocol):
    """A cluster with one balancer, which the steps change. Each wait has a deadline."""

    site: Site
    made_of: str
    """A sentence about what a node is, for the header."""
    deadline_s: float
    """The time limit of all steps together."""
    close_within_s: float

    async def start(self) -> Sequence[Spot]:
        """Start two web nodes and then the balancer; return the web nodes."""

    def require_own(self) -> None:
        """Check that the cluster's own processes listen on its addresses. ClusterError has the endpoints of others."""

    async def add_web(self, number: int) -> Sequence[Spot]:
        """Start this number of further web nodes, and return them."""

    async def stop(self, spot: Spot) -> float:
        """Stop a web node in order, and return the duration in seconds."""

    async def kill(self, spot: Spot) -> None:
        """Crash a web node."""

    async def set_tags(self, spot: Spot, tags: dict[str, str]) -> None:
        """Set tags of a web node's agent."""

    async def set_state(self, spot: Spot, command: str) -> None:
        """Run `rosterd drain`, `maint` or `ready` for a web node on the balancer, and wait for the command's end."""

    async def restart_daemon(self) -> None:
        """Restart rosterd with supervisorctl."""

    async def master(self) -> Master:
        """Return the state of HAProxy's master process; HAProxyUnreadableError if it does not answer."""

    def executables(self) -> Sequence[str]:
        """Return the program files that the nodes' processes run now; none if this machine cannot see them."""

    async def problems(self, most: int) -> Sequence[Line]:
        """Return the last warnings and errors of all programs."""

    async def hints(self) -> Sequence[tuple[str, str]]:
        """Return commands to try on a cluster that stays up, each with its purpose."""

    async def keep_logs(self) -> str:
        """Keep all logs after the end of the cluster, and return how to read them; empty if there are none."""

    async def close(self) -> None:
        """Stop all nodes in order."""

    def close_at_once(self) -> None:
        """End the remaining processes without waiting for them."""
