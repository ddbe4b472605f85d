"""Tells an overloaded server from a dead one, for the messages alone. Pure.

A server whose queue is full lets new connections and checks time out, and goes on responding to the requests that it
has. A crashed or unplugged server responds to none.
"""

from collections.abc import Iterable, Mapping
from math import inf
from typing import Final

from rosterd.model import Running, RunningServer, ServerKey
from rosterd.model.counters import Counters
from rosterd.model.running import CheckFailure

OVERLOADED: Final = "probably overloaded: new connections or checks time out, while it responds to earlier requests"

MIN_RESPONSES: Final = 3
"""Fewer may be long requests that end after the server has got another fault."""
LASTS_S: Final = 15.0
"""A verdict outlasts its evidence, since an overloaded server goes up and down."""
READ_EVERY_S: Final = 0.5

_NO_CONNECTION: Final = (CheckFailure.CONNECT_TIMEOUT, CheckFailure.TRAFFIC)
_NO_RESPONSE: Final = (CheckFailure.TIMEOUT, CheckFailure.TLS_TIMEOUT)


class Overload:
    """Counts the responses of the servers that time out."""

    def __init__(self) -> None:
        self.servers: Mapping[ServerKey, float] = {}
        """The servers that are probably overloaded, each with the time of the newest evidence."""
        self._suspects: dict[ServerKey, int] = {}
        """The servers that time out, each with its id."""
        self._baselines: dict[ServerKey, int] = {}
        """The responses of each suspect at its first reading or its last evidence. A new worker counts anew."""
        self._pid = 0
        self._read_at = -inf

    def record_poll(self, running: Running, changed: Iterable[ServerKey], now: float) -> list[int]:
        """Update the suspects, and return the ids of those whose counters `record_counters` needs now."""
        seen = ((key, _find(running, key)) for key in (*self._suspects, *changed))
        self._suspects = {key: server.id for key, server in seen if server and _times_out(server)}
        same_worker_baselines = self._baselines if running.pid == self._pid else {}
        self._baselines = {key: count for key, count in same_worker_baselines.items() if key in self._suspects}
        self._pid = running.pid
        recent = {key: at for key, at in self.servers.items() if now < at + LASTS_S}
        self.servers = {key: at for key, at in recent.items() if not _has_other_fault(_find(running, key))}
        return list(self._suspects.values()) if now >= self._read_at + READ_EVERY_S else []

    def record_counters(self, counters: Mapping[ServerKey, Counters], now: float) -> None:
        """Judge the suspects by their counters. One without requests is not read again until it changes."""
        self._read_at = now
        for key in self._suspects.keys() & counters.keys():
            responses = counters[key].responses - counters[key].status_5xx
            if responses >= self._baselines.setdefault(key, responses) + MIN_RESPONSES:
                self._baselines[key] = responses
                self.servers = {**self.servers, key: now}
            if not counters[key].active:
                del self._suspects[key], self._baselines[key]


def _find(running: Running, key: ServerKey) -> RunningServer | None:
    service, name = key
    return running.backends.get(service, {}).get(name)


def _times_out(server: RunningServer) -> bool:
    """Return whether connections to a server time out, or its checks do and it is down.

    A slow check alone is no evidence: a server that is still up responds to requests anyway.
    """
    return server.check_failure in _NO_CONNECTION or (server.check_failure in _NO_RESPONSE and not server.up)


def _has_other_fault(server: RunningServer | None) -> bool:
    return server is None or server.check_failure not in (CheckFailure.NONE, *_NO_CONNECTION, *_NO_RESPONSE)
