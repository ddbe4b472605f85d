"""Decides when one reload ends the `slowstart` of servers that have served before a restart of the container. Pure.

The container disables its stored servers, and each returns with its member and a passed check. HAProxy ramps up every
server that returns, and scales its `maxconn` too, so the whole fleet would have a fraction of its capacity. No command
ends a ramp, but a reload does.

- The reload waits for the other servers, up to `MAX_WAIT_S` after the first one. Those that come later ramp up.
- A server that fails a check has had an outage of its own, and ramps up as after any other.
"""

from collections.abc import Iterator
from math import inf
from typing import Final

from rosterd.model import AdminState, Reason, ReasonKind, Running, RunningServer, ServerKey
from rosterd.proxy.config_text.server_definitions import ServerDefinition, server_definitions
from rosterd.proxy.runtime_api.master import version_of
from rosterd_node.shared.server_keywords import value_of
from rosterd_node.shared.stored_servers import DISABLED, UNCONFIRMED

MEMBER_WAIT_S: Final = 2.0
"""How long after the last server's return the reload waits for another member."""
MAX_WAIT_S: Final = 10.0

_RAMPS_AT_EACH_START: Final = (3, 4)
"""From this version on, a reload would begin the ramp anew."""


class ReturningServers:
    def __init__(self) -> None:
        self.keys = frozenset[ServerKey]()
        """The servers with `slowstart` that served before the restart, and have not failed a check since."""
        self.due_at: float | None = None
        self._returned_at: dict[ServerKey, float] = {}
        self._ramping = 0
        """How many of them have returned and are ramping up."""

    def load_stored(self, text: str) -> None:
        """Read the servers from the file that the daemon finds at its start."""
        if UNCONFIRMED in text and "slowstart" in text:
            self.keys = frozenset(_ramping_at_return(text))

    def update_from(self, running: Running, now: float) -> None:
        """Record which servers have returned, and set the time of the reload."""
        if not self.keys:
            return
        is_over = not self._ramping and now >= self._deadline
        if is_over or version_of(running.version) >= _RAMPS_AT_EACH_START:
            self.end()
            return
        found = {key: each for key in self.keys if (each := running.backends.get(key[0], {}).get(key[1]))}
        self.keys -= {key for key, each in found.items() if each.check_failure}
        serving = {key for key, each in found.items() if each.serves and each.checked} & self.keys
        awaited = self.keys - serving
        self._returned_at = dict.fromkeys(serving, now) | self._returned_at
        self._ramping = sum(found[key].is_ramping for key in serving)
        if not self._ramping:
            self.due_at = None
        elif any(_is_being_checked(found[key]) for key in awaited if key in found):
            self.due_at = self._deadline
        else:
            last_return = max(self._returned_at.values())
            wait_s = MEMBER_WAIT_S if awaited else 0.0
            self.due_at = min(self._deadline, last_return + wait_s)

    @property
    def _deadline(self) -> float:
        return min(self._returned_at.values(), default=inf) + MAX_WAIT_S

    def reasons(self, now: float) -> tuple[Reason, ...]:
        """Return the reason for the reload, once that is due."""
        if self.due_at is None or now < self.due_at:
            return ()
        detail = f"ends the slowstart of servers that served before the restart: {self._ramping}"
        return (Reason(ReasonKind.SLOWSTART, detail),)

    def end(self) -> None:
        self.keys = frozenset()
        self.due_at = None


def _ramping_at_return(text: str) -> Iterator[ServerKey]:
    for key, lines in server_definitions(text, {}).items():
        if any(each.options.slowstart and _has_served(each) for each in lines):
            yield key


def _has_served(line: ServerDefinition) -> bool:
    """True if the container has disabled the line, and it had a weight until then."""
    options = line.words[3 : -len(DISABLED)]  # after `server NAME ADDRESS`
    added = line.words[-len(DISABLED) :]
    return tuple(added) == DISABLED and value_of("weight", options) not in ("", "0")


def _is_being_checked(server: RunningServer) -> bool:
    return server.state is AdminState.READY and (server.rising or not server.checked)
