"""The Serf query by which `rosterd forget` reaches every balancer. Its payload is the name of a declared service.

Any member can send it, so it only removes a service that has no members.
"""

from __future__ import annotations

from typing import Final

QUERY: Final = "rosterd-forget"

FORGOTTEN, IN_USE, UNKNOWN = "forgotten", "in use", "unknown"
