"""Small desired and running states of the service `nodes`."""

from ipaddress import IPv4Address

from rosterd.model import (
    AdminState,
    Backend,
    Desired,
    Running,
    RunningServer,
    Server,
)


def running_with(pid: int, **servers: tuple[int, AdminState]) -> Running:
    """Return what a worker runs: weight and state of each server."""
    shown = {
        name: RunningServer(name, 1, IPv4Address("10.0.0.1"), 80, weight, state, up=True, checked=True)
        for name, (weight, state) in servers.items()
    }
    return Running("2.6", pid, "digest", {"nodes": shown}, {})


def server_line(name: str, factor: int = 1) -> Desired:
    """Return a desired state of one server."""
    server = Server(name, 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY)
    return Desired("digest", (Backend("nodes", (server,)).with_factor(factor),), "")
