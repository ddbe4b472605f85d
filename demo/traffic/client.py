"""Sends single requests outside the load: a GET with aiohttp, each on its own connection."""

import json
from typing import Any

import aiohttp

from demo.traffic.http import Answer


class NoAnswerError(Exception):
    """No complete HTTP answer has arrived in time."""


async def get(address: str, port: int, path: str, timeout_s: float) -> Answer:
    """Return a complete answer with any status; raise NoAnswerError if there is none."""
    try:
        async with (
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(timeout_s)) as session,
            session.get(f"http://{address}:{port}{path}", allow_redirects=False) as response,
        ):
            headers = {name.lower(): value for name, value in response.headers.items()}
            return Answer(response.status, headers, await response.read())
    except (aiohttp.ClientError, OSError) as error:
        raise NoAnswerError(f"{address}:{port}{path}: {error!r}") from error


async def get_object(address: str, port: int, path: str, timeout_s: float) -> dict[str, Any]:
    """Return an answer that is a JSON object, such as rosterd's status; an empty one if there is no such answer."""
    try:
        found = json.loads((await get(address, port, path, timeout_s)).body)
    except NoAnswerError, ValueError:
        return {}
    return found if isinstance(found, dict) else {}
