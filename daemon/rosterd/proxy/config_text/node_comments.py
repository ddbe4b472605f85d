"""Keeps the node of each server in comments at the end of the configuration. Pure.

HAProxy does not know a server's node, and after a restart of the balancer its agent may not list the member yet.
Without these comments, a line with `server.node` would change meanwhile, and with it the cookie of its sessions.
"""

import re
from collections.abc import Iterable, Mapping

from rosterd.model import Backend

_HEADING = "# Servers whose nodes have other names, with those names.\n"
_MARK = "#n "
_LINE = re.compile(rf"(?m)^{_MARK}(\S+) ([A-Za-z0-9._:@-]+)$")


def node_comments(backends: Iterable[Backend]) -> str:
    """Return the comments for these servers; empty if each is named like its node."""
    nodes = {server.name: server.node_tag for backend in backends for server in backend.servers if server.node_tag}
    if not nodes:
        return ""
    return "".join(("\n", _HEADING, *(f"{_MARK}{name} {node}\n" for name, node in nodes.items())))


def nodes_in(text: str) -> Mapping[str, str]:
    """Return the nodes that a configuration has kept, by the names of their servers."""
    begin = text.rfind(_HEADING)
    return dict(_LINE.findall(text, begin)) if begin >= 0 else {}
