"""Facts for the tests of effective weights."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import IPv4Address

from rosterd.model import AdminState, Backend, Entry, Member, RunningServer, Server, Status
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Facts, Weights

SERVICE = ServiceSettings(name="web", prefer="zone")
NAMES = tuple(f"web-{number}" for number in range(8))
NO_WEIGHTS: Mapping[str, int] = {}
UP = RunningServer("web", 1, None, 80, 100, AdminState.READY, up=True, checked=True)


def entry(name: str, zone: str, status: Status = Status.ALIVE, weight: int | None = None) -> Entry:
    """Return a member of the service in a zone."""
    tags = {"role": "backend", "zone": zone}
    member = Member(name, name, IPv4Address("10.0.0.1"), "backend", None, weight, AdminState.READY, tags)
    return Entry(name, status, 0.0, None, member)


def server(name: str, zone: str, weight: int = 100, state: AdminState = AdminState.READY) -> Server:
    """Return a server in a zone."""
    return Server(name, 1, IPv4Address("10.0.0.1"), 80, weight, state, {"zone": zone})


def inputs(
    zones: Mapping[str, str], down: str = "", own: str = "eu-1", by_name: Mapping[str, int] = NO_WEIGHTS
) -> Facts:
    """Return a service with these members. `down` has the last characters of those with a failed check."""
    servers = tuple(server(name, zone, by_name.get(name, 100)) for name, zone in sorted(zones.items()))
    entries = {name: entry(name, zone, weight=by_name.get(name)) for name, zone in zones.items()}
    running = {name: replace(UP, name=name, up=name[-1] not in down) for name in zones}
    return Facts(SERVICE, Backend("web", servers), entries, running, zone=own)


def weights(zone: Weights) -> Mapping[str, int]:
    """Return the weights by server."""
    return {each.name: each.weight for each in zone.backend.servers}


FOUR_AND_FOUR = {name: "eu-1" if number < 4 else "eu-2" for number, name in enumerate(NAMES)}
