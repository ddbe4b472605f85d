"""`rosterd forget`: every balancer gives up the routes of a declared service without members, or a missing node."""

import asyncio
import time
from collections.abc import Mapping
from pathlib import Path

import click

from rosterd.cli.cluster import ANSWER_WITHIN_S, Cluster, cluster_for, note_act
from rosterd.cli.service_names import service_meant
from rosterd.escaping import escaped
from rosterd.serf.queries.forget_query import FORGOTTEN, IN_USE, QUERY, UNKNOWN
from rosterd.settings import load_serf

AGAIN_AFTER_S = 0.2

OTHERS_WITHIN_S = 15.0
"""Right after the last member has gone, some balancers have yet to learn of it."""

_WORDS = {
    FORGOTTEN: "has forgotten it",
    IN_USE: "keeps it, because it has members: stop them first, and forget each failed one by its node's name",
    UNKNOWN: "has no declared service of this name or host, and no failed node of this name",
}
_SILENT = "does not respond, and may keep it: repeat this when its rosterd runs again"


def forget(settings_file: Path | None, service: str, reason: str) -> int:
    """Return 0 if some balancer has forgotten the service, and none may still have it."""
    service = service_meant(load_serf(settings_file), service)
    responses = asyncio.run(_ask(cluster_for(settings_file, ()), service))
    for balancer, response in responses.items():
        click.echo(f"{escaped(service)}: {balancer} {_WORDS.get(response, _SILENT)}")
    if not responses:
        click.echo("rosterd: the cluster has no balancer", err=True)
    if FORGOTTEN not in responses.values():
        return 1
    note_act(settings_file, f"forget {service}", reason)
    return 0 if set(responses.values()) <= {FORGOTTEN, UNKNOWN} else 1


async def _ask(cluster: Cluster, service: str) -> Mapping[str, str]:
    """Return the response of each balancer; empty for one that gives none."""
    alive = [each for each in await cluster.balancers() if each.is_alive]
    payload = service.encode("ascii", "replace")[:128]
    responses = dict.fromkeys(sorted(each.name for each in alive), "")
    began_at = time.monotonic()
    while open_ones := [each for each in alive if responses[each.name] not in (FORGOTTEN, UNKNOWN)]:
        found = await cluster.ask(QUERY, payload, open_ones)
        responses |= {name: response.decode("ascii", "replace") for name, response in found.items()}
        limit_s = OTHERS_WITHIN_S if FORGOTTEN in responses.values() else ANSWER_WITHIN_S
        if time.monotonic() - began_at > limit_s:
            break
        await asyncio.sleep(AGAIN_AFTER_S)
    return responses
