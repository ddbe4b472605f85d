"""The results of health checks. No I/O.

`show servers state` has a number for each result, `show stat` a short name such as L4CON. Source: the enumeration
`healthcheck_status` of HAProxy, the same from 2.6 to 3.4.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from rosterd.model import ServerKey
from rosterd.model.running import CheckFailure
from rosterd.proxy.runtime_api.show_stat import SHOW_SERVER_STAT, stat_rows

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
PASSED_NAMES: Final = frozenset({"L4OK", "L6OK", "L7OK", "L7OKC", "PROCOK"})


def check_failure(status: int) -> CheckFailure:
    """Return why a health check failed, by `srv_check_status`."""
    return _BY_NUMBER.get(status, CheckFailure.NONE)


def status_question(ids: Iterable[int]) -> str:
    """Return the command for the HTTP status of the last check of these servers; `show servers state` lacks it."""
    return ";".join(f"show stat -1 4 {number}" for number in sorted(set(ids)))


def statuses_in(text: str) -> Mapping[ServerKey, str]:
    """Parse the answer to `status_question`; a check that is running has no status. Raises `ProxyGarbled`."""
    rows = stat_rows(SHOW_SERVER_STAT, text, texts=("pxname", "svname", "check_code"), numbers=("sid",))
    return {(service, server): code for service, server, code, _ in rows if code not in ("", "0")}
