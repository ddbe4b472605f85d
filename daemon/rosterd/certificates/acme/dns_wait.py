"""Whether a zone's authoritative servers have a TXT record. A resolver would remember that it was missing."""

import asyncio
from collections.abc import Sequence
from typing import Final

import dns.asyncquery
import dns.exception
import dns.flags
import dns.message
import dns.rdatatype

from rosterd.certificates.acme.ledger import Failure, Record, Scope
from rosterd.certificates.acme.resolver import LookupFailed, addresses_of, records_of, resolver_for

RESPONSE_WITHIN_S: Final = 3.0


async def servers_with(record: Record, resolvers: Sequence[str]) -> dict[str, bool]:
    """Return whether each server that responds has the record, by address. Raises `Failure` without the zone."""
    try:
        resolver = resolver_for(resolvers)
        servers = await records_of(resolver, record.zone, "NS")
    except LookupFailed:
        return {}
    if not servers:
        remedy = "write the zone as your DNS provider has it, or set acme.resolvers"
        raise Failure(f"acme.dns_zones: {record.zone} has no NS records: {remedy}", Scope.NAME)
    lookups = await asyncio.gather(*(addresses_of(resolver, each) for each in servers), return_exceptions=True)
    addresses = sorted({address for each in lookups if isinstance(each, list) for address in each})
    found = await asyncio.gather(*(_has(address, record) for address in addresses))
    return {address: has for address, has in zip(addresses, found, strict=True) if has is not None}


async def _has(address: str, record: Record) -> bool | None:
    """Return None without an authoritative response: the CA, too, would ask another server."""
    query = dns.message.make_query(record.name, "TXT", flags=0, use_edns=True)
    try:
        response, _ = await dns.asyncquery.udp_with_fallback(query, address, RESPONSE_WITHIN_S)
    except dns.exception.DNSException, OSError, EOFError:
        return None
    if not response.flags & dns.flags.AA:
        return None
    texts = (each for records in response.answer if records.rdtype == dns.rdatatype.TXT for each in records)
    return any(b"".join(each.strings) == record.value.encode() for each in texts)
