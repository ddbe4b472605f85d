"""A seed of the cluster, and how the settings write it."""

from dataclasses import dataclass
from ipaddress import IPv6Address, ip_address
from typing import Final

from rosterd.model.member import Address

DEFAULT_GOSSIP_PORT: Final = 7946


@dataclass(frozen=True, slots=True)
class Seed:
    """A node that the cluster should contain: a host name or address, and a gossip port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def address(self) -> Address | None:
        """The host as an address, None if it is a name."""
        try:
            return ip_address(self.host)
        except ValueError:
            return None


def parse_seed(text: str) -> Seed:
    """Read `host`, `host:port`, `[v6]`, `[v6]:port` or a bare IPv6 address; the default port is 7946.

    Raises:
        ValueError: the text is none of these; the message names the error.
    """
    host, port = _split(text.strip())
    if not host or any(letter.isspace() or letter in "[]/,;" for letter in host):
        raise ValueError(f"{text!r} is not a host, host:port or [IPv6]:port")
    if not (port.isascii() and port.isdigit() and 0 < int(port[:6]) < 65_536):
        raise ValueError(f"{text!r}: the port must be 1 to 65535")
    return Seed(host, int(port))


def _split(text: str) -> tuple[str, str]:
    default = str(DEFAULT_GOSSIP_PORT)
    if text.startswith("["):
        host, closing, rest = text[1:].partition("]")
        if not closing or not _is_v6(host) or (rest and not rest.startswith(":")):
            return "", default
        return host, rest[1:] if rest else default
    if text.count(":") > 1:
        return (text if _is_v6(text) else ""), default
    host, colon, port = text.partition(":")
    return host, port if colon else default


def _is_v6(text: str) -> bool:
    try:
        return isinstance(ip_address(text), IPv6Address)
    except ValueError:
        return False
