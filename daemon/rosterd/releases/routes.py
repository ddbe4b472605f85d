"""Requests by route, as the template's fragment `counting` has HAProxy count them. Pure.

The keys of its tables are:

    SERVICE/sent/ROUTE                                  a request has begun
    SERVICE/retried/ID/STATUS                           the server with this id has failed a read, which falls back
    SERVICE/answered/ID/STATUS/PACE/ID/STATUS/ROUTE     a response; then the attempt that failed before it, or 0/0

ROUTE is METHOD:WEBSOCKET:CREDENTIALS:PATH, with `*` for each id in the path. A read's redirect adds `^` and its target.
PACE is the number of digits in the square of the milliseconds: a logarithm that HAProxy can compute.
"""

import re
from typing import Final, NamedTuple

HISTORY: Final = "rosterd:history"
TRIAL: Final = "rosterd:trial"

NO_RESPONSE: Final = 0
LOOP: Final = 310
"""Stands for the status of a redirect that never ends."""

WEBSOCKET: Final = "WebSocket"

ID: Final = re.compile(r"/([0-9]+|([A-Za-z_-]*[0-9]){3}[\w-]*)(?=[/.]|$)")
"""The template has the same expression."""

MAX_TARGET: Final = 60

_ODD: Final = re.compile(r"[^!-<>-Z_-~]")
_ASSET: Final = re.compile(r"\.(m?js|css|map|wasm|png|jpe?g|gif|svg|ico|webp|avif|woff2?|[ot]tf|eot)$", re.IGNORECASE)
_FILE: Final = re.compile(r"\.(?!(html?|php|aspx?|jsp)$)[a-z0-9]{2,5}$", re.IGNORECASE)
_HASH: Final = re.compile(
    r"(?<![A-Za-z])[0-9a-f]{5,}(?![A-Za-z])"  # main.3f2a9c.js
    r"|[-.][\w-]{8}(?=\.\w+(\.map)?$)"  # index-BxK3_9aZ.js
    r"|[-./](?=\w*[0-9A-Z])\w{8,}(?=[./])"  # /_next/static/Xk29dLm3/manifest.js
    r"|\*"
)


def is_served(status: int) -> bool:
    return NO_RESPONSE < status < 400 and status != LOOP


def is_error(status: int) -> bool:
    return status in (NO_RESPONSE, LOOP) or status >= 500


def status_in_words(status: int) -> str:
    return {NO_RESPONSE: "no response", LOOP: "a redirect loop"}.get(status, str(status))


def is_hashed_file(path: str) -> bool:
    """Return whether a path has the form that build tools give to a file whose name changes with its content."""
    return bool(_FILE.search(path) and _HASH.search(path))


def without_hash(path: str) -> str:
    return _HASH.sub("", path)


def target_of(location: str, host: str) -> str:
    """Return where a redirect leads, as the template writes it: without its query, or the origin of its own host."""
    target = re.split("[?#]", location)[0]
    target = re.sub(rf"^[^/]*//{re.escape(host)}(?=/|$)", "", target)
    return _ODD.sub("_", ID.sub("/*", target))[:MAX_TARGET] or "/"


class Route(NamedTuple):
    """Writes with a cookie or a password are a route of their own, so that a scanner's are not taken for a user's."""

    method: str
    path: str
    has_credentials: bool = False

    def __str__(self) -> str:
        return f"{self.method} {self.path}"

    @property
    def is_read(self) -> bool:
        return self.method == "GET"

    @property
    def is_page(self) -> bool:
        """Files come and go with releases, and a broken application may still deliver them."""
        return self.is_read and not _ASSET.search(self.path) and not is_hashed_file(self.path)

    def is_served_by(self, status: int) -> bool:
        return status == 101 if self.method == WEBSOCKET else is_served(status)


class Sent(NamedTuple):
    route: Route


class Retried(NamedTuple):
    """The id 0 stands for a read that got no response."""

    server: int
    status: int


class Answered(NamedTuple):
    route: Route
    server: int
    status: int
    within_s: float
    after: Retried | None
    has_login: bool = False
    """The request had a cookie or a password."""
    target: str = ""
    """Where a read was redirected to."""


def event_in(key: str) -> Sent | Retried | Answered | None:
    """Parse a key without its service. None for one of a request without a path, or one that was cut short."""
    kind, _, rest = key.partition("/")
    try:
        if kind == "sent":
            return Sent(_route_in(rest))
        if kind == "retried":
            return Retried(*map(int, rest.split("/")))
        *numbers, request = rest.split("/", 5)
        route, is_redirect, target = request.partition("^")
        server, status, pace, first_server, first_status = map(int, numbers)
        after = Retried(first_server, first_status) if first_status else None
        within_s = 10 ** (pace / 2) / 1000
        target = (target or "/") if is_redirect else ""
        return Answered(_route_in(route), server, status, within_s, after, _has_credentials(route), target)
    except ValueError:
        return None


def _route_in(text: str) -> Route:
    method, is_websocket, _, path = text.split(":", 3)
    if not path.startswith("/"):
        raise ValueError(f"{path!r} is no path")
    if is_websocket == "1":
        method = WEBSOCKET
    if method in ("GET", "HEAD"):
        return Route("GET", path)
    return Route(method, path, _has_credentials(text))


def _has_credentials(route: str) -> bool:
    return "1" in route.split(":", 3)[2]
