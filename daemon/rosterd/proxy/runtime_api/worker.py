"""Polls of a worker, of all servers or of a few: commands and parsers.

Source: HAProxy's management guide, "Unix Socket commands".
"""

import csv
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from rosterd.errors import ProxyGarbled
from rosterd.model import (
    Action,
    AddProbe,
    Address,
    AddServer,
    AdminState,
    AgentCheck,
    IgnoreChecks,
    Running,
    RunningServer,
    ServerKey,
    SetState,
)
from rosterd.model.layered import with_changes
from rosterd.model.running import PROBE_PREFIX, CheckFailure, Probe, probe_id
from rosterd.model.steps import Steps, at_once
from rosterd.proxy.runtime_api.responses import check_ending, garbled, last_line, number, read_address
from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS, state_in_steps
from rosterd.proxy.runtime_api.stats import (
    FAILURES_BY_NAME,
    PASSED_NAMES,
    SHOW_SERVER_STAT,
    parse_queues,
    parse_sessions,
    probe_result,
)
from rosterd_node.shared.server_keywords import is_any_on, is_on

SHOW_INFO = "show info"
SHOW_EXACT_INFO = "show info float"

MARK = "rosterd:"
"""The prefix of `description` in rosterd's configurations; the config hash follows."""


OBSERVE = f"{SHOW_INFO};{SHOW_SERVERS}"
"""Both commands in one line, so that the same worker responds to both."""

OBSERVE_WITH_SESSIONS = f"{OBSERVE};{SHOW_SERVER_STAT}"

MAX_ASKED = 20
"""Maximum number of servers that are queried one by one; for more, all servers are read."""


def observation_of(servers: Collection[tuple[str, int]]) -> str:
    """Return the command for the observed state with the running requests of these servers, given by service and id.

    The command names no service: HAProxy would take the first proxy of that name, and that may be a frontend.
    """
    if len(servers) > MAX_ASKED:
        return OBSERVE_WITH_SESSIONS
    return ";".join((OBSERVE, *(f"show stat -1 4 {number}" for number in sorted({number for _, number in servers}))))


@dataclass(frozen=True, slots=True)
class Info:
    """The fields of `show info` that rosterd reads; `description` is empty if the configuration has none."""

    version: str
    pid: int
    description: str
    stopping: bool = False
    started_at: str = ""


def parse_observation(text: str) -> Running:
    """Parse the responses to the commands of `observation_of`, each of which ends with a blank line."""
    return at_once(observation_in_steps(text))


def observation_in_steps(text: str) -> Steps[Running]:
    info_text, blank, rest = text.lstrip("\n").partition("\n\n")
    if not blank:
        raise garbled(OBSERVE, last_line(text))
    servers_text, blank, stat_text = rest.lstrip("\n").partition("\n\n")
    servers_text += blank
    info = parse_info(info_text)
    state = yield from state_in_steps(servers_text)
    return Running(
        version=info.version,
        pid=info.pid,
        structure=structure_of(info),
        backends=state.backends,
        sessions=parse_sessions(stat_text) if stat_text.strip() else {},
        queued=parse_queues(stat_text),
        stopping=info.stopping,
        started_at=info.started_at,
        checking=state.checking,
        probes=state.probes,
        order=state.order,
    )


def structure_of(info: Info) -> str:
    """Return the config hash of the running configuration; empty if it has none."""
    return info.description.removeprefix(MARK) if info.description.startswith(MARK) else ""


_INFO_FIELDS = {
    key: re.compile(rf"(?m)^{key}:[ \t]*(.*?)[ \t]*$")
    for key in ("Version", "Pid", "description", "Stopping", "Uptime_sec", "BootTime_ms", "Start_time_sec")
}
"""`show info` has dozens of fields and is polled often, so the parser searches only for these."""


def parse_info(text: str) -> Info:
    """Parse the `Key: value` lines of `show info`."""
    return Info(
        version=_field(text, "Version"),
        pid=number(SHOW_INFO, _field(text, "Pid")),
        description=_value(text, "description"),
        stopping=_value(text, "Stopping") == "1",
        started_at=_value(text, "Start_time_sec"),
    )


def start_time(info: str) -> float | None:
    """Return the Unix time at which the worker began, by its answer to `SHOW_EXACT_INFO`; None if it has none."""
    try:
        return float(_value(info, "Start_time_sec"))
    except ValueError:
        return None


def max_age_s(info: str) -> float:
    """Return the longest time since the worker may have begun to read its files, by its answer to `show info`.

    The uptime is rounded down to seconds, and newer versions count the time of their start apart.
    """
    boot_ms = number(SHOW_INFO, _value(info, "BootTime_ms") or "0")
    return number(SHOW_INFO, _field(info, "Uptime_sec")) + 1 + boot_ms / 1000


def _value(text: str, key: str) -> str:
    found = _INFO_FIELDS[key].search(text)
    return found[1] if found else ""


def _field(text: str, key: str) -> str:
    value = _value(text, key)
    if not value:
        raise ProxyGarbled(f"HAProxy's answer to '{SHOW_INFO}' lacks {key}")
    return value


SHOW_SERVER = "show stat -1 4"

_NOT_CHECKED_YET = "INI"
_CHECK_RUNS = "* "
_NO_CHECK = "no check"
_STOPPING = "NOLB"
_OUT_BY_CHECK = frozenset({"DOWN", _STOPPING})
_CLEAR_STATES = _OUT_BY_CHECK | {"UP", "DRAIN"}
_COLUMNS = frozenset(
    {"pxname", "svname", "qcur", "scur", "status", "sid", "addr", "uweight", "tracked", "agent_status"}
)


class _Unclear(Exception):
    """A row of `show stat` does not determine its server's state."""


@dataclass(frozen=True, slots=True)
class PartialQuery:
    """A poll of a few servers by `show stat`; all others are taken from `before`.

    `show servers state` cannot select a server among thousands. The result equals that of a full poll, or there
    is none and the caller makes one. Periodic full polls find changes by others. `without_check` are servers just
    added without a health check. Every probe is read too; `new_probe_ids` are those that `before` lacks.
    """

    before: Running
    ids: Mapping[ServerKey, int]
    without_check: frozenset[ServerKey] = frozenset()
    new_probe_ids: frozenset[int] = frozenset()

    @classmethod
    def of(cls, before: Running, others: Iterable[ServerKey], actions: Sequence[Action] = ()) -> PartialQuery | None:
        """Return the query for the servers that these actions change, and for `others`.

        None if a full poll is needed: they are too many, or one has an agent check, tracks another, or is zeroed.
        """
        ids: dict[ServerKey, int] = {}
        without_check = set()
        for service, name in (*others, *((action.service, action.name) for action in actions)):
            known = before.backends.get(service, {}).get(name)
            if known is not None and (known.agent is not AgentCheck.NONE or known.zeroed_in):
                return None
            if known is not None:
                ids[service, name] = known.id
        for action in actions:
            if isinstance(action, IgnoreChecks):
                return None  # it is shown as one that has no check
            if isinstance(action, SetState) and action.state is AdminState.DRAIN:
                return None  # a server that is down is not shown as drained
            if isinstance(action, AddServer):
                if is_any_on(_NEEDING_MORE, action.options):
                    return None
                ids[action.service, action.name] = action.server.id
                if not is_on("check", action.options):
                    without_check.add((action.service, action.name))
        new_probe_ids = frozenset(probe_id(action.server.id) for action in actions if isinstance(action, AddProbe))
        are_few = 0 < len(ids) <= MAX_ASKED and len(before.probes) <= MAX_ASKED
        return cls(before, ids, frozenset(without_check), new_probe_ids) if are_few else None

    @property
    def question(self) -> str:
        ids = {*self.ids.values(), *self.new_probe_ids, *(probe.id for probe in self.before.probes.values())}
        return ";".join((SHOW_INFO, *(f"{SHOW_SERVER} {number}" for number in sorted(ids))))

    def running_by(self, text: str) -> Running | None:
        """Return the state by the response; None if a full poll is needed. Raises `ProxyGarbled`."""
        check_ending(SHOW_SERVER, text)
        info_text, *answers = (answer for answer in text.split("\n\n") if answer.strip())
        before = self.before
        info = parse_info(info_text)
        if (info.pid, structure_of(info)) != (before.pid, before.structure):
            return None
        found: dict[ServerKey, RunningServer] = {}
        sessions: dict[ServerKey, int] = {}
        probes: dict[ServerKey, Probe] = {}
        try:
            for row in (row for answer in answers for row in _rows(answer)):
                key = row["pxname"], row["svname"]
                if key[1].startswith(PROBE_PREFIX):
                    probes[key[0], key[1].removeprefix(PROBE_PREFIX)] = _probe(row)
                elif key in self.ids:
                    known = before.backends.get(key[0], {}).get(key[1])
                    has_no_check = key in self.without_check or (known and known.checked and not known.check_off)
                    found[key] = _server(row, known, has_no_check=bool(has_no_check))
                    sessions[key] = number(SHOW_SERVER, row["qcur"]) + number(SHOW_SERVER, row["scur"])
        except _Unclear:
            return None
        backends = dict(before.backends)
        for service in {service for service, _ in self.ids}:
            changes = {name: server for (of, name), server in found.items() if of == service}
            gone = [name for of, name in self.ids if of == service and name not in changes]
            backends[service] = with_changes(backends.get(service, {}), changes, gone)
        return replace(
            before,
            backends=backends,
            sessions=sessions,
            queued={},
            stopping=info.stopping,
            checking=None,
            probes=probes,
        )


_NEEDING_MORE = frozenset({"agent-check", "track"})
"""Server options whose effects `show stat` does not fully show."""


def _rows(answer: str) -> Iterator[Mapping[str, str]]:
    """Yield the rows of `show stat` by column. Text from servers is quoted there."""
    header, *rows = csv.reader(answer.strip().removeprefix("# ").splitlines())
    if not set(header) >= _COLUMNS:
        raise garbled(SHOW_SERVER, answer)
    return (dict(zip(header, row, strict=False)) for row in rows)


def _server(row: Mapping[str, str], before: RunningServer | None, *, has_no_check: bool) -> RunningServer:
    """Return a server by its row; it is the object from `before` if nothing has changed.

    HAProxy shows a server whose check is off like one that has none: `has_no_check` says that it is the latter.
    """
    status, _, _ = row["status"].partition(" ")
    check = row["check_status"]
    result = check.removeprefix(_CHECK_RUNS)
    is_running = result != check
    is_clear = result in PASSED_NAMES or result == _NOT_CHECKED_YET or (result in FAILURES_BY_NAME and not is_running)
    if row["status"] == _NO_CHECK and has_no_check:
        status = "UP"
        is_clear = True
    if row["tracked"] or row["agent_status"] or status not in _CLEAR_STATES or "(" in row["status"]:
        raise _Unclear
    if not is_clear or (status in _OUT_BY_CHECK and before is not None and before.state is not AdminState.READY):
        raise _Unclear  # a server that is down and in a drain is shown as one that is down
    host, _, port = row["addr"].rpartition(":")
    is_up = status not in _OUT_BY_CHECK
    is_checked = result != _NOT_CHECKED_YET
    server = RunningServer(
        name=row["svname"],
        id=number(SHOW_SERVER, row["sid"]),
        address=_address(host),
        port=number(SHOW_SERVER, port),
        weight=number(SHOW_SERVER, row["uweight"]),
        state=AdminState.DRAIN if status == "DRAIN" else AdminState.READY,
        up=is_up,
        checked=is_checked,
        checking=is_running and not is_checked,
        stopping=status == _STOPPING,
        check_failure=FAILURES_BY_NAME.get(result, CheckFailure.NONE),
        rising=status == "DOWN" and result not in FAILURES_BY_NAME,
    )
    return before if before == server else server


def _probe(row: Mapping[str, str]) -> Probe:
    host, _, port = row["addr"].rpartition(":")
    result = probe_result(row["check_status"].removeprefix(_CHECK_RUNS))
    return Probe(number(SHOW_SERVER, row["sid"]), _address(host), number(SHOW_SERVER, port), result)


def _address(text: str) -> Address:
    try:
        return read_address(text.strip("[]"))
    except ValueError:
        raise _Unclear from None
