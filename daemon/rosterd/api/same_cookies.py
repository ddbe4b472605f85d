"""Finds servers of different members with one `cookie`, as clones have with `cookie {{ server.node }}`.

HAProxy sends all clients with that cookie to the first of them. The servers of one member may share a cookie,
and so may a `backup`, which takes over the clients of the server that it stands in for.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, TypeAlias

from rosterd.api import schema
from rosterd.members.table import Table
from rosterd.model import ServerKey, Status, members_of
from rosterd.model.layered import changed_keys, with_changes
from rosterd_node.shared.server_keywords import is_on, value_of

MAX_LISTED: Final = 20

_Cookie: TypeAlias = tuple[str, str]
"""A service, and the value of `cookie`."""

SharedCookies: TypeAlias = Mapping[_Cookie, frozenset[str]]
"""The names of the servers, for each cookie that several have."""


class CookieIndex:
    """Follows the options of the members' servers. A join among thousands looks at one line."""

    def __init__(self) -> None:
        self.shared: SharedCookies = {}
        self._servers: Mapping[_Cookie, frozenset[str]] = {}
        self._options: Mapping[ServerKey, Sequence[str]] = {}

    def follow(self, options: Mapping[ServerKey, Sequence[str]]) -> Iterator[None]:
        """Update the index, yielding often. It is committed in the last step, so that updates may overlap."""
        before = self._options
        servers = self._servers
        shared = self.shared
        changes: dict[_Cookie, set[str]] = {}
        for key in changed_keys(before, options):
            service, name = key
            for lines, change in ((before, set[str].discard), (options, set[str].add)):
                if value := _cookie_in(lines.get(key, ())):
                    if (service, value) not in changes:
                        changes[service, value] = set(servers.get((service, value), ()))
                    change(changes[service, value], name)
            yield
        self._servers = _updated(servers, changes, least=1)
        self.shared = _updated(shared, changes, least=2)
        self._options = options


def _cookie_in(options: Sequence[str]) -> str:
    if "cookie" not in options or is_on("backup", options):
        return ""
    return value_of("cookie", options).strip("\"'")


def _updated(known: SharedCookies, changes: Mapping[_Cookie, set[str]], least: int) -> SharedCookies:
    kept = {cookie: frozenset(names) for cookie, names in changes.items() if len(names) >= least}
    return with_changes(known, kept, [cookie for cookie in changes if cookie in known and cookie not in kept])


def same_cookies_answer(shared: SharedCookies, table: Table) -> list[schema.SameCookie]:
    return list(islice(_of_alive_members(shared, table), MAX_LISTED))


def _of_alive_members(shared: SharedCookies, table: Table) -> Iterator[schema.SameCookie]:
    for (service, _), servers in sorted(shared.items()):
        entries = ((name, table.entries.get(name)) for name in members_of(servers))
        alive = sorted(name for name, entry in entries if entry and entry.status is Status.ALIVE)
        if len(alive) > 1:
            yield {"service": service, "members": alive[:MAX_LISTED], "members_total": len(alive)}
