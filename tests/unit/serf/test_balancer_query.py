"""The format in which balancers report their states to each other."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model.member import Applied, BalancerState
from rosterd.serf.queries.balancer_query import MAX_PAYLOAD, InvalidPayload, payload_of, state_in

WORDS = st.from_regex(r"[A-Za-z0-9._-]{1,40}", fullmatch=True)
STATES = st.builds(
    BalancerState,
    version=WORDS,
    haproxy=WORDS | st.just(""),
    is_ready=st.booleans(),
    members=st.integers(0, 10_000),
    servers_digest=WORDS | st.just(""),
    digests=st.dictionaries(WORDS, WORDS, max_size=40),
    serving_for_s=st.integers(0, 10**9).map(lambda tenths: tenths / 10),
    applied=st.none() | st.builds(Applied, st.just("af09"), st.integers(0, 2**32), st.just("root")),
)
NO_VALUES: list[tuple[str, object]] = [
    ("v", "\x1b[2J"),
    ("v", None),
    ("h", "a b"),
    ("m", -1),
    ("m", True),
    ("m", 1e300),
    ("d", "x" * 65),
    ("a", float("nan")),
    ("a", "1"),
    ("f", []),
    ("f", {"d": "af09", "a": 1e300, "b": "root"}),
    ("f", {"d": "af09", "a": 1, "b": "\x1b[2J"}),
    ("s", []),
    ("s", {"web": 1}),
    ("s", {"<b>": "12"}),
]
VALID = {"v": "0.1.0", "h": "3.0.1", "r": True, "m": 3, "d": "ab", "a": 1.5, "s": {"web": "12"}}


@given(STATES)
def test_state_is_received_with_as_many_services_as_the_payload_can_have(state: BalancerState) -> None:
    payload = payload_of(state)
    arrived = state_in(payload)
    assert len(payload) <= MAX_PAYLOAD
    names = sorted(state.digests)
    assert arrived.digests == {name: state.digests[name] for name in names[: len(arrived.digests)]}
    assert (arrived.version, arrived.haproxy, arrived.is_ready) == (state.version, state.haproxy, state.is_ready)
    assert (arrived.members, arrived.servers_digest) == (state.members, state.servers_digest)
    assert arrived.serving_for_s == state.serving_for_s
    assert arrived.is_cut is (len(arrived.digests) < len(names))
    if left_out := names[len(arrived.digests) :]:
        one_more = {**arrived.digests, left_out[0]: state.digests[left_out[0]]}
        assert len(json.dumps({**json.loads(payload), "s": one_more}, separators=(",", ":"))) > MAX_PAYLOAD


def test_valid_answer_is_a_state() -> None:
    """The next test changes single values of this answer."""
    assert state_in(json.dumps(VALID).encode()).digests == {"web": "12"}


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"ok",
        b"\xff",
        b"[]",
        b"[" * MAX_PAYLOAD,
        b" " * MAX_PAYLOAD + b"{}",
        *(json.dumps({**VALID, key: value}).encode() for key, value in NO_VALUES),
        *(json.dumps({key: value for key, value in VALID.items() if key != gone}).encode() for gone in "vhmdas"),
    ],
)
def test_invalid_payload_is_refused(payload: bytes) -> None:
    with pytest.raises(InvalidPayload):
        state_in(payload)
