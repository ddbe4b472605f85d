"""Text from the agent, as people read it."""

import pytest

from serf_rpc.text import one_line


@pytest.mark.parametrize(
    ("raw", "shown"),
    [
        (b"a  b\n c", "a b c"),
        (b"\x80\xff", r"\x80\xff"),
        (b"\x1b[1m", r"\u001b[1m"),
        ("\uffff".encode(), r"\uffff"),
        ("\U000e0001".encode(), r"\U000e0001"),
        ("zwölf".encode(), "zwölf"),
    ],
)
def test_text_is_one_printable_line(raw: bytes, shown: str) -> None:
    """Control characters and bytes that are no UTF-8 are escaped."""
    assert one_line(raw) == shown
