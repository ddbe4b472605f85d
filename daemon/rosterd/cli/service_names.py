"""The service that a command's argument means: the one of that name, or the one with that host name."""

import asyncio
from typing import Final

from rosterd.errors import NodeUnknown
from rosterd.escaping import escaped, shown_name
from rosterd.members.table import BALANCER_ROLE
from rosterd.serf.queries.host_query import QUERY, services_in
from rosterd.serf.rpc import ask_balancers, members
from rosterd.settings import SerfSettings
from rosterd.values import as_clients_send
from rosterd_node.shared.route_syntax import MAX_HOST_NAME

ANSWER_WITHIN_S: Final = 2.0


def service_meant(serf: SerfSettings, word: str) -> str:
    """Return the word itself unless it is the host name of one service.

    Raises:
        NodeUnknown: several services have paths on that host.
    """
    if "." not in word:
        return word
    try:
        name = as_clients_send(word)
    except ValueError:
        return word
    services = asyncio.run(_services_with(serf, name[:MAX_HOST_NAME]))
    if not services or word in services:
        return word
    if len(services) > 1:
        raise NodeUnknown(f"{escaped(word)} has the services {', '.join(services)}: name one of them")
    return services[0]


async def _services_with(serf: SerfSettings, name: str) -> list[str]:
    address = serf.host_port
    key = serf.plain_auth_key
    alive = (each for each in await members(address, key) if each.status == b"alive")
    balancers = [shown_name(each.name) for each in alive if each.tags.get(b"role") == BALANCER_ROLE.encode()]
    payload = name.encode("ascii", "replace")
    responses = await ask_balancers(address, key, QUERY, payload, balancers, ANSWER_WITHIN_S)
    return sorted({service for response in responses.values() for service in services_in(response)})
