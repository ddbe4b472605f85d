"""How far a conversation with the agent is, and which steps it may take.

    CLOSED ── HANDSHAKE ── AUTH ── SUBSCRIBE ── SNAPSHOT ── LIVE

A signal that `TRANSITIONS` does not list for a state raises `OutOfStep`.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Final

from serf_rpc.errors import OutOfStep


class State(Enum):
    """How far the conversation is, named by what it waits for."""

    CLOSED = "closed"
    HANDSHAKE = "handshake"
    AUTH = "auth"
    SUBSCRIBE = "subscribe"
    SNAPSHOT = "snapshot"
    LIVE = "live"


class Signal(Enum):
    """What can happen to a conversation."""

    OPENED = "opened"
    HANDSHAKE_ACCEPTED = "handshake accepted"
    AUTH_ACCEPTED = "auth accepted"
    AUTH_SKIPPED = "auth skipped"
    STREAM_ACCEPTED = "stream accepted"
    MONITOR_ACCEPTED = "monitor accepted"
    STATS_READ = "stats read"
    MEMBERS_READ = "members read"
    RECORD_READ = "record read"
    CLOSED = "closed"


TRANSITIONS: Final[Mapping[State, Mapping[Signal, State]]] = {
    State.CLOSED: {
        Signal.OPENED: State.HANDSHAKE,
    },
    State.HANDSHAKE: {
        Signal.HANDSHAKE_ACCEPTED: State.AUTH,
        Signal.CLOSED: State.CLOSED,
    },
    State.AUTH: {
        Signal.AUTH_ACCEPTED: State.SUBSCRIBE,
        Signal.AUTH_SKIPPED: State.SUBSCRIBE,
        Signal.CLOSED: State.CLOSED,
    },
    State.SUBSCRIBE: {
        Signal.STREAM_ACCEPTED: State.SUBSCRIBE,
        Signal.MONITOR_ACCEPTED: State.SNAPSHOT,
        Signal.RECORD_READ: State.SUBSCRIBE,
        Signal.CLOSED: State.CLOSED,
    },
    State.SNAPSHOT: {
        Signal.STATS_READ: State.SNAPSHOT,
        Signal.MEMBERS_READ: State.LIVE,
        Signal.RECORD_READ: State.SNAPSHOT,
        Signal.CLOSED: State.CLOSED,
    },
    State.LIVE: {
        Signal.STATS_READ: State.LIVE,
        Signal.MEMBERS_READ: State.LIVE,
        Signal.RECORD_READ: State.LIVE,
        Signal.CLOSED: State.CLOSED,
    },
}


def advance(state: State, signal: Signal) -> State:
    """Return the state that follows.

    Raises:
        OutOfStep: the table has no such step.
    """
    following = TRANSITIONS[state].get(signal)
    if following is None:
        raise OutOfStep(f"`{signal.value}` while in state `{state.value}`")
    return following
