"""How many connections the admin interface takes, and how long it waits for them."""

from dataclasses import dataclass

from rosterd.system.process import RESERVED, left_for_clients

MAX_CONNECTIONS = 200
MIN_CONNECTIONS = 8
MAX_STREAMS = 100

WANTED_DESCRIPTORS = MAX_CONNECTIONS + RESERVED


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """The maximum numbers of connections and event streams, and the interface's deadlines in seconds."""

    max_connections: int = MAX_CONNECTIONS
    max_streams: int = MAX_STREAMS
    head_s: float = 5.0
    idle_s: float = 30.0
    read_check_interval_s: float = 10.0
    """Time between two checks that clients read their responses."""
    stop_s: float = 1.0
    """How long responses in progress may take to finish when the daemon stops."""


def limits_within(descriptors: int) -> ConnectionLimits:
    """Return the limits for a process that may open `descriptors` descriptors."""
    connections = left_for_clients(descriptors, MAX_CONNECTIONS, MIN_CONNECTIONS)
    return ConnectionLimits(max_connections=connections, max_streams=min(MAX_STREAMS, connections // 2))
