"""The Serf query for the digest of each service's rules. It is sent only when the rules of balancers differ.

A response has room for about 30 services, so they come in pages, in the order of their names. The payload is the last
name of the page before.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Final

from rosterd.errors import SerfError
from rosterd.serf.queries.balancer_query import InvalidPayload, digests_in, object_in, with_digests

QUERY: Final = "rosterd-rules"

WITHIN_S: Final = 2.0
"""For all pages; each takes a round of gossip."""

Ask = Callable[[str, bytes, Collection[str], float], Awaitable[Mapping[str, bytes]]]
"""`ask_balancers` of one agent."""


@dataclass(frozen=True, slots=True)
class RuleList:
    """The digests of a balancer's services that have rules. If it `is_cut`, those of the last names are missing."""

    digests: Mapping[str, str]
    is_cut: bool = False

    def covers(self, service: str) -> bool:
        """Return whether the list would have this service, if the service has rules."""
        return not self.is_cut or service <= max(self.digests, default="")


UNKNOWN: Final = RuleList({}, is_cut=True)


def page_of(digests: Mapping[str, str], payload: bytes) -> bytes:
    """Return the response to a query: the digests that follow the name in its payload."""
    last_name = payload.decode("ascii", "replace")
    following = {service: digest for service, digest in digests.items() if service > last_name}
    return with_digests({}, following)


async def read_lists(ask: Ask, names: Collection[str]) -> Mapping[str, RuleList]:
    """Return as much of each balancer's list as arrives in time."""
    lists = dict.fromkeys(names, UNKNOWN)

    async def read(name: str) -> None:
        while lists[name].is_cut:
            known = lists[name].digests
            last_name = max(known, default="")
            try:
                responses = await ask(QUERY, last_name.encode(), (name,), WITHIN_S)
                page = object_in(responses.get(name, b""))
                lists[name] = RuleList({**known, **digests_in(page)}, is_cut=page.get("c") == 1)
            except InvalidPayload, SerfError:
                return

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(WITHIN_S):
            await asyncio.gather(*map(read, names))
    return lists
