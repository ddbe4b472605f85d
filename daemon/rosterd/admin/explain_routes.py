"""`/v1/explain` and the page behind each name: why a node gets traffic or does not.

With ten thousand members an answer takes a while, above all one that decides again with another value of a setting: see
`uncached_answers`.
"""

from __future__ import annotations

import asyncio

from aiohttp import web

from rosterd.admin import page
from rosterd.admin.cache import UncachedAnswers
from rosterd.admin.sources import DataSources
from rosterd.api.explain import explanation
from rosterd.api.schema import Explanation
from rosterd.errors import SettingsError
from rosterd.escaping import MAX_NAME_BYTES, escaped

MAX_NAME = 6 * MAX_NAME_BYTES
"""Maximum length of a name in an answer, which repeats it. One byte may be shown by an escape of six characters."""


def explain_routes(insight: DataSources, answers: UncachedAnswers) -> list[web.RouteDef]:
    """Return the two routes."""

    async def explained(request: web.Request, what_if: str) -> Explanation:
        if not (node := request.query.get("node")):
            raise web.HTTPBadRequest(text=f"name the node: {request.path}?node=NAME\n")
        name = escaped(node[:MAX_NAME])
        report = insight.report()
        return await answers.make(lambda: explanation(report, name, what_if))

    async def as_json(request: web.Request) -> web.Response:
        try:
            return web.json_response(await explained(request, request.query.get("if", "")))
        except SettingsError as error:
            raise web.HTTPBadRequest(text=f"{escaped(str(error))}\n") from error

    async def as_page(request: web.Request) -> web.Response:
        try:
            answer, mistake = await explained(request, request.query.get("if", "")), ""
        except SettingsError as error:
            answer, mistake = await explained(request, ""), escaped(str(error))
        body = await asyncio.to_thread(page.render_explanation, answer, mistake)
        return web.Response(body=body, headers=page.PAGE_HEADERS)

    return [web.get("/v1/explain", as_json), web.get("/explain", as_page)]
