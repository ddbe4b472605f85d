"""Asks the local agent for the name by which Serf or people know its node."""

from rosterd.serf.node_names import nodes_of
from rosterd.serf.rpc import record_of, serf_errors
from serf_rpc import connect


async def own_name(address: tuple[str, int], auth_key: str | None) -> str:
    """Return the agent's Serf name. Raises `SerfError`."""
    with serf_errors():
        async with connect(address, auth_key=auth_key) as agent:
            return (await agent.stats()).agent


async def own_node(address: tuple[str, int], auth_key: str | None) -> str:
    """Return the agent's tag `node`, or else its Serf name; empty if neither is valid. Raises `SerfError`."""
    with serf_errors():
        async with connect(address, auth_key=auth_key) as agent:
            name = (await agent.stats()).agent
            nodes = nodes_of(map(record_of, await agent.members()))
    return next((each.node for each in nodes if each.name == name), "")
