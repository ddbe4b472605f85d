"""HAProxy's server state file, by which health survives a reload and new servers wait for their first check.

Without it, a new worker regards every server as up until a check has failed.

- The file is written for one reload and emptied after it, so that a later start of HAProxy never reads stale health.
- It has only servers that get no traffic, and only if a check or an agent can bring them back. A row's state is "down",
  "stopping", or the agent's response: drain, maintenance or weight 0. A row has no address, and no weight, drain or
  maintenance of another origin: the configuration has those. Servers without a row start as they do without the file.
- A server whose check is ignored has a row too, which keeps the check off: a new worker would take all such servers out
  with their first checks.
- A static server with a manual state has a row with that state: see `manual_rows`.
- A static server with a host name has a row with its address, so that it needs no DNS to survive the reload.

Sources: HAProxy's management guide, "show servers state"; configuration manual, "server-state-file" and
"load-server-state-from-file"; `src/server_state.c`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from ipaddress import ip_address
from itertools import chain, groupby, pairwise

from rosterd.model import Address, AdminState, Options, RunningServer, ServerKey
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.config_text.lines import lines_with, may_be_named, section_texts, server_names, unquoted
from rosterd.proxy.config_text.parser import Section, sections_of
from rosterd.proxy.config_text.state_rows import (
    ADDRESS_FIELD,
    BACKEND_FIELD,
    FAILED,
    HEALTHY,
    IGNORED,
    SERVER_FIELD,
    UNTRIED,
    OpState,
    StateRow,
)
from rosterd.proxy.runtime_api.responses import Recent, read_address
from rosterd.proxy.runtime_api.servers_state import HealthRow, health_rows
from rosterd.services.servers import static_host

INIT_ADDR = "ROSTERD_INIT_ADDR"
"""The environment variable in the `init-addr` of static servers. Only `haproxy -c` gets it."""

_AGENT_CHECK = "agent-check"
_CHECKS = frozenset({"check", _AGENT_CHECK})
_FALL_1 = "fall 1"
"""Option and value. HAProxy has no state `stopping` for such a server: it would begin as down."""

_STARTS = frozenset({_AGENT_CHECK, "init-state", "disabled", "track", _FALL_1})
"""With one of these options, something else than the first health check decides how a server starts."""

_ENDED_BY = {"no-check": "check", "no-agent-check": _AGENT_CHECK, "enabled": "disabled"}


@dataclass(frozen=True, slots=True)
class CheckedServer:
    """A server with a check of its own, `agent-check` included: its endpoint, and whether it has an agent check.

    `starts_up` is true if a new worker sends it requests until a health check has failed, `is_out` if a new worker
    sends it none by its line.
    """

    endpoint: str
    has_agent: bool
    starts_up: bool = False
    is_out: bool = False
    kept_host: str = ""
    """Its host name, if a reload hands over the address."""
    location: tuple[Address, int] | None = field(init=False, compare=False)
    """Address and port; None if they cannot be compared, as those of a host name."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "location", _location(self.endpoint))


@lru_cache(maxsize=1)  # a reload asks three times
def checked_servers(text: str) -> Mapping[ServerKey, CheckedServer]:
    """Return all servers with a check of their own, static ones and those of `server-template` lines included."""
    sections = (each for _, each in sections_of(text) if each.written.head.has_servers)
    return dict(chain.from_iterable(_CHECKED.results(sections)))


def _checked_in(section: Section) -> list[tuple[ServerKey, CheckedServer]]:
    found: list[tuple[ServerKey, CheckedServer]] = []
    for line, proxy in section.lines():
        match line.words:
            case ["server", _, endpoint, *options] | ["server-template", _, _, endpoint, *options]:
                checks = _checks(_default_checks(proxy.server_defaults), options)
            case _:
                continue
        if not _CHECKS.isdisjoint(checks):
            is_out = "disabled" in checks or ("weight", "0") in pairwise(options)
            host = (static_host(endpoint) or "") if INIT_ADDR in line.text else ""
            server = CheckedServer(endpoint, _AGENT_CHECK in checks, _STARTS.isdisjoint(checks), is_out, host)
            found += (((line.section.name, name), server) for name in server_names(line.words))
    return found


_CHECKED = Recent(_checked_in)


@lru_cache(maxsize=1)  # the servers of a section follow each other
def _default_checks(defaults: Options) -> frozenset[str]:
    return _checks(frozenset(), [unquoted(word) for word in defaults])


def _checks(before: frozenset[str], words: Sequence[str]) -> frozenset[str]:
    """Return which options that concern checks and the start hold after these words."""
    now = before
    for word, value in pairwise((*words, "")):
        if word == "fall":
            now = now | {_FALL_1} if value == "1" else now - {_FALL_1}
        elif word in _CHECKS or word in _STARTS:
            now |= {word}
        elif word in _ENDED_BY:
            now -= {_ENDED_BY[word]}
    return now


# --- new servers -------------------------------------------------------------------------------------------------

# A server that a reload adds or moves starts in the state `stopping`, so that it gets requests only after a check has
# passed, like one that is added at run time. Conditions:
#
# - Most of the servers that take the service's requests now must keep doing so. If the reload replaces them, or takes
#   them out by `weight 0` or `disabled`, the new ones have to serve at once.
# - Or no server takes them now, so that no request is lost to the check. But a new service may take over the routes of
#   another: its requests must be able to wait, and servers that it takes over keep serving.
# - The configuration has `max-spread-checks`. Without it, HAProxy may wait a whole interval before the first check.
# - The server has a health check and a literal address. Its line does not say how it starts (`disabled`, `init-state`,
#   `agent-check`, `track`), nor `fall 1`, with which it would need `rise` checks.

_SPREAD = "max-spread-checks"


def new_server_rows(backends: Mapping[str, Mapping[str, RunningServer]], text: str) -> str:
    """Return the rows of the state file for the servers that `text` has and `backends`, which run now, do not have.

    `backends` includes those without servers.
    """
    if not any(line.words[0] == _SPREAD for line in lines_with(text, _SPREAD)):
        return ""
    in_use = {(each.address, each.port) for servers in backends.values() for each in servers.values() if each.serves}
    rows = []
    for backend, found in groupby(checked_servers(text).items(), key=lambda item: item[0][0]):
        if "$" in backend:
            continue  # a row needs the name that HAProxy makes of the variable
        running, wanted = backends.get(backend, {}), {name: server for (_, name), server in found}
        new = [_row(backend, name, server) for name, server in wanted.items() if _is_new(running.get(name), server)]
        if not new:
            continue
        if any(server.serves for server in running.values()):
            can_wait = _most_stay(running, wanted)
        elif any(server.location in in_use for server in wanted.values()):
            can_wait = False
        else:
            can_wait = backend in backends or backend in _backends_that_wait(text)
        if can_wait:
            rows += new
    return "".join(rows)


@lru_cache(maxsize=1)
def _backends_that_wait(text: str) -> Collection[str]:
    lines = lines_with(text, WAIT_SERVER)
    return {line.section.name for line in lines if WAIT_SERVER in server_names(line.words)}


def _most_stay(running: Mapping[str, RunningServer], wanted: Mapping[str, CheckedServer]) -> bool:
    serving = [server for server in running.values() if server.serves]
    staying = [server for server in serving if _keeps_serving(server, wanted.get(server.name))]
    return len(staying) * 2 > len(serving)


def _keeps_serving(server: RunningServer, wanted: CheckedServer | None) -> bool:
    return wanted is not None and not wanted.is_out and not _moves(server, wanted)


def _is_new(running: RunningServer | None, wanted: CheckedServer) -> bool:
    return wanted.starts_up and (wanted.location is not None if running is None else _moves(running, wanted))


def _moves(running: RunningServer, wanted: CheckedServer) -> bool:
    return wanted.location is not None and wanted.location != (running.address, running.port)


def _location(endpoint: str) -> tuple[Address, int] | None:
    host, _, port = endpoint.rpartition(":")
    try:
        return read_address(host.strip("[]")), int(port)
    except ValueError:
        return None


def _row(backend: str, name: str, server: CheckedServer) -> str:
    port = server.endpoint.rpartition(":")[2]
    return StateRow(backend, name, port, OpState.STOPPING).line


# --- known servers -----------------------------------------------------------------------------------------------

NO_HEALTH = "1\n"
"""The content without a row: only the format's version. HAProxy 2.6 warns if the file is missing."""

_FILE = "server-state-file"
_LOAD = "load-server-state-from-file"

_SOCKETS = ("unix@", "abns@", "abnsz@")


def known_down(servers_state: str, text: str) -> str:
    """Return the content of the state file for a reload to `text`; `servers_state` is the running worker's answer.

    The content has the servers that a check or their agent keeps out, and those that were added at run time and have
    not passed their first check, if `text` has them with the same check, at the same address and port. Raises
    `ProxyGarbled`.
    """
    rows = [row for row in health_rows(servers_state) if _has_row(row)]
    checked = checked_servers(text) if rows else {}
    return NO_HEALTH + "".join(_lines(rows, checked))


def _lines(rows: Iterable[HealthRow], checked: Mapping[ServerKey, CheckedServer]) -> Iterator[str]:
    with_variables = {backend for backend, _ in checked if "$" in backend}
    for row in rows:
        sections = (row.backend, *(each for each in with_variables if may_be_named(each, row.backend)))
        servers = (checked.get((section, row.server)) for section in sections)
        found = next((each for each in servers if each and _is_at(row, each.endpoint)), None)
        if found is None:
            continue
        kept = row if found.has_agent else _without_agent(row)
        if _has_row(kept):
            yield _line(kept)


def _without_agent(row: HealthRow) -> HealthRow:
    """Return a row without the agent's state, for a text in which no agent could undo that state."""
    is_maintained = row.out_by_agent is AdminState.MAINT  # a row in any other maintenance was left out before
    return replace(row, has_agent=False, out_by_agent=AdminState.READY, in_maintenance=is_maintained)


def rows_in(content: str) -> dict[ServerKey, list[str]]:
    """Return the fields of each row of a state file."""
    return {(words[BACKEND_FIELD], words[SERVER_FIELD]): words for words in map(str.split, content.splitlines()[1:])}


def content_of(rows: Mapping[ServerKey, Sequence[str]]) -> str:
    return NO_HEALTH + "".join(f"{' '.join(words)}\n" for words in rows.values())


def servers_in(content: str) -> int:
    """Return the number of servers in the content of a state file that get no traffic."""
    return content.count("\n") - 1 - content.count(f" {IGNORED} ")


def _has_row(row: HealthRow) -> bool:
    return _gets_no_traffic(row) or (row.up and row.ignores_check and row.weight > 0 and not row.in_maintenance)


def _gets_no_traffic(row: HealthRow) -> bool:
    if row.in_maintenance:
        return False  # a server in maintenance is stopped, whatever its health
    return not row.up or _is_out_by_agent(row) or (row.weight == 0 and row.never_checked)


def _is_out_by_agent(row: HealthRow) -> bool:
    """True if the server's agent has answered drain, maintenance or 0%. An agent may answer it only once."""
    return row.has_agent and (row.out_by_agent is not AdminState.READY or row.weight == 0 < row.initial_weight)


def _line(row: HealthRow) -> str:
    if not _gets_no_traffic(row):
        return StateRow(row.backend, row.server, row.port, OpState.RUNNING, IGNORED, age_s=row.age_s).line
    return StateRow(
        row.backend,
        row.server,
        row.port,
        _op_state(row),
        check=UNTRIED if row.stopping and row.never_checked else FAILED,
        admin_state=row.out_by_agent,
        weight=row.weight if row.has_agent else 0,
        initial_weight=row.initial_weight if row.has_agent else 0,
        age_s=row.age_s,
    ).line


def _op_state(row: HealthRow) -> OpState:
    if row.stopping:
        return OpState.STOPPING
    # A server that only its agent keeps out comes back with the agent's next answer, without `rise` successful checks.
    return OpState.RUNNING if row.up and _is_out_by_agent(row) else OpState.DOWN


def _is_at(row: HealthRow, endpoint: str) -> bool:
    """True if the row describes the server at this endpoint: the same port, and the same address or host name.

    HAProxy reads the port from the row. A host that cannot be compared, such as a variable, counts as the same: at
    worst a server has to pass its checks first.
    """
    if "/" in endpoint or endpoint.startswith(_SOCKETS):
        return row.address == "-"
    host, port = _host_and_port(endpoint)
    if port != row.port:
        return False
    try:
        return ip_address(host) == ip_address(row.address)
    except ValueError:
        return row.host_name in ("-", host)


def _host_and_port(endpoint: str) -> tuple[str, str]:
    """Split an endpoint into host and port; the port is 0, as HAProxy shows it, if the server has none."""
    host, colon, port = endpoint.rpartition("@")[2].rpartition(":")
    return (host.strip("[]"), port) if colon else (port, "0")


# --- addresses of host names -------------------------------------------------------------------------------------


def kept_hosts(text: str) -> Mapping[ServerKey, str]:
    """Return the host name of each server whose address a reload hands over."""
    servers = checked_servers(text) if INIT_ADDR in text else {}
    return {key: server.kept_host for key, server in servers.items() if server.kept_host}


def with_addresses(
    content: str,
    backends: Mapping[str, Mapping[str, RunningServer]],
    hosts: Mapping[ServerKey, str],
    resolved: Mapping[str, Sequence[str]],
) -> str:
    """Return a state file with the last address of each of `hosts`, unless its name has `resolved` to others."""
    if not hosts:
        return content
    rows = rows_in(content)
    for (backend, name), host in hosts.items():
        server = backends.get(backend, {}).get(name)
        if server is None or server.address is None:
            continue
        last = str(server.address)
        addresses = resolved.get(host, (last,))
        as_without_row = StateRow(backend, name, str(server.port), OpState.RUNNING, HEALTHY).line
        rows.setdefault((backend, name), as_without_row.split())[ADDRESS_FIELD] = (
            last if last in addresses else addresses[0]
        )
    return content_of(rows)


# --- the configuration's lines ----------------------------------------------------------------------------------


def with_server_state(text: str, path: str) -> str:
    """Return the configuration with the lines that make HAProxy read the state file at `path`.

    A text with a state file directive of its own is returned unchanged.
    """
    if any(line.words[0] == keyword for keyword in (_FILE, _LOAD) for line in lines_with(text, keyword)):
        return text
    for_global = (
        "    # By rosterd: what was down before a reload stays down until its checks pass.\n"
        f"    {_FILE} {_quoted(path)}\n"
    )
    parts: list[str] = []
    for _, section in section_texts(text):
        heading, newline, rest = section.text.partition("\n")
        added = ""
        if newline and section.head.keyword == "global":
            added, for_global = for_global, ""
        elif newline and section.head.has_servers and section.head.name:
            added = f"    {_LOAD} global\n"
        parts += heading, newline, added, rest
    return "".join(parts)


def reads_server_state(text: str, path: str) -> bool:
    """True if HAProxy reads the state file at `path` when it starts from this text."""
    return any(tuple(line.words) == (_FILE, path) for line in lines_with(text, _FILE))


def _quoted(path: str) -> str:
    """Return the path, which may have blanks, as one quoted word of HAProxy's configuration."""
    return '"' + re.sub(r'(["\\$])', r"\\\1", path) + '"'
