"""Parsers of `show stat`: check results, and the traffic of servers and services.

Counters restart at zero with each worker, unless `proxy.keep_counters` is set.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from rosterd.errors import ProxyGarbled
from rosterd.model import ServerKey
from rosterd.model.counters import Counters
from rosterd.model.running import CheckFailure, ProbeResult
from rosterd.proxy.runtime_api.responses import check_ending, garbled, number

SHOW_SERVER_STAT = "show stat -1 4 -1"
SHOW_BACKEND_STAT = "show stat -1 2 -1"

_TEXT = "([^,\n]*+)"
_NUMBER = "([0-9]{1,19})"
_SKIPPED = "[^,\n]*+"
"""The cells of a row: a text that is read, a number, and a cell that is not read."""


def parse_sessions(text: str) -> Mapping[ServerKey, int]:
    """Return the current requests of each (service, server) in `show stat`, queued ones included."""
    rows = stat_rows(SHOW_SERVER_STAT, text, texts=("pxname", "svname"), numbers=("qcur", "scur"))
    return {(service, server): int(queued) + int(running) for service, server, queued, running in rows}


def parse_queues(text: str) -> Mapping[str, int]:
    """Return the length of the queue of each backend that has a row of its own in `show stat`."""
    if ",BACKEND," not in text:
        return {}
    rows = stat_rows(SHOW_BACKEND_STAT, text, texts=("pxname", "svname"), numbers=("qcur",))
    return {backend: int(queued) for backend, name, queued in rows if name == "BACKEND"}


def parse_idle_times(text: str) -> Mapping[str, int]:
    """Return the seconds since the last session of each backend began: 0 while it has one, absent if it had none."""
    rows = stat_rows(SHOW_BACKEND_STAT, text, texts=("pxname", "lastsess"), numbers=("scur",))
    return {name: 0 if int(now) else int(last) for name, last, now in rows if int(now) or last.isdecimal()}


def stat_rows(command: str, text: str, *, texts: Sequence[str], numbers: Sequence[str]) -> Iterator[tuple[str, ...]]:
    """Yield the columns `texts` and `numbers` of each row of `show stat`, the numbers as digits."""
    check_ending(command, text)
    tables = StatTables(command, texts=texts, numbers=numbers)
    yield from tables.rows(text)
    tables.check_end()


class StatTables:
    """A streaming parser of `show stat` responses.

    Each response begins with its column names and ends with an empty line. Columns after the last wanted one,
    which can hold text from servers, are not parsed.
    """

    def __init__(self, command: str, *, texts: Sequence[str], numbers: Sequence[str]) -> None:
        """Read these columns, at least one of each kind."""
        self._command = command
        self._texts = texts
        self._numbers = numbers
        self._row: re.Pattern[str] | None = None  # as the last columns say; None between two answers
        self._places: tuple[int, ...] = ()

    def rows(self, lines: str) -> Iterator[tuple[str, ...]]:
        """Yield the columns of each row in the next complete lines, the numbers as digits. Raises `ProxyGarbled`."""
        at = 0
        while at < len(lines):
            if self._row is not None and (row := self._row.match(lines, at)):
                yield row.group(*self._places)
                at = row.end()
            else:
                end = lines.find("\n", at)
                line = lines[at:] if end < 0 else lines[at:end]
                self._begin_or_end(line)
                at += len(line) + 1

    def check_end(self) -> None:
        """Raise `ProxyGarbled` if the last response is truncated."""
        if self._row is not None or not self._places:
            raise ProxyGarbled(f"HAProxy's answer to '{self._command}' was cut short")

    def _begin_or_end(self, line: str) -> None:
        """Handle a header line, or the empty line that ends a response."""
        if not line:
            self._row = None
            return
        if self._row is not None:
            raise garbled(self._command, line)
        columns = line.removeprefix("# ").split(",")
        wanted = (*self._texts, *self._numbers)
        if not set(wanted) <= set(columns):
            raise garbled(self._command, line)
        kinds = dict.fromkeys(self._texts, _TEXT) | dict.fromkeys(self._numbers, _NUMBER)
        found = sorted(wanted, key=columns.index)
        cells = (kinds.get(column, _SKIPPED) for column in columns[: columns.index(found[-1]) + 1])
        self._row = re.compile(f"{','.join(cells)}(?:,[^\n]*)?\n")
        self._places = tuple(found.index(column) + 1 for column in wanted)


# Check results are numbers in `show servers state` and names such as L4CON in `show stat`. Source: HAProxy's
# enumeration `healthcheck_status`, the same from 2.6 to 3.4.

_FAILURES: Final = (
    (4, "HANA", CheckFailure.TRAFFIC),
    (5, "SOCKERR", CheckFailure.NO_SOCKET),
    (7, "L4TOUT", CheckFailure.CONNECT_TIMEOUT),
    (8, "L4CON", CheckFailure.REFUSED),
    (10, "L6TOUT", CheckFailure.TLS_TIMEOUT),
    (11, "L6RSP", CheckFailure.TLS),
    (12, "L7TOUT", CheckFailure.TIMEOUT),
    (13, "L7RSP", CheckFailure.RESPONSE),
    (17, "L7STS", CheckFailure.STATUS),
    (18, "PROCERR", CheckFailure.PROGRAM),
    (19, "PROCTOUT", CheckFailure.PROGRAM_TIMEOUT),
)

_BY_NUMBER: Final = {number: failure for number, _, failure in _FAILURES}
FAILURES_BY_NAME: Final = {name: failure for _, name, failure in _FAILURES}
_PASSED: Final = ((6, "L4OK"), (9, "L6OK"), (15, "L7OK"), (16, "L7OKC"), (20, "PROCOK"))
PASSED_NAMES: Final = frozenset(name for _, name in _PASSED)
_NAMES: Final = {str(number): name for number, name, *_ in (*_FAILURES, *_PASSED)}


def check_failure(status: int) -> CheckFailure:
    """Return why a health check failed, by `srv_check_status`."""
    return _BY_NUMBER.get(status, CheckFailure.NONE)


def probe_result(status: str) -> ProbeResult:
    """Return what the status of its last check, as a number or a name, means for a probe."""
    name = _NAMES.get(status, status)
    if name in PASSED_NAMES and name != "L7OKC":  # with `disable-on-404`, that server asks for no requests
        return ProbeResult.PASSED
    if name.endswith("TOUT"):
        return ProbeResult.TIMED_OUT
    return ProbeResult.PENDING


def status_question(ids: Iterable[int]) -> str:
    """Return the command for the HTTP status of the last check of these servers; `show servers state` lacks it."""
    return ";".join(f"show stat -1 4 {number}" for number in sorted(set(ids)))


def statuses_in(text: str) -> Mapping[ServerKey, str]:
    """Parse the response to `status_question`; a running check has no status. Raises `ProxyGarbled`."""
    rows = stat_rows(SHOW_SERVER_STAT, text, texts=("pxname", "svname", "check_code"), numbers=("sid",))
    return {(service, server): code for service, server, code, _ in rows if code not in ("", "0")}


_COLUMNS = ("stot", "eresp", "cli_abrt", "hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_other", "hrsp_4xx", "hrsp_5xx")


def counters_in(text: str) -> Iterator[tuple[ServerKey, Counters]]:
    """Yield the counters of each server in a response to `SHOW_SERVER_STAT`. Servers of TCP services have no statuses.

    Raises `ProxyGarbled`, possibly after some servers: the caller must discard those.
    """
    for service, server, *cells in stat_rows(
        SHOW_SERVER_STAT, text, texts=("pxname", "svname", *_COLUMNS), numbers=("scur",)
    ):
        sent, broken, aborted, *statuses, active = (number(SHOW_SERVER_STAT, cell or "0") for cell in cells)
        *_, status_4xx, status_5xx = statuses
        yield (service, server), Counters(sent, sum(statuses), status_5xx, broken, aborted, active, status_4xx)


SHOW_SERVICES = "show stat -1 2 -1"
"""The command for the backends (2) of all proxies: its response does not grow with the number of servers."""


@dataclass(frozen=True, slots=True)
class ServiceCounters:
    """What a service has done since its worker started.

    `client_errors` and `server_errors` are answers with 4xx and 5xx, HAProxy's own included; both are 0 for a TCP
    service. `retries` is the number of attempts that went to another server, or to the same one again. `mean_ms` is the
    mean time to the first byte of the last 1,024 answers. `active` are the requests in progress.
    """

    requests: int
    client_errors: int
    server_errors: int
    retries: int
    mean_ms: int
    active: int = 0


def service_counters_in(text: str) -> Mapping[str, ServiceCounters]:
    """Parse the response to `SHOW_SERVICES`, or one with a single server of each service. Raises `ProxyGarbled`."""
    rows = stat_rows(
        SHOW_SERVICES,
        text,
        texts=("pxname", "hrsp_4xx", "hrsp_5xx", "rtime"),
        numbers=("stot", "wretr", "wredis", "scur"),
    )
    return {
        service: ServiceCounters(
            int(requests),
            _optional(refused),
            _optional(failed),
            int(retried) + int(moved),
            _optional(mean),
            int(active),
        )
        for service, refused, failed, mean, requests, retried, moved, active in rows
    }


def _optional(text: str) -> int:
    """Return a number that HAProxy leaves out for TCP services."""
    return number(SHOW_SERVICES, text or "0")


# Traffic figures are for display only, and lack the connections that old workers still serve.

SHOW_TRAFFIC = "show stat -1 6 -1"
"""The command for the backends (2) and the servers (4) of all proxies."""

MAX_STAT_QUERIES = 100
"""Maximum number of servers that are asked for one by one: HAProxy searches for each among all of them."""

_WHOLE_SERVICE = "BACKEND"
"""The text in place of a server's name in the line of a backend; no server can have this name."""

_UNDER_WAY = "* "
"""The prefix of the last check's result while the next check runs."""

_TEXTS = ("pxname", "svname", "check_status")
_NUMBERS = ("scur", "qcur", "rate", "econ", "eresp", "lastchg")


class Figures(NamedTuple):  # ten thousand of them are made in a third of the time that a dataclass takes
    """The traffic of one server, or of a whole service.

    `sessions` is the number of current requests, `queue` of those that wait for a connection slot, `rate` of new ones
    in the last second. `errors` is the number of failed connections and answers since the worker's start, those that
    HAProxy retried on another server included, which no client noticed. `check` is the result of the last health check
    (`L7OK`), empty without one; `health_age_s` is the time for which the server has been up or down.
    """

    sessions: int
    queue: int
    rate: int
    errors: int
    check: str
    health_age_s: int


@dataclass(frozen=True, slots=True)
class Traffic:
    """The figures of each service, and of each (service, server)."""

    services: Mapping[str, Figures]
    servers: Mapping[ServerKey, Figures]


@dataclass(frozen=True, slots=True)
class Reading:
    """The result of a poll at `at` (monotonic seconds); without traffic, `error` is the reason."""

    at: float | None
    traffic: Traffic | None
    error: str

    def of_server(self, service: str, server: str) -> Figures | None:
        return self.traffic.servers.get((service, server)) if self.traffic else None

    def of_service(self, service: str) -> Figures | None:
        return self.traffic.services.get(service) if self.traffic else None


NOT_ASKED = Reading(None, None, "not asked")


def traffic_of(ids: Collection[int]) -> str:
    """Return the command for all services, and for the servers with these ids."""
    return ";".join((SHOW_SERVICES, *(f"show stat -1 4 {number}" for number in sorted(ids))))


def figures_in(text: str) -> Iterator[tuple[tuple[str, str | None], Figures]]:
    """Yield the figures in an answer to these commands; a whole service has None in place of a server's name.

    Raises `ProxyGarbled`, possibly after some figures: the caller must discard those.
    """
    return _figures(stat_rows(SHOW_TRAFFIC, text, texts=_TEXTS, numbers=_NUMBERS))


class TrafficAnswer:
    """A streaming parser of the response to `SHOW_TRAFFIC` or `traffic_of`."""

    def __init__(self) -> None:
        self._tables = StatTables(SHOW_TRAFFIC, texts=_TEXTS, numbers=_NUMBERS)
        self._services: dict[str, Figures] = {}
        self._servers: dict[ServerKey, Figures] = {}

    def read(self, lines: str) -> None:
        """Take the next complete lines. Raises `ProxyGarbled`."""
        for (service, server), figures in _figures(self._tables.rows(lines)):
            if server is None:
                self._services[service] = figures
            else:
                self._servers[service, server] = figures

    def traffic(self) -> Traffic:
        """Return all figures. Raises `ProxyGarbled` if the response was truncated."""
        self._tables.check_end()
        return Traffic(self._services, self._servers)


def _figures(rows: Iterable[tuple[str, ...]]) -> Iterator[tuple[tuple[str, str | None], Figures]]:
    for service, server, check, sessions, queue, rate, unconnected, unanswered, health_age_s in rows:
        errors = int(unconnected) + int(unanswered)
        result = check.removeprefix(_UNDER_WAY)
        figures = Figures(int(sessions), int(queue), int(rate), errors, result, int(health_age_s))
        yield (service, None if server == _WHOLE_SERVICE else server), figures
