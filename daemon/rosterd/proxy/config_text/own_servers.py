"""Declares the template's own servers in comments at the end of the configuration. Pure.

They are the servers that the template writes without any member. Every other line may have a member's address, which a
container's engine gives to another program after a restart. `rosterd_node/shared/stored_servers.py` reads the comments.
"""

from collections.abc import Iterable
from typing import NamedTuple

from rosterd.model import ServerKey
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.config_text.lines import lines_with
from rosterd_node.shared.stored_servers import HEADING, MARK, declared_in


class OwnServer(NamedTuple):
    """The first words of a `server` line and the name of its section, as HAProxy reads them."""

    backend: str
    name: str
    endpoint: str


def own_servers_in(text_without_members: str) -> tuple[OwnServer, ...]:
    """Return the servers of a text, apart from rosterd's own."""
    found = []
    for line in lines_with(text_without_members, "server"):
        match line.words:
            case ["server", name, endpoint, *_] if line.section.has_servers and name != WAIT_SERVER:
                found.append(OwnServer(line.section.name, name, endpoint))
    return tuple(each for each in dict.fromkeys(found) if not each.backend.startswith("rosterd:"))


def with_own_servers(text: str, servers: Iterable[OwnServer]) -> str:
    """Return the configuration with the comments; unchanged without such servers."""
    comments = "".join(f"{MARK}{' '.join(server)}\n" for server in servers)
    return f"{text}\n{HEADING}{comments}" if comments else text


def declared_servers(text: str) -> frozenset[ServerKey]:
    """Return the servers that the comments of a configuration declare."""
    declared = (each.split(" ") for each in declared_in(text))
    return frozenset((words[0], words[1]) for words in declared if len(words) > 1)
