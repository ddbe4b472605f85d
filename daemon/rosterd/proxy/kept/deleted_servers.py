"""Decides what becomes of the sticky clients of a static server that an edit deletes. Pure.

An entry has its server's name and id. If the name is gone, HAProxy takes the server with that id, which is the next
line's by then: perhaps a sorry server.

- The server's entries get the id 0, which no server has. They keep their name, so its clients return if the reload
  fails or the edit is undone. They also keep their counters and marks.
- Entries are found by name. The ids of idle clients are out of date after any edit that has shifted the lines.
- Each request writes the id again. So the old worker takes the server out first, where that harms nobody.
- A new server at the same address is the old one under another name. It gets the clients.

Source: `sticking_rule_find_target` and `process_store_rules` in HAProxy's `src/stream.c`.
"""

from collections import defaultdict
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from rosterd.model import AdminState, RunningServer, ServerKey
from rosterd.proxy.config_text.health_rules import backends_read_by_rules
from rosterd.proxy.config_text.kept_tables import kept_tables_by_backend
from rosterd.proxy.config_text.own_servers import declared_servers
from rosterd.proxy.config_text.server_definitions import Configuration, ServerDefinition
from rosterd.proxy.kept.marks import MAX_KEYS
from rosterd.proxy.runtime_api.tables import SERVER_ID, SERVER_KEY, Entry, clear_where, set_field

_NO_SERVER: Final = 0

Backends: TypeAlias = Mapping[str, Mapping[str, RunningServer]]


class Deleted(NamedTuple):
    backend: str
    name: str
    tables: Collection[str]
    successor: str
    """The new server at its address; empty if there is none."""
    stand_ins: Collection[str]
    """The servers that can take its clients in the old worker. It is empty if its maintenance could do harm there."""


class Renumbering(NamedTuple):
    commands: list[str]
    undo: list[str]


def deleted_servers(old: Configuration, new: Configuration, members: Container[ServerKey]) -> list[Deleted]:
    """Return the static servers that `new` lacks, of the backends whose stick tables the reload keeps."""
    tables = _tables_in_both(old.text, new.text)
    if not tables:
        return []
    declared = declared_servers(old.text)
    gone = (key for key in old.servers if key[0] in tables and key not in new.servers and key not in members)
    static = (key for key in gone if key in declared or old.servers[key][0].words[0] == "server-template")
    return [Deleted(*key, tables[key[0]], _successor(key, old, new), _stand_ins(key, old, new)) for key in static]


def to_take_out(deleted: Sequence[Deleted], backends: Backends) -> Iterator[tuple[Deleted, AdminState]]:
    """Yield the servers that the old worker is to put in maintenance, each with its state until then."""
    for server in deleted:
        running = backends.get(server.backend, {})
        shown = running.get(server.name)
        has_stand_in = any(_takes_new_clients(running[name]) for name in server.stand_ins if name in running)
        if shown and shown.up and shown.state is not AdminState.MAINT and has_stand_in and not server.successor:
            yield server, shown.state


def renumbering(
    table: str, entries: Sequence[Entry], deleted: Sequence[Deleted], old: Backends, new: Backends | None
) -> Renumbering:
    """Return the commands for one table. `new` is None before the reload, when no successor has an id yet."""
    ids = dict(_ids_by_server_key([each for each in deleted if table in each.tables], old, new))
    wrong = [entry for entry in entries if _id_for(entry, ids) != entry.fields.get(SERVER_ID)]
    named = [(entry.key, entry) for entry in wrong if entry.key][:MAX_KEYS]
    commands = [set_field(table, key, SERVER_ID, _id_for(entry, ids) or _NO_SERVER) for key, entry in named]
    undo = [set_field(table, key, SERVER_ID, entry.fields[SERVER_ID]) for key, entry in named]
    if len(named) < len(wrong):
        commands += [clear_where(table, SERVER_ID, f"eq {each}") for each in _ids_to_clear(entries, ids)]
    return Renumbering(commands, undo)


def _tables_in_both(running_text: str, text: str) -> Mapping[str, Collection[str]]:
    before = kept_tables_by_backend(running_text)
    after = kept_tables_by_backend(text)
    return {name: both for name in before.keys() & after.keys() if (both := before[name] & after[name])}


def _successor(key: ServerKey, old: Configuration, new: Configuration) -> str:
    endpoints = {line.endpoint for line in old.servers[key] if line.endpoint}
    added = ((each, lines) for each, lines in new.servers.items() if each[0] == key[0] and each not in old.servers)
    return next((name for (_, name), lines in added if any(line.endpoint in endpoints for line in lines)), "")


def _stand_ins(key: ServerKey, old: Configuration, new: Configuration) -> Collection[str]:
    """Return the active servers that stay; none if the maintenance would end sessions, or if anything reads it."""
    ends_sessions = any(_has_option(line, "shutdown-sessions") for line in old.servers[key])
    tracking = (each for each, lines in old.servers.items() if any(line.options.track for line in lines))
    is_tracked = any(old.source_of_health(each) == old.source_of_health(key) for each in tracking if each != key)
    if ends_sessions or is_tracked or key[0] in backends_read_by_rules(old.text):
        return ()
    staying = (each for each in old.servers if each[0] == key[0] and each in new.servers)
    return [each[1] for each in staying if not any(_has_option(line, "backup") for line in old.servers[each])]


def _has_option(line: ServerDefinition, word: str) -> bool:
    return word in line.words[3:] or word in line.proxy.server_defaults


def _takes_new_clients(server: RunningServer) -> bool:
    states = {server.state, server.out_by_agent, server.out_by_tracked}
    return server.up and not server.stopping and server.weight > 0 and states == {AdminState.READY}


def _ids_by_server_key(deleted: Sequence[Deleted], old: Backends, new: Backends | None) -> Iterator[tuple[str, str]]:
    """Yield each way in which an entry may name one of these servers, with the id that such an entry is to have."""
    for server in deleted:
        shown = old.get(server.backend, {}).get(server.name)
        if shown is None or (server.successor and new is None):
            continue
        successor = (new or {}).get(server.backend, {}).get(server.successor)
        wanted = str(successor.id if successor else _NO_SERVER)
        host = f"[{shown.address}]" if ":" in str(shown.address) else shown.address
        yield server.name, wanted
        yield f"{host}:{shown.port}", wanted
        if new is None:  # later on, this id is another server's
            yield _by_id(str(shown.id)), wanted


def _by_id(server_id: str | None) -> str:
    """Return what stands in for the name in an entry without one, as `set table` makes it."""
    return f"#{server_id}"


def _server_key_of(entry: Entry) -> str:
    name = entry.fields.get(SERVER_KEY, "-")
    return _by_id(entry.fields.get(SERVER_ID)) if name == "-" else name


def _id_for(entry: Entry, ids: Mapping[str, str]) -> str | None:
    return ids.get(_server_key_of(entry), entry.fields.get(SERVER_ID))


def _ids_to_clear(entries: Sequence[Entry], ids: Mapping[str, str]) -> list[str]:
    """Return the ids that only the clients of servers without a successor have."""
    wanted = defaultdict[str, set[str | None]](set)
    for entry in entries:
        wanted[entry.fields[SERVER_ID]].add(ids.get(_server_key_of(entry)))
    return [each for each, targets in wanted.items() if targets == {str(_NO_SERVER)} and each != str(_NO_SERVER)]
