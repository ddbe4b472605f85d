"""What keepalived's configuration says about HAProxy, if `rosterd init --vip` has written it."""

import re
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from rosterd.model import Endpoint
from rosterd.system.files import read_regular

CONFIGURATION: Final = "etc/keepalived/keepalived.conf"
OURS: Final = "\n$ROSTERD="
"""Marks a configuration that `rosterd init` wrote."""

_CHECKED: Final = re.compile(r"(?m)^\$HAPROXY=(?P<address>\S+) (?P<port>[0-9]{1,5})\s*$")


def checked_endpoint(text: str) -> Endpoint | None:
    """Return where keepalived checks HAProxy, by a line such as `$HAPROXY=127.0.0.1 80`."""
    found = _CHECKED.search(text) if OURS in text else None
    try:
        return (ip_address(found["address"]), int(found["port"])) if found else None
    except ValueError:
        return None


def with_check(text: str, endpoints: str) -> str:
    """Return the configuration with other addresses and ports in that line."""
    return _CHECKED.sub(lambda found: f"$HAPROXY={endpoints}{found.string[found.end('port') : found.end()]}", text)


def read_checked_endpoint() -> Endpoint | None:
    """Return the same for this machine; None if it shares no address."""
    try:
        return checked_endpoint(read_regular(Path("/", CONFIGURATION)).decode(errors="replace"))
    except OSError:
        return None
