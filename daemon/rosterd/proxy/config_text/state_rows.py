"""The format of a row in HAProxy's server state file. Pure.

A row has the 20 mandatory fields. HAProxy would take TLS and the ports of checks from the optional ones, and so undo
an edit of them.

Sources: HAProxy's management guide, "show servers state"; `src/server_state.c`.
"""

from enum import IntEnum
from typing import NamedTuple

from rosterd.model import AdminState, ServerKey

FORCED_MAINT = 1
DISABLED_BY_LINE = 4
FORCED_DRAIN = 8
"""Bits of `srv_admin_state`. HAProxy takes a row's maintenance only if the row agrees with the line on `disabled`."""

ADMIN_BITS = {AdminState.READY: 0, AdminState.MAINT: FORCED_MAINT, AdminState.DRAIN: FORCED_DRAIN}

CONFIGURED = 2
ENABLED = 4
"""Bits of `srv_check_state` and `srv_agent_state`."""

_STATUS_INITIAL = 1
_STATUS_BAD_RESPONSE = 17
_RESULT_UNKNOWN = 0
_RESULT_FAILED = 2
_RESULT_PASSED = 3
_FULL_HEALTH = 100
"""HAProxy lowers it to the maximum that `rise` and `fall` allow."""


class OpState(IntEnum):
    DOWN = 0
    STARTING = 1
    """In the ramp of `slowstart`, which began `age_s` ago."""
    RUNNING = 2
    STOPPING = 3
    """One check that passes ends this state."""


class Check(NamedTuple):
    """The fields of a server's checks, from `srv_check_status` to `srv_agent_state`."""

    status: int = _STATUS_INITIAL
    result: int = _RESULT_UNKNOWN
    health: int = 0
    state: int = CONFIGURED | ENABLED
    agent_state: int = 0

    def __str__(self) -> str:
        return " ".join(map(str, self))


UNTRIED = Check()
FAILED = Check(result=_RESULT_FAILED)
HEALTHY = Check(health=_FULL_HEALTH)
IGNORED = Check(_STATUS_BAD_RESPONSE, _RESULT_FAILED, _FULL_HEALTH, state=CONFIGURED)
"""A check that is off after it has failed."""
OFF_WHILE_UP = Check(result=_RESULT_PASSED, health=_FULL_HEALTH, state=CONFIGURED)
OFF_WHILE_OUT = Check(result=_RESULT_FAILED, state=CONFIGURED)


class StateRow(NamedTuple):
    """HAProxy reads `weight` only if `initial_weight` is that of the configuration, so the defaults change nothing."""

    backend: str
    server: str
    port: int
    op_state: OpState
    check: Check = UNTRIED
    admin_bits: int = 0
    weight: int = 0
    initial_weight: int = 0
    age_s: int = 0
    address: str = "-"
    host_name: str = "-"
    srv_record: str = "-"

    @property
    def key(self) -> ServerKey:
        return self.backend, self.server

    @property
    def line(self) -> str:
        """The row as HAProxy reads it. Without forced ids it finds the server by name, and "-" keeps its value."""
        backend_id = server_id = backend_id_forced = server_id_forced = 0
        return (
            f"{backend_id} {self.backend} {server_id} {self.server} {self.address} "
            f"{self.op_state} {self.admin_bits} {self.weight} {self.initial_weight} {self.age_s} "
            f"{self.check} {backend_id_forced} {server_id_forced} {self.host_name} {self.port} {self.srv_record}\n"
        )
