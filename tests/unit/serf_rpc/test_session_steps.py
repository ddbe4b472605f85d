"""The table of transitions of a conversation with the agent."""

from itertools import product

import pytest

from serf_rpc.errors import OutOfStep
from serf_rpc.session_steps import TRANSITIONS, Signal, State, advance


@pytest.mark.parametrize(("state", "signal"), list(product(State, Signal)))
def test_every_pair_of_state_and_signal_has_a_next_state_or_raises(state: State, signal: Signal) -> None:
    """The error has the state and the signal."""
    following = TRANSITIONS[state].get(signal)
    if following is not None:
        assert advance(state, signal) is following
        return
    with pytest.raises(OutOfStep, match=f"`{signal.value}` while in state `{state.value}`"):
        advance(state, signal)


def test_every_state_can_be_reached_and_closed() -> None:
    reached = {State.CLOSED}
    for _ in State:
        reached |= {following for state in reached for following in TRANSITIONS[state].values()}
    assert reached == set(State)
    for state in set(State) - {State.CLOSED}:
        assert advance(state, Signal.CLOSED) is State.CLOSED


def test_conversation_is_live_only_once_it_has_read_the_members() -> None:
    """Listeners must not learn of a conversation without a member table."""
    leading = {
        (state, signal)
        for state, signals in TRANSITIONS.items()
        for signal, following in signals.items()
        if following is State.LIVE and state is not State.LIVE
    }
    assert leading == {(State.SNAPSHOT, Signal.MEMBERS_READ)}
