"""Parses `show servers state`: what HAProxy runs of each server, and its health."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache, partial

from rosterd.model import Address, AdminState, AgentCheck, RunningServer
from rosterd.model.layered import changed_keys, with_changes
from rosterd.proxy.runtime_api.responses import Recent, check_ending, garbled, number, read_address
from rosterd.proxy.runtime_api.stats import check_failure

BACKEND_ID = "be_id"
AGE = "srv_time_since_last_change"
STATUS = "srv_check_status"
RESULT = "srv_check_result"
CHECK = "srv_check_state"

NOT_CHECKED_YET = frozenset({"0", "1", "2"})
"""Values of `STATUS` before the first check has ended: unknown, initializing, started. Others stay during a check."""

_UNKNOWN, _PASSED = "0", "3"
_RUNS, _RESTS = "7", "6"
"""Values of `CHECK` for an enabled check that runs, and for one that waits for its next time."""


@dataclass(frozen=True, slots=True)
class _Response:
    """The normalized rows of a response, and their servers."""

    rows: Sequence[str] = ()
    backends: Mapping[str, Mapping[str, RunningServer]] = field(default_factory=dict)


class StateRows:
    """Parses only the rows that changed since the previous response; `parse` returns a row's backend and server.

    Unchanged rows give the same objects, and mappings share their entries, so later comparisons cost little.
    Thread-safe, because the previous response is replaced as one value.
    """

    def __init__(self, columns: Sequence[str], parse: Callable[[str], tuple[str, RunningServer]]) -> None:
        self._age, self._status, self._result, self._check = map(columns.index, (AGE, STATUS, RESULT, CHECK))
        self._id = columns.index(BACKEND_ID) if BACKEND_ID in columns else self._age
        self._last = max(self._id, self._age, self._status, self._result, self._check)
        self._parsed = Recent(parse)
        self._previous = _Response()

    def backends(self, lines: Sequence[str]) -> Mapping[str, Mapping[str, RunningServer]]:
        """Return the servers by backend and name."""
        last = self._previous
        rows = [self._normalized(line) for line in lines]
        if rows != last.rows:
            found: dict[str, dict[str, RunningServer]] = {}
            for service, server in self._parsed.results(rows):
                found.setdefault(service, {})[server.name] = server
            backends = {name: _sharing(last.backends.get(name, {}), servers) for name, servers in found.items()}
            self._previous = _Response(rows, backends)
            return backends
        return last.backends

    def _normalized(self, line: str) -> str:
        """Blank out the row's age, that a repeated check is running, and the id that a new service shifts."""
        words = line.split(" ", self._last + 1)
        if len(words) <= self._last:
            return line  # the parser refuses it
        words[self._age] = words[self._id] = "0"
        if (
            words[self._check] == _RUNS
            and words[self._result] == _UNKNOWN
            and words[self._status] not in NOT_CHECKED_YET
        ):
            words[self._check], words[self._result] = _RESTS, _PASSED
        return " ".join(words)


def _sharing(last: Mapping[str, RunningServer], servers: Mapping[str, RunningServer]) -> Mapping[str, RunningServer]:
    changed = changed_keys(last, servers)
    changes = {name: servers[name] for name in changed if name in servers}
    return with_changes(last, changes, changed - changes.keys())


SHOW_SERVERS = "show servers state"

_number = partial(number, SHOW_SERVERS)

_STATE_FORMAT = "1"
_STATE_COLUMNS = (
    AGE,
    "be_name",
    "srv_id",
    "srv_name",
    "srv_addr",
    "srv_op_state",
    "srv_admin_state",
    "srv_uweight",
    "srv_iweight",
    "srv_port",
    RESULT,
    STATUS,
    CHECK,
    "srv_agent_state",
)

_HEALTH_COLUMNS = (*_STATE_COLUMNS, "srv_fqdn")

# Bits of srv_admin_state. Maintenance: forced, inherited from a tracked server, without an address. Drain: forced,
# inherited. 0x04 is not among them: the file had the server disabled, and the bit stays set after `enable server`.
_UNRESOLVED = 0x20
_MAINT_BITS = 0x01 | 0x02 | _UNRESOLVED
_DRAIN_BITS = 0x08 | 0x10

# Bits that a server inherits from the server that it tracks (`track`), and loses when that server loses them.
_TRACKED_BITS = 0x02 | 0x10

# Bits that a server's agent sets (a command sets the same ones), and the bit of `disabled` in the file.
_AGENT_BITS = 0x01 | 0x08
_DISABLED_IN_FILE = 0x04

# Bits of srv_check_state: a check runs now, a check is configured, the check is enabled. Values of srv_check_result:
# no result yet, failed, and passed.
_CHECK_UNDER_WAY = 0x01
_CHECK_CONFIGURED = 0x02
_CHECK_ENABLED = 0x04
_CHECK_OFF_TEXT = str(_CHECK_CONFIGURED)
_CHECK_UNKNOWN = 0
_CHECK_FAILED = 2
_CHECK_PASSED = 3

# Values of srv_op_state with traffic: starting (slowstart) and running, but not stopped (0) or stopping (3).
_UP_STATES = frozenset({1, 2})
_UP_TEXTS = frozenset(map(str, _UP_STATES))
_STOPPED = 0
_STOPPING = 3


@dataclass(frozen=True, slots=True)
class HealthRow:
    """The health of one server with a check of its own, from a row of `show servers state`.

    `address` and `host_name` are "-" if the server has none; `age_s` is the time since its health changed. `up` and
    `stopping` are results of the checks: a stopping server (`disable-on-404`) gets only requests of known clients.
    `out_by_agent` is the state that the server's agent has set, and `in_maintenance` is any other maintenance.
    `ignores_check` is true for a server whose check is off after it has failed, so that the server takes traffic.
    `has_agent` is true if the agent check is on: then `weight` is the agent's part of `initial_weight`.
    """

    backend: str
    server: str
    address: str
    host_name: str
    port: str
    age_s: int
    up: bool
    stopping: bool
    in_maintenance: bool
    out_by_agent: AdminState
    never_checked: bool
    has_agent: bool
    weight: int
    initial_weight: int
    ignores_check: bool = False


def parse_servers_state(text: str) -> Mapping[str, Mapping[str, RunningServer]]:
    """Return the servers by backend and name; backends without servers are absent. Cached by `StateRows`."""
    header, lines = _state_table(text, _STATE_COLUMNS)
    return _known_rows(tuple(header)).backends(lines)


def checks_under_way(text: str) -> Mapping[str, Sequence[str]]:
    """Return the servers whose check is running, by backend. `StateRows` hides this, since it differs in each poll."""
    header, lines = _state_table(text, _STATE_COLUMNS)
    found: dict[str, list[str]] = {}
    for line in lines:
        if f" {_RUNS} " in line and (row := _state_row(header, line))[CHECK] == _RUNS:
            found.setdefault(row["be_name"], []).append(row["srv_name"])
    return found


@lru_cache(maxsize=1)
def _known_rows(columns: Sequence[str]) -> StateRows:
    """Return the process-wide cache for responses with these columns."""

    def parsed(line: str) -> tuple[str, RunningServer]:
        row = _state_row(columns, line)
        return row["be_name"], _server(row)

    return StateRows(columns, parsed)


def health_rows(text: str) -> Iterator[HealthRow]:
    """Yield the servers with their own check that get no traffic, or whose check is ignored.

    The other rows, possibly thousands, are skipped after reading four columns.
    """
    header, lines = _state_table(text, _HEALTH_COLUMNS)
    state, admin, weight, check = map(header.index, ("srv_op_state", "srv_admin_state", "srv_uweight", CHECK))
    last = max(state, admin, weight, check)
    for line in lines:
        words = line.split(" ", last + 1)
        is_in = words[last:] and words[state] in _UP_TEXTS and words[admin] == "0" != words[weight]
        if is_in and words[check] != _CHECK_OFF_TEXT:
            continue
        row = _state_row(header, line)
        has_check = _number(row["srv_check_state"]) & _CHECK_CONFIGURED
        if has_check or _number(row["srv_agent_state"]):
            yield _health(row)


def _state_table(text: str, columns: Iterable[str]) -> tuple[list[str], list[str]]:
    """Return the names of the columns, and the lines below them."""
    check_ending(SHOW_SERVERS, text)
    lines = [line for line in text.splitlines() if line]
    if len(lines) < 2 or lines[0] != _STATE_FORMAT or not lines[1].startswith("# "):
        raise garbled(SHOW_SERVERS, "\n".join(lines[:2]))
    header = lines[1][2:].split(" ")
    if not set(columns) <= set(header):
        raise garbled(SHOW_SERVERS, lines[1])
    return header, lines[2:]


def _state_row(header: Sequence[str], line: str) -> Mapping[str, str]:
    words = line.split(" ")
    if len(words) != len(header):
        raise garbled(SHOW_SERVERS, line)
    return dict(zip(header, words, strict=True))


def _health(row: Mapping[str, str]) -> HealthRow:
    op_state = _number(row["srv_op_state"])
    bits = _number(row["srv_admin_state"])
    agent = _agent(_number(row["srv_agent_state"]))
    state, out_by_agent = _states(bits, agent)
    return HealthRow(
        backend=row["be_name"],
        server=row["srv_name"],
        address=row["srv_addr"],
        host_name=row["srv_fqdn"],
        port=row["srv_port"],
        age_s=_number(row["srv_time_since_last_change"]),
        up=op_state in _UP_STATES,
        stopping=op_state == _STOPPING,
        in_maintenance=state is AdminState.MAINT,
        out_by_agent=out_by_agent,
        never_checked=row[STATUS] in NOT_CHECKED_YET,
        has_agent=agent is AgentCheck.ON,
        weight=_number(row["srv_uweight"]),
        initial_weight=_number(row["srv_iweight"]),
        ignores_check=row[CHECK] == _CHECK_OFF_TEXT and bool(check_failure(_number(row[STATUS]))),
    )


def _server(row: Mapping[str, str]) -> RunningServer:
    check_state = _number(row["srv_check_state"])
    has_check = bool(check_state & (_CHECK_CONFIGURED | _CHECK_ENABLED))
    result = _number(row["srv_check_result"])
    op_state = _number(row["srv_op_state"])
    # A check with a result that still runs has not changed its server yet: 3.2 and newer show that moment for one that
    # fails, and all versions for the first one that passes.
    is_to_come = result == _CHECK_FAILED or (result == _CHECK_PASSED and op_state == _STOPPING)
    is_open = result == _CHECK_UNKNOWN or (is_to_come and bool(check_state & _CHECK_UNDER_WAY))
    agent = _agent(_number(row["srv_agent_state"]))
    admin_bits = _number(row["srv_admin_state"])
    out_by_tracked = _admin_state(admin_bits & _TRACKED_BITS)
    state, out_by_agent = _states(admin_bits & ~_TRACKED_BITS, agent)
    weight, initial_weight = _number(row["srv_uweight"]), _number(row["srv_iweight"])
    if agent is AgentCheck.ON and weight == 0 < initial_weight and out_by_agent is AdminState.READY:
        out_by_agent = AdminState.DRAIN  # the agent's answer is 0%, or a percentage that rounds to 0
    failure = check_failure(_number(row["srv_check_status"]))
    only_check_decides = bool(check_state & _CHECK_ENABLED) and agent is AgentCheck.NONE and state is AdminState.READY
    return RunningServer(
        name=row["srv_name"],
        id=_number(row["srv_id"]),
        address=_address(row["srv_addr"]),
        port=_number(row["srv_port"]),
        weight=initial_weight if agent is AgentCheck.ON else weight,
        state=state,
        up=op_state in _UP_STATES and out_by_agent is out_by_tracked is AdminState.READY,
        checked=not (has_check and is_open),
        checking=is_open and bool(check_state & _CHECK_UNDER_WAY),
        check_off=has_check and not check_state & _CHECK_ENABLED,
        agent=agent,
        initial_weight=0 if agent is AgentCheck.NONE else initial_weight,
        out_by_agent=out_by_agent,
        out_by_tracked=out_by_tracked,
        stopping=op_state == _STOPPING,
        disabled_in_file=state is AdminState.MAINT and bool(admin_bits & _DISABLED_IN_FILE),
        check_failure=failure,
        rising=op_state == _STOPPED and only_check_decides and not failure,
        unresolved=bool(admin_bits & _UNRESOLVED),
    )


def _agent(bits: int) -> AgentCheck:
    if bits & _CHECK_ENABLED:
        return AgentCheck.ON
    return AgentCheck.OFF if bits & _CHECK_CONFIGURED else AgentCheck.NONE


def _states(bits: int, agent: AgentCheck) -> tuple[AdminState, AdminState]:
    """Return the state of a server without its agent, and the state that its agent has set.

    A command and the agent set the same bits. While the agent check is on, the agent overwrites a state set by a
    command as soon as its answer names another one, so these bits count as the agent's.
    """
    if agent is not AgentCheck.ON:
        return _admin_state(bits), AdminState.READY
    if bits & _DISABLED_IN_FILE:
        return AdminState.MAINT, AdminState.READY
    return _admin_state(bits & ~_AGENT_BITS), _admin_state(bits & _AGENT_BITS)


def _admin_state(bits: int) -> AdminState:
    if bits & _MAINT_BITS:
        return AdminState.MAINT
    return AdminState.DRAIN if bits & _DRAIN_BITS else AdminState.READY


def _address(text: str) -> Address | None:
    try:
        return read_address(text)
    except ValueError:
        # A server on a unix socket, or with a name that did not resolve, has no address.
        return None
