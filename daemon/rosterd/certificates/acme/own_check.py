"""Whether a name leads to a balancer with our account key: an http-01 validation that costs none of the CA's limits.

Members may choose the name, and so the address. Each request therefore has a fixed path, also after a redirect. It goes
to port 80 or 443, and to no link-local address, and nothing of its response is shown but the status.
"""

import asyncio
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from http import HTTPStatus
from ipaddress import ip_address
from typing import Final
from urllib.parse import SplitResult, urljoin, urlsplit

import aiohttp

from rosterd import __version__
from rosterd.certificates.acme.resolver import LookupFailed, addresses_of, resolver_for

RESPONSE_WITHIN_S: Final = 5.0
MAX_ADDRESSES: Final = 6
"""Of each family."""
MAX_BODY: Final = 256
MAX_REDIRECTS: Final = 10
"""As for Let's Encrypt."""

_CHALLENGES: Final = "/.well-known/acme-challenge/"
_PORTS: Final = {"http": 80, "https": 443}
_REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})


@dataclass(frozen=True, slots=True)
class _Response:
    status: int
    location: str
    body: bytes


class _DeadEnd(Exception):
    """The text says where a redirect leads instead of to a balancer."""


async def check(name: str, thumbprint: str, resolvers: Sequence[str]) -> str:
    """Return what is wrong with a name, and what to do; empty if the CA should be able to validate it."""
    try:
        addresses = await addresses_of(resolver_for(resolvers), name)
    except LookupFailed as error:
        return f"{name} cannot be looked up, since {error}: check its DNS record, and acme.resolvers"
    if not addresses:
        return f"{name} does not resolve: check its DNS record"
    ipv4 = [each for each in addresses if ":" not in each][:MAX_ADDRESSES]
    ipv6 = [each for each in addresses if ":" in each][:MAX_ADDRESSES]
    found = await asyncio.gather(*(_problem_at(each, name, thumbprint, resolvers) for each in (*ipv4, *ipv6)))
    if problem := next(filter(None, found), ""):
        return problem
    if "" in found:  # an address without a response may be IPv6, which many containers lack
        return ""
    remedy = "check its DNS record and the firewall"
    if not ipv4:
        remedy += ", and that proxy.http_bind has [::]:80"
    return f"{name} leads to {addresses[0]}, where port 80 does not respond: {remedy}"


async def _problem_at(address: str, name: str, thumbprint: str, resolvers: Sequence[str]) -> str | None:
    """Return what is wrong with one address of a name; empty if nothing is, and None if it does not respond."""
    other_server = f"{name} leads to {address}, which is not one of these balancers: check its DNS record"
    if _is_forbidden(address):
        return other_server
    token = secrets.token_urlsafe(32)
    url = urlsplit(f"http://{name}{_CHALLENGES}{token}")
    response = await _get(url, address)
    if response is None:
        return None
    if response.status in _REDIRECTS:
        try:
            response = await _follow(response, url, address, resolvers)
        except _DeadEnd as end:
            remedy = f"if that is your CDN, let it pass {_CHALLENGES} on to port 80; if not, check the DNS record"
            return f"{name} leads to {address}, which redirects the challenge {end}: {remedy}"
    if response.status != HTTPStatus.OK or not response.body.startswith(f"{token}.".encode()):
        return other_server
    if response.body != f"{token}.{thumbprint}".encode():
        return f"{name} leads to a balancer with another account key, at {address}: give all balancers one key"
    return ""


async def _follow(redirect: _Response, url: SplitResult, address: str, resolvers: Sequence[str]) -> _Response:
    """Return the response with the status 200 that a redirect leads to. Raises `_DeadEnd`."""
    try:
        async with asyncio.timeout(2 * RESPONSE_WITHIN_S):
            for _ in range(MAX_REDIRECTS):
                target = _target(url, redirect.location)
                if target.netloc != url.netloc:
                    address = await _address_of(target.netloc, resolvers)
                response = await _get(target, address)
                if response is None:
                    raise _DeadEnd(f"to port {_PORTS[target.scheme]}, where the connection fails")
                if response.status == HTTPStatus.OK:
                    return response
                if response.status not in _REDIRECTS:
                    raise _DeadEnd(f"to a URL that responds with {response.status}")
                redirect = response
                url = target
    except TimeoutError:
        raise _DeadEnd("to a URL that does not respond in time") from None
    raise _DeadEnd("in a loop")


def _target(url: SplitResult, location: str) -> SplitResult:
    """Return the URL with the scheme and the host of a redirect. Raises `_DeadEnd` if its path or port is another."""
    try:
        target = urlsplit(urljoin(url.geturl(), location))
        has_usual_port = target.scheme in _PORTS and target.port in {None, _PORTS[target.scheme]}
    except ValueError:
        raise _DeadEnd("to an invalid URL") from None
    if not (target.hostname and has_usual_port and target.path == url.path):
        raise _DeadEnd("to another path or port")
    return url._replace(scheme=target.scheme, netloc=target.hostname)


async def _address_of(name: str, resolvers: Sequence[str]) -> str:
    """Raises `_DeadEnd`."""
    try:
        addresses = await addresses_of(resolver_for(resolvers), name)
    except LookupFailed as error:
        raise _DeadEnd(f"to a name that cannot be looked up, since {error}") from None
    if not addresses or _is_forbidden(addresses[0]):
        raise _DeadEnd("to a name without a usable address")
    return addresses[0]


def _is_forbidden(address: str) -> bool:
    parsed = ip_address(address)
    parsed = getattr(parsed, "ipv4_mapped", None) or parsed
    return parsed.is_link_local or parsed.is_multicast or parsed.is_unspecified


async def _get(url: SplitResult, address: str) -> _Response | None:
    """Like a CA, this accepts any certificate: the name may have none yet."""
    at_address = url._replace(netloc=f"[{address}]" if ":" in address else address).geturl()
    headers = {"Host": url.netloc, "User-Agent": f"rosterd/{__version__}"}
    sni = url.netloc if url.scheme == "https" else None
    try:
        async with (
            asyncio.timeout(RESPONSE_WITHIN_S),
            aiohttp.ClientSession(auto_decompress=False, skip_auto_headers=["Accept-Encoding"]) as session,
            session.get(at_address, headers=headers, allow_redirects=False, ssl=False, server_hostname=sni) as response,
        ):
            body = b""
            while len(body) < MAX_BODY and not response.content.at_eof():
                body += await response.content.read(MAX_BODY)
    except aiohttp.ClientError, OSError, ValueError:  # also a timeout, and a host that no request can have
        return None
    return _Response(response.status, response.headers.get("Location", ""), body)
