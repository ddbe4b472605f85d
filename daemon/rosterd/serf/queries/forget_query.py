"""The Serf query by which `rosterd forget` reaches every balancer. Its payload names a declared service or a node.

Any member can send it, so it only removes a service that has no members or only dead ones, or a node that is away, with
its servers and its stored manual states.

`rosterd ready --local` sends `END_STORED_STATES` to one balancer, which then ends only the stored manual states of a
node. Its payload is that of `server_use_query`.
"""

from typing import Final

QUERY: Final = "rosterd-forget"
END_STORED_STATES: Final = "rosterd-end-notes"

# The responses.
FORGOTTEN: Final = "forgotten"
IN_USE: Final = "in use"
UNKNOWN: Final = "unknown"
