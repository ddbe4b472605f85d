"""Judges by `show stat` whether a backend serves. Pure.

After a reload, a server is up before any check has run. So the verdict goes by each server's last check.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd.model.running import PROBE_PREFIX, WAIT_SERVER, is_internal_backend
from rosterd.proxy.runtime_api.stats import FAILURES_BY_NAME, PASSED_NAMES, SHOW_TRAFFIC, stat_rows

_WHOLE_BACKEND: Final = "BACKEND"
_ASKS_FOR_NO_REQUESTS: Final = "L7OKC"
"""The result of a 404 with `http-check disable-on-404`."""


@dataclass(frozen=True, slots=True)
class ServerHealth:
    """`status` and `check` are HAProxy's words, such as `UP 1/3` and `L7STS`. `check` is empty without a check."""

    name: str
    status: str
    check: str
    code: str = ""
    weight: int = 1
    is_backup: bool = False
    address: str = ""

    @property
    def has_failed(self) -> bool:
        return self.check in FAILURES_BY_NAME or self.check == _ASKS_FOR_NO_REQUESTS

    @property
    def serves(self) -> bool:
        """True if it takes requests, and its last check, if any, has not failed."""
        return self.status.startswith(("UP", "no check")) and self.weight > 0 and not self.has_failed

    @property
    def is_proven(self) -> bool:
        return self.serves and (not self.check or self.check in PASSED_NAMES)

    @property
    def may_come_up(self) -> bool:
        """True if it waits only for its own health checks."""
        is_out = self.status.startswith(("MAINT", "DRAIN")) or self.waits_for_others
        return bool(self.check) and not (is_out or self.has_failed)

    @property
    def waits_for_others(self) -> bool:
        """True if a name server or its agent keeps it out, as either may do just after a reload."""
        return self.status.endswith(("(resolution)", "(agent)"))


Backends = Mapping[str, Sequence[ServerHealth]]


def backends_in(text: str) -> Backends:
    """Return the servers of each backend, also of an empty one, from the response to `SHOW_TRAFFIC`."""
    backends: dict[str, list[ServerHealth]] = {}
    texts = ("pxname", "svname", "status", "check_status", "check_code", "addr")
    for backend, name, status, check, code, address, weight, backups in stat_rows(
        SHOW_TRAFFIC, text, texts=texts, numbers=("weight", "bck")
    ):
        servers = backends.setdefault(backend, [])
        if name not in (_WHOLE_BACKEND, WAIT_SERVER) and not name.startswith(PROBE_PREFIX):
            result = check.removeprefix("* ")
            servers.append(ServerHealth(name, status, result, code, int(weight), backups != "0", address))
    return {name: servers for name, servers in backends.items() if not is_internal_backend(name)}


def at_stake(before: Backends, after: Backends, exempt: Collection[str]) -> Backends:
    """Return the backends that served before and still exist, each with the servers of which one has to serve."""
    served = (name for name, servers in before.items() if any(each.serves for each in servers))
    return {name: _counting(before[name], after[name]) for name in served if name in after and name not in exempt}


def _counting(before: Sequence[ServerHealth], after: Sequence[ServerHealth]) -> Sequence[ServerHealth]:
    """Leave out the backup servers if they were not needed: such a server may only have an apology."""
    primaries = [each for each in after if not each.is_backup]
    return primaries if primaries and any(each.serves and not each.is_backup for each in before) else after


def is_down(servers: Sequence[ServerHealth], *, is_early: bool) -> bool:
    """Return whether no server serves, or is about to."""
    return not any(each.serves or each.may_come_up or (is_early and each.waits_for_others) for each in servers)


def lost_by_check(before: Sequence[ServerHealth], after: Sequence[ServerHealth]) -> list[str]:
    """Return the servers that served, still have their address and port, and now fail their check."""
    served = {(each.name, each.address) for each in before if each.serves}
    return [each.name for each in after if each.has_failed and (each.name, each.address) in served]


def why_down(servers: Sequence[ServerHealth]) -> str:
    """Return the cause in words."""
    if failed := next((each for each in servers if each.has_failed), None):
        cause = FAILURES_BY_NAME.get(failed.check, "unexpected status")
        code = "" if failed.code in ("", "0") else f" {failed.code}"
        return f"no server passes its health check ({failed.name}: {cause}{code})"
    if servers:
        return f"no server takes requests ({servers[0].name}: {servers[0].status})"
    return "it has no server"
