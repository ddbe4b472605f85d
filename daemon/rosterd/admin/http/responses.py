"""Conditional and sliced responses, and the check of the `Host` header.

- The `Host` check defeats DNS rebinding: an attacker's page can make its own name resolve to 127.0.0.1 and read
  responses as same-origin, but its requests still carry the attacker's host name.
- An ETag covers all fields except those that `api/schema` marks as volatile, so it is a weak validator (RFC 9110). A
  client that needs the volatile figures sends no `If-None-Match`.
- A large body is written in slices, each after the client has read the previous one. Written at once, it would be
  buffered for each client that does not read, and copying it would block the event loop.
"""

import hashlib
import json
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any

from aiohttp import ETag, web

from rosterd.admin.http.connection import RateLimiter, client_of
from rosterd.api.schema import without_volatile
from rosterd.escaping import escaped

LOCALHOST = "localhost"
MAX_SHOWN = 100
"""Maximum number of characters of a refused name that the response repeats."""

_AUTHORITY = re.compile(r"(?:\[(?P<v6>[0-9A-Fa-f:.]+)\]|(?P<name>[^\[\]:@/\s]+))(?::[0-9]{0,5})?")

_END_OF_AUTHORITY = re.compile(r"[/?#]")


def is_allowed(host: str, names: Collection[str]) -> bool:
    """Return True if `host` (port optional) is an address, `localhost`, or one of the lower-case `names`."""
    match = _AUTHORITY.fullmatch(host)
    if match is None:
        return False
    if (name := match["name"]) is None:
        return _is_address(match["v6"])
    name = name.lower().removesuffix(".")
    return name == LOCALHOST or name in names or _is_address(name)


def authority_of(target: str) -> str | None:
    """Return the host (with its port) of a request target `http://HOST/PATH`; None if the target is a path."""
    scheme, separator, rest = target.partition("://")
    if not separator or "/" in scheme:
        return None
    return _END_OF_AUTHORITY.split(rest, maxsplit=1)[0]


def refusal(host: str) -> str:
    """Return the text of the response 421."""
    shown = escaped(host[:MAX_SHOWN])
    return f"Host '{shown}' is not an IP address or localhost, and not in the setting admin.hosts: add it there\n"


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


SLICE_BYTES = 262_144


class Sender:
    def __init__(self, limiter: RateLimiter) -> None:
        self._limiter = limiter

    async def respond(
        self, request: web.Request, body: bytes, headers: Mapping[str, str], tag: ETag | None = None
    ) -> web.StreamResponse:
        if len(body) <= SLICE_BYTES or request.method == "HEAD":
            whole = web.Response(body=body, headers=headers)
            whole.etag = tag
            return whole
        response = web.StreamResponse(headers=headers)
        response.etag = tag
        response.content_length = len(body)
        rest = memoryview(body)
        with suppress(ConnectionError):  # the client may leave meanwhile
            await response.prepare(request)
            while rest:
                await self.send(request, response, rest[:SLICE_BYTES])
                rest = rest[SLICE_BYTES:]
            await response.write_eof()
        return response

    async def send(self, request: web.Request, response: web.StreamResponse, part: bytes | memoryview) -> None:
        """Send one part of a prepared response, after the client has read the parts before it."""
        await self._limiter.turn()
        client_of(request).note_sent(len(part))
        await response.write(part)


JSON_HEADERS = {"Content-Type": "application/json; charset=utf-8"}
REVALIDATE = {"Cache-Control": "no-cache"}


@dataclass(frozen=True, slots=True)
class Tagged:
    body: bytes
    tag: ETag

    def unchanged(self, request: web.Request) -> web.Response | None:
        return unchanged(request, self.tag)


def unchanged(request: web.Request, tag: ETag) -> web.Response | None:
    """Return a 304 response if the client already has the response with this tag, else None."""
    known = request.if_none_match or ()
    if not any(each.value in (tag.value, "*") for each in known):
        return None
    response = web.Response(status=304, headers=REVALIDATE)
    response.etag = tag
    return response


def tag_of(*parts: object) -> ETag:
    """Return the ETag of a response; it changes whenever one of the parts changes that the response is made from."""
    return ETag(hashlib.sha256(repr(parts).encode()).hexdigest()[:16], is_weak=True)


def tagged(respond: Mapping[str, Any], shape: type) -> Tagged:
    """Return a response of this shape as JSON with its ETag."""
    return Tagged(json.dumps(respond).encode(), tag_of(without_volatile(respond, shape)))
