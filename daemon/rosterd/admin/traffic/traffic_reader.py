"""Reads the traffic figures of servers from HAProxy.

The request uses a connection of its own and a short deadline: a HAProxy that hangs delays the caller by that deadline
and the controller not at all. A long answer is parsed while HAProxy still writes it, some lines at a time, so that the
event loop runs in between. If HAProxy does not answer, the result has no figures but the reason.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial

from rosterd.admin.http.single_flight import MAX_KEPT_S, MAX_SHARE, SingleFlight
from rosterd.errors import ProxyError
from rosterd.proxy.runtime_api.stats import MAX_ASKED, SHOW_TRAFFIC, Reading, TrafficAnswer, traffic_of
from rosterd.proxy.socket import HAProxySocket

ANSWER_WITHIN_S = 0.5
"""The deadline of the request."""


class TrafficReader:
    """Reads the figures for all callers, in a small part of HAProxy's time; `clock` is monotonic seconds."""

    def __init__(self, socket: HAProxySocket, clock: Callable[[], float]) -> None:
        """Start without figures."""
        self._socket = socket
        self._clock = clock
        self._all = SingleFlight(partial(read_traffic, socket, clock), clock)
        self._some_again_at = float("-inf")
        self.latest = self._all.latest
        """Returns the figures of all servers, which callers share."""
        self.close = self._all.close

    async def latest_of(self, ids: Collection[int]) -> Reading:
        """Return the figures of the servers with these ids at least.

        HAProxy is asked for these alone if they are few, and if that would not take more than `MAX_SHARE` of the time.
        """
        if len(ids) > MAX_ASKED or self._clock() < self._some_again_at:
            return await self._all.latest()
        began_at, self._some_again_at = self._clock(), float("inf")
        try:
            return await read_traffic(self._socket, self._clock, ids)
        finally:
            now = self._clock()
            self._some_again_at = now + min((now - began_at) / MAX_SHARE, MAX_KEPT_S)


async def read_traffic(
    socket: HAProxySocket, clock: Callable[[], float], ids: Collection[int] | None = None
) -> Reading:
    """Read the figures through `socket`, of all servers or of those with these ids; `clock` is monotonic seconds."""
    answer = TrafficAnswer()
    try:
        await socket.ask_for_lines(SHOW_TRAFFIC if ids is None else traffic_of(ids), answer.read)
        return Reading(clock(), answer.traffic(), "")
    except ProxyError as error:
        return Reading(clock(), None, str(error))
