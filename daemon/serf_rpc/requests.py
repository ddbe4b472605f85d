"""The 20 commands of the agent's RPC as values. No I/O, no clock."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

IPC_VERSION: Final = 1


class Command(Enum):
    """The commands, by the names that Serf gives them."""

    HANDSHAKE = "handshake"
    AUTH = "auth"
    EVENT = "event"
    FORCE_LEAVE = "force-leave"
    JOIN = "join"
    MEMBERS = "members"
    MEMBERS_FILTERED = "members-filtered"
    TAGS = "tags"
    STREAM = "stream"
    MONITOR = "monitor"
    STOP = "stop"
    LEAVE = "leave"
    QUERY = "query"
    RESPOND = "respond"
    INSTALL_KEY = "install-key"
    USE_KEY = "use-key"
    REMOVE_KEY = "remove-key"
    LIST_KEYS = "list-keys"
    STATS = "stats"
    GET_COORDINATE = "get-coordinate"


class Reading(Enum):
    """How the records of a subscription are read."""

    WHOLE = "each record becomes a value"
    SKIPPED = "each record becomes `RecordSkipped`, and its content is passed over"


@dataclass(frozen=True, slots=True)
class Request:
    """One command and its body, None for a command that has none."""

    command: Command
    body: Mapping[str, object] | None = None
    reading: Reading = Reading.WHOLE


# --- the connection ----------------------------------------------------------------------------------------------


def handshake() -> Request:
    """Ask to speak version 1 of the RPC: the first request of every connection."""
    return Request(Command.HANDSHAKE, {"Version": IPC_VERSION})


def auth(key: str) -> Request:
    """Show the agent's `rpc_auth` key."""
    return Request(Command.AUTH, {"AuthKey": key})


# --- members -----------------------------------------------------------------------------------------------------


def members() -> Request:
    """Ask for the whole member table."""
    return Request(Command.MEMBERS)


def members_filtered(tags: Mapping[str, str], status: str, name: str) -> Request:
    """Ask for members that match these regular expressions of Go; an empty one matches everything."""
    return Request(Command.MEMBERS_FILTERED, {"Tags": dict(tags), "Status": status, "Name": name})


def join(addresses: Sequence[str]) -> Request:
    """Ask the agent to join these `host:port`, without the user events that were sent before."""
    return Request(Command.JOIN, {"Existing": list(addresses), "Replay": False})


def join_and_replay(addresses: Sequence[str]) -> Request:
    """Ask the agent to join these `host:port`, and to deliver the user events that were sent before."""
    return Request(Command.JOIN, {"Existing": list(addresses), "Replay": True})


def leave() -> Request:
    """Ask the agent to leave the cluster and to end."""
    return Request(Command.LEAVE)


def force_leave(name: str) -> Request:
    """Declare that the failed member of this name has left."""
    return Request(Command.FORCE_LEAVE, {"Node": name, "Prune": False})


def force_leave_and_prune(name: str) -> Request:
    """Declare that the member of this name has left, and forget it."""
    return Request(Command.FORCE_LEAVE, {"Node": name, "Prune": True})


def tags(changes: Mapping[str, str], deleted: Sequence[str]) -> Request:
    """Set tags of the agent's own member and delete others."""
    return Request(Command.TAGS, {"Tags": dict(changes), "DeleteTags": list(deleted)})


# --- events and queries ------------------------------------------------------------------------------------------


def event(name: str, payload: bytes) -> Request:
    """Send a user event, of which every one is delivered."""
    return Request(Command.EVENT, {"Name": name, "Payload": payload, "Coalesce": False})


def coalesced_event(name: str, payload: bytes) -> Request:
    """Send a user event of which an agent delivers only the newest of those that come close together."""
    return Request(Command.EVENT, {"Name": name, "Payload": payload, "Coalesce": True})


def stream(types: str = "*", reading: Reading = Reading.WHOLE) -> Request:
    """Subscribe to events: `*`, or names such as `member-join`, `user`, `user:deploy`, `query:load`, with commas."""
    return Request(Command.STREAM, {"Type": types}, reading)


def monitor(level: str = "INFO", reading: Reading = Reading.WHOLE) -> Request:
    """Subscribe to the agent's log at this level, where membership shows a second before the events."""
    return Request(Command.MONITOR, {"LogLevel": level}, reading)


def stop(seq: int) -> Request:
    """End the `stream` or `monitor` of this sequence number."""
    return Request(Command.STOP, {"Stop": seq})


def query(
    name: str,
    payload: bytes,
    *,
    within: float,
    nodes: Sequence[str] = (),
    tags: Mapping[str, str] | None = None,
    relay_factor: int = 0,
) -> Request:
    """Send the query `name`, to be answered within so many seconds; each member acknowledges that the query came.

    `nodes` are the names of the members that it goes to, `tags` regular expressions for their tags; without either it
    goes to all. Answers come by `relay_factor` other members too.
    """
    body: dict[str, object] = {
        "Name": name,
        "Payload": payload,
        "FilterNodes": list(nodes),
        "RequestAck": True,
        "Timeout": round(within * 1e9),
    }
    if tags:
        body["FilterTags"] = dict(tags)
    if relay_factor:
        body["RelayFactor"] = relay_factor
    return Request(Command.QUERY, body)


def respond(query_id: int, payload: bytes) -> Request:
    """Answer a query that came on a stream of this connection."""
    return Request(Command.RESPOND, {"ID": query_id, "Payload": payload})


# --- keys, counters, coordinates ---------------------------------------------------------------------------------


def install_key(key: str) -> Request:
    """Have every member accept this gossip key, base64 of 16, 24 or 32 bytes."""
    return Request(Command.INSTALL_KEY, {"Key": key})


def use_key(key: str) -> Request:
    """Have every member encrypt with this key, which must be installed."""
    return Request(Command.USE_KEY, {"Key": key})


def remove_key(key: str) -> Request:
    """Have every member forget this key, which must not be in use."""
    return Request(Command.REMOVE_KEY, {"Key": key})


def list_keys() -> Request:
    """Ask every member which keys it has."""
    return Request(Command.LIST_KEYS)


def stats() -> Request:
    """Ask for the agent's counters, a reply of constant size."""
    return Request(Command.STATS)


def get_coordinate(name: str) -> Request:
    """Ask for the network coordinate that the agent knows of a member."""
    return Request(Command.GET_COORDINATE, {"Node": name})
