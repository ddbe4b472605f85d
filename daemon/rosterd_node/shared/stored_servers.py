"""Disables the members' servers in a balancer's stored configuration, whose addresses may be another program's by now.

The daemon declares the template's own servers in comments, and these serve at once. Any other server at an IP address
may be a member's. A file of an earlier release declares none.
"""

from __future__ import annotations

import re

from rosterd_node.shared.server_keywords import is_disabled

HEADING = "# Servers of the template itself, which belong to no member.\n"
MARK = "#s "
"""Followed by the section, the name and the address of a server, without their quotes."""

DISABLED = ("weight", "0", "disabled")
"""The words that are added to a line."""
UNCONFIRMED = "unconfirmed"
"""The config hash of a file with such a line."""

_SECTIONS = ("backend", "listen", "peers", "ring")
"""The sections that can have `server` lines."""
_CONFIG_HASH = re.compile(r"""^(\s*description\s+["']?rosterd:)[^\s"']+""", re.MULTILINE)
_COMMENT = re.compile(r"""(\\.|"(?:\\.|[^"\\])*"|'[^']*')|#.*""")
"""Its group has the escaped and quoted texts, in which `#` begins no comment."""
_QUOTES = re.compile("[\"']")
_IP_ADDRESS = re.compile(r"(?:ipv[46]@)?(?:[0-9.]+(?::\d+)?|\[?[0-9a-f]*:[0-9a-f]*:[]0-9a-f:.]*)$", re.IGNORECASE)


def with_servers_disabled(config: str, ports: range | None = None) -> str:
    """Return a configuration in which each server that may be a member's is out until rosterd puts it back.

    With `ports`, that holds only for the servers at one of them.

    Weight 0 tells rosterd that this is no manual override; a line that is disabled already may be one, and stays. A
    line that the daemon does not manage returns only by a reload, which the changed config hash causes.
    """
    own = declared_in(config)
    lines = config.split("\n")
    keyword = ""
    section = ""
    for number, line in enumerate(lines):
        content = _COMMENT.sub(r"\1", line).rstrip()
        match _QUOTES.sub("", content).split():
            case ["server", name, address, *options] if keyword in ("backend", "listen"):
                is_own = f"{section} {name} {address}" in own
                if not is_own and _may_be_reused(address, ports) and not is_disabled(options):
                    lines[number] = " ".join((content, *DISABLED))
            case [first, *rest] if first in _SECTIONS:
                keyword = first
                section = rest[0] if rest else ""
    disabled = "\n".join(lines)
    return config if disabled == config else _CONFIG_HASH.sub(rf"\1{UNCONFIRMED}", disabled)


def declared_in(config: str) -> frozenset[str]:
    """Return the words after `MARK` of each server that the comments declare."""
    _, heading, comments = config.rpartition(HEADING)
    lines = comments.split("\n") if heading else ()
    return frozenset(line.removeprefix(MARK) for line in lines if line.startswith(MARK))


def _may_be_reused(address: str, ports: range | None) -> bool:
    port = address.rpartition(":")[2]
    is_meant = ports is None or (port.isdecimal() and int(port) in ports)
    return is_meant and bool(_IP_ADDRESS.match(address))
