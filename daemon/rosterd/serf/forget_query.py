"""The Serf query by which `rosterd forget` reaches every balancer. Its payload names a declared service or a node.

Any member can send it, so it only removes a service that has no members or only dead ones, or a node that is away, with
its servers and the notes of its manual states. `rosterd ready --local` sends `END_NOTES` to one balancer, for such a
note alone. Its payload is that of `server_use_query`.
"""

from __future__ import annotations

from typing import Final

QUERY: Final = "rosterd-forget"
END_NOTES: Final = "rosterd-end-notes"

FORGOTTEN, IN_USE, UNKNOWN = "forgotten", "in use", "unknown"
