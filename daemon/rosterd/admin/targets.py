"""`/v1/targets`: the members' servers, in the format of Prometheus' HTTP service discovery.

Prometheus replaces its list with each 200, and keeps it after any other status.
"""

import json
import re
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from aiohttp import web

from rosterd.admin.cache import Throttle
from rosterd.admin.http.responses import JSON_HEADERS, Sender
from rosterd.api.overview import Overview
from rosterd.api.status import STATES
from rosterd.escaping import MAX_NAME_BYTES, escaped
from rosterd.model import Server
from rosterd.serf.endpoints import text_of
from rosterd.system.event_loop import in_slices

_PREFIX: Final = "__meta_rosterd_"
_NOT_IN_LABEL: Final = re.compile(r"[^A-Za-z0-9_]")


def targets_route(latest: Callable[[], Awaitable[Overview]], throttle: Throttle, sender: Sender) -> web.RouteDef:
    async def get(request: web.Request) -> web.StreamResponse:
        if list(request.query) not in ([], ["service"]) or len(request.query) > 1:
            raise web.HTTPBadRequest(text=f"the only parameter is one service: {request.path}?service=NAME\n")
        overview = await latest()
        service = request.query.get("service")
        if reasons := overview.report.not_ready:
            raise web.HTTPServiceUnavailable(text=f"the balancer is not ready: {'; '.join(reasons)}\n")
        known = [backend.service for backend in overview.backends]
        if service is not None and service not in known:
            shown = escaped(service[:MAX_NAME_BYTES])
            raise web.HTTPNotFound(text=f"there is no service '{shown}'; there are: {', '.join(known)}\n")
        groups = await throttle.run(lambda: in_slices(map(json.dumps, _groups(overview, service))))
        return await sender.respond(request, f"[{', '.join(groups)}]".encode(), JSON_HEADERS)

    return web.get("/v1/targets", get)


def _groups(overview: Overview, service: str | None) -> Iterator[dict[str, object]]:
    """Yield a target group for each server of one service, or of all."""
    for backend in overview.backends:
        if service not in (None, backend.service):
            continue
        states = {name: state for state in STATES for name in overview.servers_in(backend.service, state)}
        for server in backend.servers:
            labels = _labels(backend.service, server, states[server.name])
            yield {"targets": [text_of(server.endpoint)], "labels": labels}


def _labels(service: str, server: Server, state: str) -> dict[str, str]:
    """Return a server's labels. It has only the tags that `services.tags` names: any other may be a secret."""
    labels = {"service": service, "server": server.name, "node": server.machine, "state": state}
    for tag, value in sorted(server.tags.items()):
        if value:
            labels[f"tag_{_NOT_IN_LABEL.sub('_', tag)}"] = value
    return {_PREFIX + name: value for name, value in labels.items()}
