"""Tells when only a reload can make a silent worker respond again. Pure."""

from dataclasses import dataclass
from typing import Final

from rosterd.proxy.runtime_api.master import Processes

UNRESPONSIVE_AFTER_S = 10.0
"""How long a HAProxy whose master says that it runs may be silent on its runtime socket."""

GONE_AFTER_S = 1.0
"""How long its runtime socket may be missing."""

IDLE_AFTER_S = 0.5
"""How long a master may have no current worker while it waits for an old one that does not exit."""

_HANGS: Final = "HAProxy runs, but it does not answer on proxy.runtime_socket"
_SOCKET_LOST: Final = "HAProxy runs, but there is nothing at proxy.runtime_socket: it is made anew"


@dataclass(frozen=True, slots=True)
class Silence:
    """A period in which HAProxy's master responds and its worker does not.

    `reason` says why only a reload can end it: HAProxy listens elsewhere, or the worker hangs or is gone. It is empty
    at first, since a HAProxy that has just started needs a moment.
    """

    since: float | None = None
    reason: str = ""

    @property
    def has_lost_socket(self) -> bool:
        """True if the reason is that the file of the runtime socket is gone, or has no listener any more.

        From HAProxy 3.1 on, a new worker puts its own socket in the place before it may fail.
        """
        return self.reason == _SOCKET_LOST

    def after(self, processes: Processes | None, now: float, *, is_gone: bool) -> Silence:
        """Return the silence after another failed poll. `processes` is None if the master is silent too."""
        if processes is None:
            return Silence()
        since = now if self.since is None else self.since
        if not processes.workers:
            patience_s = IDLE_AFTER_S
            reason = _HANGS
        elif is_gone:
            patience_s = GONE_AFTER_S
            reason = _SOCKET_LOST
        else:
            patience_s = UNRESPONSIVE_AFTER_S
            reason = _HANGS
        return Silence(since, reason if now >= since + patience_s else "")
