"""Decides what a new HAProxy process gets from the old one, in a reload and in the replacement of a container. Pure.

The new process is as after a fresh start from its file, with these exceptions:

- Health. A server that a check or its agent keeps out stays out, if it has not moved and something can bring it back.
  A check that is off stays off, for a static server while its own line is unchanged.
  A new server waits for its first check: see `untried_rows`.
  So does a server that is down, after an edit of its check: see `edited_checks`.
  A server whose last check has passed keeps its whole `fall`, unless that check was edited.
- A manual state lasts while the server's own line is unchanged. A member's is in its line, except for a maintenance
  that is newer than the daemon's last poll.
- In a reload, a static server keeps a weight that was set on the socket, while its own line is unchanged.
  A member's server keeps only a weight of 0.
- A server with an unchanged host name keeps its last address if the name does not resolve, or if the name still lists
  it and the server is up or has a manual state. Otherwise it gets the first address. If it was down, it then waits for
  its checks, unless requests would fail meanwhile.
- A follow-up reload is nobody's edit, so it lets a `slowstart` go on, except for the servers whose ramp it is to end.

Each is a row of the server state file. A row always replaces the port of the line, and the health that a server has
from `track`. So rows are built from the new line, and a server whose line is uncertain gets none.

Sources: HAProxy's management guide, "show servers state"; `src/server_state.c`.
"""

from collections import defaultdict
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from rosterd.model import AdminState, RunningServer, ServerKey
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.config_text.server_definitions import (
    PORTS,
    Configuration,
    Endpoint,
    ServerDefinition,
    common_definition,
)
from rosterd.proxy.config_text.state_rows import (
    ADMIN_BITS,
    CONFIGURED,
    DISABLED_BY_LINE,
    FAILED,
    FORCED_DRAIN,
    FORCED_MAINT,
    HEALTHY,
    IGNORED,
    OFF_WHILE_OUT,
    OFF_WHILE_UP,
    UNTRIED,
    OpState,
    StateRow,
)
from rosterd.proxy.kept.edited_checks import gets_fresh_start, is_check_edited
from rosterd.proxy.kept.untried_rows import untried_rows
from rosterd.proxy.runtime_api.servers_state import HealthRow, health_rows, parse_servers_state

MAX_WITH_FULL_HEALTH: Final = 1000
"""In a file with more servers, the healthy ones get no row: each would cost the reload 0.08 ms."""


@dataclass(frozen=True, slots=True)
class OldProcess:
    """The running worker: its configuration, its response to `show servers state`, and the names of all backends.

    `polled` are its servers as the daemon knew them when it rendered the new configuration.
    """

    config: Configuration
    servers_state: str
    backend_names: Sequence[str] = ()
    polled: Mapping[str, Mapping[str, RunningServer]] = field(default_factory=dict)


class KeptRows(NamedTuple):
    """The rows of the state file, and how many servers they keep down. `backends` are the old worker's servers."""

    rows: Mapping[ServerKey, StateRow]
    kept_down: int
    backends: Mapping[str, Mapping[str, RunningServer]]


class Answer(NamedTuple):
    """The addresses of a host name, the preferred one first. If it `is_slow`, so would HAProxy's own lookup be."""

    addresses: Sequence[str]
    is_slow: bool = False


class AddressChange(NamedTuple):
    key: ServerKey
    name: str
    address: str


def names_to_resolve(new: Configuration) -> set[str]:
    """Return the host names for which a kept address would replace HAProxy's own lookup."""
    return {
        each.endpoint.host_name
        for definitions in new.servers.values()
        for each in definitions
        if each.endpoint and each.endpoint.host_name and not each.endpoint.is_srv_record
        if "last" in each.options.init_addr and "libc" in each.options.init_addr
    }


def kept_rows(  # noqa: PLR0913  keyword-only options
    old: OldProcess,
    new: Configuration,
    members: Container[ServerKey],
    resolved: Mapping[str, Answer],
    warm: Container[ServerKey] | None = None,
    *,
    keeping_weight: Container[ServerKey] = (),
    from_files: bool = False,
) -> KeptRows:
    """Return what a process that starts from `new` gets. Raises `ProxyGarbled`.

    The daemon itself restores the manual states of `members`. `resolved` has those `names_to_resolve` that resolve now.
    Only a follow-up reload has `warm`: the servers whose ramp it ends.
    """
    backends = parse_servers_state(old.servers_state)
    with_empty = {name: backends.get(name, {}) for name in (*backends, *old.backend_names)}
    rows = {row.key: row for row in untried_rows(with_empty, new)}
    serving = {name for name, shown in backends.items() if any(each.serves for each in shown.values())}
    keeps_fall = len(new.servers) <= MAX_WITH_FULL_HEALTH
    servers = list(_staying_servers(old, new, serving, new.servers if keeps_fall else keeping_weight))
    changes = {each.key: each.address for each in _address_changes(servers, members, resolved)}
    kept_down = 0
    for server in servers:
        is_off_kept = (
            server.shown.is_check_off
            and not from_files
            and (server.key in members or is_unedited(server.key, old.config, new))
        )
        row = _health_row(server, is_off_kept=is_off_kept)
        if server.key in changes and not server.shown.up and not _can_wait(server):
            row = None
        if row and row.check not in (IGNORED, OFF_WHILE_UP):
            kept_down += 1
        row = _with_manual_state(row or _ramp_row(server, warm) or rows.get(server.key), server, members)
        if server.key in members and _has_late_maintenance(server, old):
            row = _late_maintenance_row(row or server.plain_row, server)
        if server.key in keeping_weight:
            row = _with_weight(row, server)
        elif server.key in members and _is_zeroed(server, old):
            row = _with_zero(row or server.plain_row, server)
        row = _with_address(row, server, _answer_for(server, resolved), changes.get(server.key))
        if row is None and keeps_fall and server.key not in changes and _keeps_full_health(server):
            row = server.plain_row
        if row:
            rows[server.key] = row
    rows = {key: _with_tracked_health(row, rows, new) for key, row in rows.items()}
    return KeptRows(rows, kept_down, backends)


def with_down_rows(kept: KeptRows, keys: Collection[ServerKey], new: Configuration) -> KeptRows:
    """Let these new servers start as down."""
    lines = ((key, common_definition(new.servers.get(key, ()))) for key in keys)
    down = {key: StateRow(*key, line.endpoint.port, OpState.DOWN) for key, line in lines if line and line.endpoint}
    return kept._replace(rows={**kept.rows, **down})


def with_undone_states(kept: KeptRows, states: Collection[HealthRow], new: Configuration) -> KeptRows:
    """Add the weights and manual states that static servers had with their lines of `new`: see `undone_edits`."""
    rows = dict(kept.rows)
    for shown in states:
        line = common_definition(new.servers.get(shown.key, ()))
        if line and line.endpoint:
            server = _Server(shown, line, line.endpoint, new, new, backend_serves=False)
            if row := _with_weight(_with_manual_state(rows.get(shown.key), server, members=()), server):
                rows[shown.key] = row
    return kept._replace(rows=rows)


def address_changes(
    process: OldProcess, members: Container[ServerKey], resolved: Mapping[str, Answer]
) -> list[AddressChange]:
    """Return the servers to which a reload without an edit would give another address. Raises `ProxyGarbled`."""
    return list(_address_changes(list(_staying_servers(process, process.config)), members, resolved))


# --- which server is which ----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Server:
    """A server of both processes: what the old one shows of it, and its new line with that line's endpoint."""

    shown: HealthRow
    line: ServerDefinition
    endpoint: Endpoint
    old: Configuration
    new: Configuration
    backend_serves: bool
    """True if any server of its backend gets requests in the old process, also as a backup."""

    @property
    def key(self) -> ServerKey:
        return self.shown.key

    @property
    def old_lines(self) -> Sequence[ServerDefinition]:
        """Empty for a member that has joined since the file was written."""
        return self.old.servers.get(self.key, ())

    @property
    def has_moved(self) -> bool:
        if self.endpoint.socket and self.old_lines:  # HAProxy does not show the path
            return all(each.endpoint != self.endpoint for each in self.old_lines)
        return not _is_at(self.shown, self.endpoint)

    @property
    def is_known_up(self) -> bool:
        return self.shown.up and not self.has_moved

    @property
    def keeps_agent(self) -> bool:
        """True if the agent that has set a state can still end it."""
        if not (self.shown.has_agent and self.line.options.agent_check):
            return False
        before = [each.options.agent_endpoint for each in self.old_lines]
        return not before or self.line.options.agent_endpoint in before

    @property
    def plain_row(self) -> StateRow:
        """A row that starts the server as its line does, unless it is known to be up."""
        starts_down = self.line.options.init_state.endswith("down") and not self.is_known_up
        if starts_down and self.line.options.check:
            return StateRow(*self.key, self.endpoint.port, OpState.DOWN)
        return StateRow(*self.key, self.endpoint.port, OpState.RUNNING, HEALTHY)


def _staying_servers(
    old: OldProcess, new: Configuration, serving: Container[str] = (), also: Container[ServerKey] = ()
) -> Iterator[_Server]:
    """Yield the servers that may have something to keep, and whose new line is certain."""
    for shown in health_rows(old.servers_state, also):
        lines = new.servers.get(shown.key, ())
        if len(lines) > 1 and is_unedited(shown.key, old.config, new) and old.config.conditions <= new.conditions:
            lines = [each for each in lines if _may_have_made(each, shown)]  # `.if` chooses as before
        line = common_definition(lines)
        if line and line.endpoint and shown.server != WAIT_SERVER:
            server = _Server(shown, line, line.endpoint, old.config, new, shown.backend in serving)
            if not (line.has_variable_endpoint and _is_misread(server)):
                yield server


def _is_misread(server: _Server) -> bool:
    """True if HAProxy has made something else of the old line than rosterd does, which casts doubt on the new one."""
    return server.has_moved and not any(_is_at(server.shown, each.endpoint) for each in server.old_lines)


def is_unedited(key: ServerKey, old: Configuration, new: Configuration) -> bool:
    """True if the server's own lines have the same words, and no variable has changed their endpoint."""
    before, after = ({(each.words, each.endpoint) for each in config.servers.get(key, ())} for config in (old, new))
    return before == after


def _may_have_made(line: ServerDefinition, shown: HealthRow) -> bool:
    has_agent_check = shown.has_agent or shown.is_agent_off
    has_its_checks = line.options.check == shown.has_check and line.options.agent_check == has_agent_check
    return has_its_checks and _is_at(shown, line.endpoint)


def _is_at(shown: HealthRow, endpoint: Endpoint | None) -> bool:
    if endpoint is None:
        return False
    if endpoint.is_srv_record:  # DNS has the port
        return _has_name_of(shown, endpoint)
    has_host = _has_name_of(shown, endpoint) if endpoint.host_name else shown.address == endpoint.address
    return has_host and shown.port % PORTS == endpoint.port


def _has_name_of(shown: HealthRow, endpoint: Endpoint) -> bool:
    return (shown.srv_record if endpoint.is_srv_record else shown.host_name).lower() == endpoint.host_name


# --- health -------------------------------------------------------------------------------------------------------


def _health_row(server: _Server, *, is_off_kept: bool = False) -> StateRow | None:
    """Return the row of a server that gets no traffic by its checks, or whose check is off."""
    shown = server.shown if server.keeps_agent else _without_agent(server.shown)
    if shown.in_maintenance or server.has_moved:  # a server in maintenance is stopped, whatever its health
        return None
    row = StateRow(*server.key, server.endpoint.port, OpState.RUNNING, FAILED, age_s=shown.age_s)
    if shown.has_agent:
        admin_bits = ADMIN_BITS[shown.out_by_agent]
        row = row._replace(admin_bits=admin_bits, weight=shown.weight, initial_weight=shown.initial_weight)

    keeps_check = shown.has_check and server.line.options.check
    stays_out = not shown.up and _can_come_up(server)
    is_out_by_agent = _is_out_by_agent(shown)
    awaits_first_check = keeps_check and shown.weight == 0 and shown.never_checked and not is_out_by_agent
    is_forced_up = shown.ignores_check and shown.up
    if keeps_check and (is_off_kept or is_forced_up) and (stays_out or not is_out_by_agent):
        return _row_without_check(row, server)
    if stays_out and shown.stopping:
        return row._replace(op_state=OpState.STOPPING, check=UNTRIED if shown.never_checked else FAILED)
    if stays_out or awaits_first_check:
        return _down_row(row, server)
    if is_out_by_agent:
        return row  # it returns with the agent's next response, without `rise` checks
    return None


def _row_without_check(row: StateRow, server: _Server) -> StateRow | None:
    """Return the row of a server whose check an operator or panic mode has turned off."""
    shown = server.shown
    if not shown.up:
        return row._replace(op_state=OpState.STOPPING if shown.stopping else OpState.DOWN, check=OFF_WHILE_OUT)
    if shown.ignores_check and not shown.weight:
        return None
    check = IGNORED if shown.ignores_check else OFF_WHILE_UP
    return StateRow(*server.key, server.endpoint.port, OpState.RUNNING, check, age_s=shown.age_s)


def _keeps_full_health(server: _Server) -> bool:
    """Without a row, one failed check takes a server down. That is right only if it is failing, or its check is new."""
    shown, options = server.shown, server.line.options
    is_sound = server.is_known_up and shown.has_passed
    has_only_check = options.check and not (options.agent_check or options.disabled or shown.has_agent)
    return is_sound and has_only_check and not is_check_edited(server.key, server.old, server.new)


def _down_row(row: StateRow, server: _Server) -> StateRow:
    """Return the row of a server that needs `rise` checks, or only one if its check was edited."""
    if gets_fresh_start(server.key, server.old, server.new, backend_serves=server.backend_serves):
        return row._replace(op_state=OpState.STOPPING, check=UNTRIED)
    return row._replace(op_state=OpState.DOWN)


def _can_come_up(server: _Server) -> bool:
    """True if a check of its own has taken the server out, and a check of the new line would bring it back."""
    shown = server.shown
    if server.line.options.check:
        return shown.has_check or shown.has_agent
    # An agent may send only weights, which would never end the result of a removed health check.
    return server.keeps_agent and not shown.has_check


def _is_out_by_agent(shown: HealthRow) -> bool:
    """True if the server's agent has answered drain, maintenance or 0%. An agent may answer it only once."""
    return shown.has_agent and (shown.out_by_agent is not AdminState.READY or shown.weight == 0 < shown.initial_weight)


def _without_agent(shown: HealthRow) -> HealthRow:
    in_maintenance = shown.in_maintenance or shown.out_by_agent is AdminState.MAINT
    return replace(shown, has_agent=False, out_by_agent=AdminState.READY, in_maintenance=in_maintenance)


def _with_tracked_health(row: StateRow, rows: Mapping[ServerKey, StateRow], new: Configuration) -> StateRow:
    """Give a row the health of the server at the end of its chain of `track`."""
    checked = rows.get(new.source_of_health(row.key))
    has_health = checked and (checked is row or checked.op_state is not OpState.STARTING)  # a ramp is no health
    return row._replace(op_state=checked.op_state if checked and has_health else OpState.RUNNING)


_MIN_RAMP_AGE_S = 2
"""HAProxy dates a row by one clock and judges it by another. It ends a ramp that seems to begin in the future."""


def _ramp_row(server: _Server, warm: Container[ServerKey] | None) -> StateRow | None:
    """Return the row by which a `slowstart` goes on. HAProxy ends it all the same for a line with `rise 1`."""
    shown = server.shown
    if warm is None or server.key in warm or not shown.is_ramping or not server.line.options.check:
        return None
    return StateRow(*server.key, server.endpoint.port, OpState.STARTING, age_s=max(shown.age_s, _MIN_RAMP_AGE_S))


# --- manual states ------------------------------------------------------------------------------------------------

_AS_ITS_LINE_SAYS = (0, DISABLED_BY_LINE | FORCED_MAINT)
_SET_ASIDE = FORCED_MAINT | FORCED_DRAIN


def has_own_state(shown: HealthRow) -> bool:
    """True if a command has set the server's weight or state."""
    has_manual_state = shown.admin_bits & (_SET_ASIDE | DISABLED_BY_LINE) not in _AS_ITS_LINE_SAYS
    return not shown.has_agent and (has_manual_state or shown.weight != shown.initial_weight)


def _with_manual_state(row: StateRow | None, server: _Server, members: Container[ServerKey]) -> StateRow | None:
    """Add the state that an operator has set. An `enable server` for a `disabled` line counts too."""
    shown = server.shown
    admin_bits = shown.admin_bits & (_SET_ASIDE | DISABLED_BY_LINE)
    if shown.has_agent:
        return row  # an agent check sets the same bits as a command
    if server.key in members:
        # The line has the state. The row only keeps the agent check off, which would end that state.
        needs_row = shown.is_agent_off and bool(admin_bits & FORCED_MAINT) and shown.weight > 0
        admin_bits = 0
    else:
        needs_row = admin_bits not in _AS_ITS_LINE_SAYS
    if not needs_row or not is_unedited(server.key, server.old, server.new):
        return row
    row = row or server.plain_row
    check = row.check._replace(agent_state=CONFIGURED if shown.is_agent_off else 0)
    # HAProxy drops the drain of a row whose initial weight is 0. Equal weights leave the server that of its line.
    return row._replace(admin_bits=admin_bits, check=check, weight=1, initial_weight=1)


def _with_weight(row: StateRow | None, server: _Server) -> StateRow | None:
    """Add a weight that was set on the socket. HAProxy drops it if `default-server` now gives another one."""
    shown = server.shown
    is_set = shown.weight != shown.initial_weight and not shown.has_agent
    would_lose_drain = shown.initial_weight == 0 and shown.admin_bits & FORCED_DRAIN
    if not is_set or would_lose_drain or not is_unedited(server.key, server.old, server.new):
        return row
    return (row or server.plain_row)._replace(weight=shown.weight, initial_weight=shown.initial_weight)


def _is_zeroed(server: _Server, old: OldProcess) -> bool:
    """True if an operator has set a member's weight to 0. The daemon's last poll has its former weight then."""
    shown = server.shown
    polled = old.polled.get(shown.backend, {}).get(shown.server)
    is_plain = not (shown.admin_bits & _SET_ASIDE or shown.has_agent or shown.is_agent_off or server.has_moved)
    return is_plain and not shown.weight and polled is not None and polled.weight > 0


def _with_zero(row: StateRow, server: _Server) -> StateRow:
    of_line = server.line.options.weight or "1"
    return row._replace(weight=0, initial_weight=int(of_line)) if of_line.isdecimal() else row


def _has_late_maintenance(server: _Server, old: OldProcess) -> bool:
    """True if an operator has disabled a member's server since the last poll, so that its new line lacks that.

    The daemon's own maintenance has weight 0, and one that it has seen and left out of the line is to end.
    """
    shown = server.shown
    polled = old.polled.get(shown.backend, {}).get(shown.server)
    is_disabled = bool(shown.admin_bits & FORCED_MAINT) and shown.weight > 0 and not shown.has_agent
    is_news = polled is not None and polled.state is not AdminState.MAINT and not server.line.options.disabled
    return is_disabled and is_news and not server.has_moved


def _late_maintenance_row(row: StateRow, server: _Server) -> StateRow:
    """Keep the weight of a server that was drained before, whose line has none: only with one is its state manual."""
    weight, initial_weight = (server.shown.weight, 0) if server.line.options.weight == "0" else (1, 1)
    return row._replace(admin_bits=FORCED_MAINT, weight=weight, initial_weight=initial_weight)


# --- addresses of host names --------------------------------------------------------------------------------------


def _address_changes(
    servers: Collection[_Server], members: Container[ServerKey], resolved: Mapping[str, Answer]
) -> Iterator[AddressChange]:
    """Yield the servers that give up their last address.

    The slots of a `server-template` share a name. None gets the address of another while the name has a free one:
    HAProxy's resolvers might otherwise move the healthy slot to the dead address.
    """
    answered = [(server, answer) for server in servers if (answer := _answer_for(server, resolved))]
    in_use = defaultdict[tuple[str, Endpoint], set[str]](set)
    for server, _ in answered:
        in_use[server.shown.backend, server.endpoint].add(str(server.shown.address))
    for server, answer in answered:
        last = str(server.shown.address)
        if last in answer.addresses and _is_alive_or_set_aside(server, members):
            continue
        taken = in_use[server.shown.backend, server.endpoint]
        first = next((each for each in answer.addresses if each == last or each not in taken), answer.addresses[0])
        if first != last:
            yield AddressChange(server.key, server.endpoint.host_name, first)


def _answer_for(server: _Server, resolved: Mapping[str, Answer]) -> Answer | None:
    """Return the addresses that HAProxy's own lookup would give a server which has a last one."""
    answer = resolved.get(server.endpoint.host_name)
    prefix = server.endpoint.prefix
    if answer is None or "libc" not in server.line.options.init_addr or not _has_address_from_its_name(server):
        return None
    addresses = [each for each in answer.addresses if not prefix.endswith("4" if ":" in each else "6")]
    return answer._replace(addresses=addresses) if addresses else None


def _is_alive_or_set_aside(server: _Server, members: Container[ServerKey]) -> bool:
    """True if it is up, or out for another reason than a failed check: a manual state, its agent, `disable-on-404`."""
    row = _with_manual_state(_health_row(server), server, members)
    if row is None:
        return server.is_known_up
    return server.is_known_up or row.op_state is OpState.STOPPING or bool(row.admin_bits & _SET_ASIDE)


def _can_wait(server: _Server) -> bool:
    """True if no request fails while the server awaits its checks: another one takes it, or it waits too."""
    return server.backend_serves or (server.shown.backend, WAIT_SERVER) in server.new.servers


def _with_address(row: StateRow | None, server: _Server, answer: Answer | None, other: str | None) -> StateRow | None:
    """Add the last address of an unchanged name, or the `other` one, so that the server needs no DNS to serve."""
    shown = server.shown
    if not _has_address_from_its_name(server):
        return row
    has_unknown_health = row is None and (other is not None or not server.is_known_up)
    if has_unknown_health and answer and not answer.is_slow:
        return None  # a row would vouch for that health, and HAProxy can look the name up itself
    row = (row or server.plain_row)._replace(address=other or str(shown.address))
    if server.endpoint.is_srv_record:
        return row._replace(port=shown.port, host_name=shown.host_name, srv_record=shown.srv_record)
    return row


def _has_address_from_its_name(server: _Server) -> bool:
    """True if a lookup for the new line could have given the running address, and that line accepts a last one."""
    shown = server.shown
    endpoint = server.endpoint
    if shown.address is None or not _has_name_of(shown, endpoint) or "last" not in server.line.options.init_addr:
        return False
    asks_for_other_family = endpoint.prefix.endswith("6" if shown.address.version == 4 else "4")
    was_fallback = any(str(shown.address) in each.options.init_addr for each in server.old_lines)
    return not (asks_for_other_family or was_fallback)
