"""Finds the sections in which a reload for the order of backups could give a database a second writer.

With `stick`, a table remembers which `backup` takes the connections. A new worker gets that table only some
milliseconds after its start, and sends the connections of that gap to the first backup. So the order waits until such
a section has had no session for `QUIET_S`.
"""

import math
from collections.abc import Mapping
from typing import Final

from rosterd.errors import ProxyError
from rosterd.model import Desired
from rosterd.proxy.runtime_api.stats import SHOW_BACKEND_STAT, parse_idle_times
from rosterd.proxy.socket import HAProxySocket

QUIET_S: Final = 60.0


class StickyUse:
    def __init__(self) -> None:
        self._used_at: Mapping[str, float] = {}
        """HAProxy shows neither when a session has ended, nor those of an earlier worker."""

    async def in_use(self, runtime: HAProxySocket, desired: Desired, now: float) -> frozenset[str]:
        """Return the sections with `stick` and backups that have had a session lately, or that may have."""
        sections = _sticky_with_backups(desired)
        if not sections:
            return sections
        try:
            idle_s = parse_idle_times(await runtime.ask(SHOW_BACKEND_STAT))
        except ProxyError:  # the next poll reports it
            return sections
        known = self._used_at
        self._used_at = {name: max(known.get(name, -math.inf), now - idle_s.get(name, math.inf)) for name in sections}
        return frozenset(name for name, used_at in self._used_at.items() if now < used_at + QUIET_S)


def _sticky_with_backups(desired: Desired) -> frozenset[str]:
    contents = desired.contents
    if contents is None:
        return frozenset()
    return frozenset(name for name in contents.backups if contents.proxies[name].persistence == "stick")
