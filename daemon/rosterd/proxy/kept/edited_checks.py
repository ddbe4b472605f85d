"""Decides which servers that are down need only one passed check after a reload, and not `rise` of them. Pure.

The result of a check that was edited says nothing about the new check: the edit may have undone a mistake. Such a
server starts in the state `stopping`, as a new one does. It stays down all the same:

- if another server of its backend serves, also as a backup. A large `rise` may be what keeps a former writer out;
- if it has sticky clients, whom HAProxy sends to a stopping server;
- if a rule reads its backend, since `srv_is_up` is true for a stopping server;
- if one of the last two holds for a server that tracks it.
"""

from rosterd.model import ServerKey
from rosterd.proxy.config_text.server_definitions import Configuration, ServerDefinition
from rosterd.proxy.kept.untried_rows import can_be_untried


def gets_fresh_start(key: ServerKey, old: Configuration, new: Configuration, *, backend_serves: bool) -> bool:
    """Return whether a server that is down in the process of `old` returns with its first check under `new`."""
    after = new.servers[key]
    if backend_serves or not is_check_edited(key, old, new):
        return False
    return all(each.options.check and can_be_untried(each) for each in after) and key not in new.deciding_for_routes


def is_check_edited(key: ServerKey, old: Configuration, new: Configuration) -> bool:
    before = old.servers.get(key, ())
    return bool(before) and set(map(_check_of, before)) != set(map(_check_of, new.servers[key]))


def _check_of(server: ServerDefinition) -> tuple[object, ...]:
    """Return all that decides whether a single check passes. `rise`, `fall` and the pace of checks do not."""
    lines = server.proxy.check_lines
    has_timeout = any(line.startswith("timeout check ") for line in lines)
    interval_as_timeout = "" if has_timeout else server.options.inter
    return lines, server.options.check_connection, interval_as_timeout
