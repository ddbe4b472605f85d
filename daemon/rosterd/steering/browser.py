"""Loads a page from one server as a browser would through the balancer: with redirects, cookies and its files.

Every request goes to that server, whatever a page or a redirect names. No link is followed, since a GET can have an
effect.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import aiohttp
from aiohttp.client import URL  # type: ignore[attr-defined]

from rosterd.model import Server
from rosterd.proxy.own_check import status_of, tls_context
from rosterd.releases.rehearsal import ATTEMPTS, PageFiles, Visit, prefix_of
from rosterd.releases.routes import LOOP, NO_RESPONSE, is_served, target_of
from rosterd.releases.verdict import HANG_S
from rosterd.settings import ServiceSettings

PAUSE_S: Final = 0.5

MAX_REDIRECTS: Final = 10
MAX_FILES: Final = 30
MAX_PAGE_BYTES: Final = 1_000_000
MAX_HEADER_BYTES: Final = 65_536
AT_ONCE: Final = 6

_PAGE: Final = "text/html,application/xhtml+xml,*/*;q=0.8"


class _Response(NamedTuple):
    url: URL
    status: int
    location: str = ""
    html: str | None = None


@dataclass(slots=True)
class Browser:
    """`names` are those of the site, and `is_routed` says whether a name and a path lead to this service."""

    server: Server
    service: ServiceSettings
    names: Collection[str]
    is_routed: Callable[[str, str], bool]
    within_s: float = HANG_S
    slowest_s: float = 0.0
    """The time of the slowest response so far."""
    _cookies: aiohttp.CookieJar = field(default_factory=lambda: aiohttp.CookieJar(unsafe=True, quote_cookie=False))
    _slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(AT_ONCE))

    async def visit(self, address: str) -> Visit:
        page = await self._load(URL(address, encoded=True), _PAGE)
        if not page.html or not 200 <= page.status < 300:
            return Visit(page.status)
        files = await asyncio.to_thread(self._files_of, page.url, page.html)
        responses = await asyncio.gather(*(self._load(each, "*/*") for each in files))
        missing = {file.raw_path: got.status for file, got in zip(files, responses, strict=True) if _is_no_file(got)}
        return Visit(page.status, len(files) - len(missing), missing)

    async def first_response(self, address: str) -> tuple[int, str]:
        """Return the status of a page, and the target of its redirect, which is not followed."""
        url = URL(address, encoded=True)
        response = await self._get(url, _PAGE)
        if not response.location:
            return response.status, ""
        return response.status, target_of(self._restored(url, response.location), url.raw_authority)

    def _files_of(self, url: URL, html: str) -> list[URL]:
        found = PageFiles()
        with contextlib.suppress(AssertionError):  # the parser's way to give up on broken markup
            found.feed(html)
        files = (self._own(url, found.base, name) for name in found.names)
        return list(dict.fromkeys(filter(None, files)))[:MAX_FILES]

    def _own(self, start: URL, *references: str) -> URL | None:
        """Return where the references lead from `start`, if that is a place of this service."""
        url = start
        try:
            for reference in references:
                url = url.join(URL(reference))
            is_here = url.scheme in ("http", "https") and (url.is_default_port() or url.port == start.port)
        except ValueError:
            return None
        if (
            is_here
            and url.raw_host in (start.raw_host, *self.names)
            and self.is_routed(url.raw_host or "", url.raw_path)
        ):
            return url
        return None

    async def _load(self, url: URL, accept: str) -> _Response:
        response = await self._follow(url, accept)
        for _ in range(ATTEMPTS - 1):
            is_good = is_served(response.status) if accept == _PAGE else not _is_no_file(response)
            if is_good or response.status == 401:  # an application may lock its owner out after failed logins
                break
            await asyncio.sleep(PAUSE_S)
            response = await self._follow(url, accept)
        return response

    async def _follow(self, url: URL, accept: str) -> _Response:
        for _ in range(MAX_REDIRECTS):
            async with self._slots:
                response = await self._get(url, accept)
            target = self._own(url, self._restored(url, response.location)) if response.location else None
            if target is None:
                return response
            url = target
        return _Response(url, LOOP)

    def _restored(self, url: URL, location: str) -> str:
        """Return a redirect's target as the rule `restore_prefix` gives it to the client."""
        prefix = prefix_of(self.service, url.raw_path)
        path = location.removeprefix(str(url.origin()))
        lacks_prefix = path.startswith("/") and not path.startswith("//") and prefix_of(self.service, path) != prefix
        return prefix + path if self.service.restore_prefix and lacks_prefix else location

    async def _get(self, url: URL, accept: str) -> _Response:
        service = self.service
        host = url.raw_authority.rpartition("@")[2]
        prefix = prefix_of(service, url.raw_path) if service.strip_path else ""
        path = f"/{url.raw_path_qs.removeprefix(prefix).removeprefix('/')}"
        headers = self._headers(url, accept, prefix)
        host = headers.pop("host", host)
        if service.protocol == "h2":  # aiohttp does not speak it, so the status is all that is learnt
            request = {"method": "GET", "path": path, "host": host, "port": None, "timeout_s": self.within_s}
            asking = service.model_copy(update={"check": service.check.model_copy(update=request)})
            return _Response(url, await status_of(self.server, asking, headers))
        try:
            return await self._get_by_h1(url, path, {"host": host, **headers})
        except aiohttp.ClientError, OSError, ValueError:
            return _Response(url, NO_RESPONSE)

    def _headers(self, url: URL, accept: str, prefix: str) -> dict[str, str]:
        cookies = self._cookies.filter_cookies(url).values()
        of_rules = {name.lower(): value for name, value in self.service.request_headers.items()}
        headers = {
            "user-agent": "rosterd-deploy",
            "accept": accept,
            "accept-encoding": "identity",
            "cookie": "; ".join(f"{each.key}={each.coded_value}" for each in cookies),
            # An address for documentation. An application may trust the balancer's own more than a visitor's.
            "x-forwarded-for": "192.0.2.1",
            "x-real-ip": "192.0.2.1",
            "x-forwarded-host": "" if "host" in of_rules else url.host_port_subcomponent or "",
            "x-forwarded-proto": url.scheme,
            "x-forwarded-port": str(url.port),
            "x-forwarded-prefix": prefix,
            **of_rules,
        }
        return {name: value for name, value in headers.items() if value}

    async def _get_by_h1(self, url: URL, path: str, headers: dict[str, str]) -> _Response:
        tls = self.service.server_tls
        began_at = time.monotonic()
        origin = URL.build(scheme="https" if tls else "http", host=str(self.server.address), port=self.server.port)
        timeout = aiohttp.ClientTimeout(total=self.within_s, ceil_threshold=self.within_s + 1)
        async with (
            aiohttp.ClientSession(timeout=timeout, max_field_size=MAX_HEADER_BYTES) as session,
            session.get(
                URL(f"{origin}{path}", encoded=True),
                headers=headers,
                allow_redirects=False,
                ssl=await tls_context(tls, "h1") if tls else True,
                server_hostname=tls.name if tls else None,
            ) as response,
        ):
            self.slowest_s = max(self.slowest_s, time.monotonic() - began_at)
            self._cookies.update_cookies(response.cookies, url)
            if 300 <= response.status < 400:
                return _Response(url, response.status, response.headers.get("location", ""))
            html = await _start_of(response) if response.content_type == "text/html" else None
            return _Response(url, response.status, html=html)


async def _start_of(response: aiohttp.ClientResponse) -> str:
    body = bytearray()
    with contextlib.suppress(TimeoutError):  # a page may stream without end
        while len(body) < MAX_PAGE_BYTES and (part := await response.content.readany()):
            body += part
    return body.decode(errors="replace")


def _is_no_file(response: _Response) -> bool:
    """A script that is only labelled as HTML runs all the same."""
    return not is_served(response.status) or (response.html or "").lstrip("\ufeff \t\r\n").startswith("<")
