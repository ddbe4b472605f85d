"""What the name of a server says about its machine, and one name for the ports of a range. Pure."""

import re
from collections.abc import Iterable, Sequence


def machine_in(server: str) -> str:
    """Return the member of a server, as `model.member_of` does. `rosterd status` starts faster without the model."""
    return server.partition(":")[0]


def is_renamed_at_each_start(member: str, node: str) -> bool:
    """True for an agent of rosterd without an exact name: its Serf name is the node's with a random suffix."""
    return bool(re.fullmatch(rf"{re.escape(node)}-[0-9a-f]{{6}}", member))


def by_machine(servers: Iterable[str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for name in servers:
        found.setdefault(machine_in(name), []).append(name)
    return found


def joint_name(servers: Sequence[str]) -> str:
    """Return one name for some servers of a machine: `web1`, `web1:3001-3004` or `web1:3001,3003`."""
    if len(servers) == 1:
        return servers[0]
    if not all(":" in name for name in servers):
        return ", ".join(servers)
    ports = sorted(int(name.partition(":")[2]) for name in servers)
    is_range = ports[-1] - ports[0] == len(ports) - 1
    listed = f"{ports[0]}-{ports[-1]}" if is_range else ",".join(map(str, ports))
    return f"{machine_in(servers[0])}:{listed}"
