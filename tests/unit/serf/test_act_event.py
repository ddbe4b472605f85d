"""Acts of operators, sent as user events."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.escaping import escaped
from rosterd.serf.queries.act_event import MAX_LENGTH, MAX_PAYLOAD, Act, act_in, payload_of

ACTS = st.builds(Act, act=st.text(), user=st.text(max_size=40), node=st.text(max_size=40), reason=st.text())


@given(ACTS)
def test_act_is_received_as_printable_text_within_the_size_of_an_event(act: Act) -> None:
    """Long texts are cut at their end."""
    payload = payload_of(act)
    assert len(payload) <= MAX_PAYLOAD
    arrived = act_in(payload)
    assert arrived is not None
    for name in ("act", "user", "node", "reason"):
        text = getattr(arrived, name)
        assert text.isprintable()
        assert escaped(getattr(act, name)[:MAX_LENGTH]).startswith(text)


@pytest.mark.parametrize(
    "payload", [b"", b"x", b"[]", b"{}", b'{"act": 1, "user": "", "node": "", "reason": ""}', b"\xff"]
)
def test_invalid_payload_is_no_act(payload: bytes) -> None:
    assert act_in(payload) is None
