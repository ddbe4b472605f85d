"""DNS lookups as a CA makes them: without /etc/hosts, search domains or a cache, and without blocking a thread."""

import asyncio
from collections.abc import Sequence
from typing import Final

import dns.asyncresolver
import dns.exception
import dns.nameserver
import dns.resolver

from rosterd.settings.acme import resolver_endpoint

LOOKUP_WITHIN_S: Final = 5.0


class LookupFailed(Exception):
    """The resolvers have not said whether a record exists; the text says why."""


def resolver_for(resolvers: Sequence[str]) -> dns.asyncresolver.Resolver:
    """Return a client of these resolvers, or else of the system's. Raises `LookupFailed`."""
    try:
        resolver = dns.asyncresolver.Resolver(configure=not resolvers)
    except dns.resolver.NoResolverConfiguration:
        raise LookupFailed("/etc/resolv.conf names no resolver") from None
    if resolvers:
        resolver.nameservers = [dns.nameserver.Do53Nameserver(*resolver_endpoint(each)) for each in resolvers]
    resolver.lifetime = LOOKUP_WITHIN_S
    return resolver


async def records_of(resolver: dns.asyncresolver.Resolver, name: str, kind: str) -> list[str]:
    """Return a name's records of one type, as text. Raises `LookupFailed`."""
    try:
        answer = await resolver.resolve(f"{name.rstrip('.')}.", kind, raise_on_no_answer=False)
    except dns.resolver.NXDOMAIN:
        return []
    except dns.exception.Timeout:
        raise LookupFailed("the resolver does not respond") from None
    except dns.exception.DNSException, OSError:
        raise LookupFailed("the resolver reports a failure") from None
    return sorted(record.to_text() for record in answer)


async def addresses_of(resolver: dns.asyncresolver.Resolver, name: str) -> list[str]:
    """Return a name's IPv4 and IPv6 addresses. Raises `LookupFailed` if a lookup has failed and none was found."""
    lookups = (records_of(resolver, name, kind) for kind in ("A", "AAAA"))
    results = await asyncio.gather(*lookups, return_exceptions=True)
    addresses = [address for each in results if isinstance(each, list) for address in each]
    errors = [each for each in results if isinstance(each, BaseException)]
    if errors and not addresses:
        raise errors[0]
    return addresses
