"""What a host stores in its volume, and the places and ports on which its containers agree."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rosterd_node.agent_settings import keys_of
from rosterd_node.files import write_durably
from rosterd_node.hosts import twins
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from collections.abc import Sequence

VOLUME = Path("/var/lib/cluster")
CONFIG = VOLUME / "host.json"
INVENTORY = VOLUME / "inventory.json"
RETIRED = VOLUME / "retired.json"
"""Not a part of the inventory, which a restore removes and an older agent rewrites."""
ADMISSIONS = VOLUME / "admissions.json"
"""The latest admission of each host name that the agent has heard of."""
ADDRESS_NOTE = VOLUME / "address"
KEYRING = VOLUME / "keyring"
"""Serf keeps it up to date during a rotation."""
KEY = VOLUME / "encrypt_key"
"""The key in use, with which a balancer on this host starts."""
SOCKET = Path("/run/host/agent.sock")
"""In a volume of its own: the registrar needs no key, and the balancer must not report containers."""

GOSSIP_PORT = 7946
BALANCER_GOSSIP_PORT = 7947
LIST_PORT = 7948
RPC_ADDRESS = "127.0.0.1:7374"

VERSION = 1


class HostError(Exception):
    """The host cannot work as it is set up. The text has the remedy."""


@dataclass(frozen=True, slots=True)
class HostConfig:
    """`settings` is the host's folder with the settings of its balancer; empty without a balancer."""

    name: str
    address: str
    seeds: tuple[str, ...]
    settings: str
    ipv6: bool = False
    """Its balancer listens on IPv6 too. Only a new host gets this: an older one may have a firewall for IPv4 alone."""
    admission: int = 0
    """The number of its last admission, or 0: see `twins`."""
    former_address: str = ""
    """The address that it has lost before it took this one. Containers may still publish ports there."""

    @classmethod
    def read(cls) -> HostConfig:
        stored = read_stored(CONFIG)
        if stored is None:
            raise HostError(
                f"this host is in no cluster: run `{advice.INIT_HOST}`, or `{advice.on_host('join', 'TOKEN')}`"
            )
        return cls(
            name=stored["name"],
            address=stored["address"],
            seeds=tuple(stored["seeds"]),
            settings=stored["settings"],
            ipv6=stored.get("ipv6", False),
            admission=stored.get("admission", 0),
            former_address=stored.get("former_address", ""),
        )

    def write(self) -> None:
        store(CONFIG, asdict(self))


def read_keys() -> Sequence[str]:
    """Return the gossip keys, the one in use first. Raises OSError or ValueError."""
    return keys_of(KEYRING.read_text(encoding="utf-8"))


def pass_on_key(key: str) -> None:
    """Store the key in use for the next start of this host's balancer."""
    if KEY.read_text(encoding="utf-8") != key:
        write_durably(KEY, key)


def read_admissions() -> dict[str, twins.Admission]:
    return twins.parse_admissions((read_stored(ADMISSIONS) or {}).get("hosts"))


def read_stored(path: Path) -> dict[str, Any] | None:
    """Return the content of a file that `store` has written; None if there is no file."""
    try:
        stored: dict[str, Any] = json.loads(path.read_bytes())
        is_newer = stored["version"] > VERSION
    except FileNotFoundError:
        return None
    except (ValueError, LookupError, TypeError):
        raise HostError(f"{path} is damaged: run `{advice.on_host('leave')}`, and join again") from None
    if is_newer:
        raise HostError(f"{path} is of a newer release: use that release's images")
    return stored


def store(path: Path, content: dict[str, Any]) -> None:
    write_durably(path, json.dumps({"version": VERSION, **content}, indent=1))
