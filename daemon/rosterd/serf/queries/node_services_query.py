"""The responses to the Serf query of `rosterd-node tag --verify`. No I/O.

`rosterd_node/shared/node_services.py` has the format, and reads them.
"""

import json
from dataclasses import asdict, replace

from rosterd.serf.queries.balancer_query import MAX_PAYLOAD
from rosterd.serf.queries.server_use_query import plain
from rosterd_node.shared.node_services import QUERY, NodeServices, Standing

__all__ = ["QUERY", "page_of"]


def page_of(found: NodeServices, after: str) -> bytes:
    """Return a response with as many of the services that follow the name `after` as fit."""
    rows: dict[str, Standing] = {}
    page = replace(found, quarantined=plain(found.quarantined), services=rows)
    for name in sorted(each for each in found.services if each > after):
        rows[name] = replace(found.services[name], why=plain(found.services[name].why))
        if len(_encoded(page)) > MAX_PAYLOAD:
            del rows[name]
            return _encoded(replace(page, more=True))
    return _encoded(page)


def _encoded(page: NodeServices) -> bytes:
    return json.dumps(asdict(page), separators=(",", ":")).encode()
