"""The Serf query by which `rosterd forget` reaches every balancer. Its payload names a declared service or a node.

Any member can send it, so it only removes a service that has no members, or a node that is missing.
"""

from __future__ import annotations

from typing import Final

QUERY: Final = "rosterd-forget"

FORGOTTEN, IN_USE, UNKNOWN = "forgotten", "in use", "unknown"
