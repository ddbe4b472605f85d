"""Makes text of the agent fit for one line of a log or a terminal. No I/O, no clock.

The agent's error texts quote names that every member may choose, so they may hold newlines, escape sequences of a
terminal and bytes that are not UTF-8.
"""

from typing import Final

MAX_TEXT_BYTES: Final = 500
"""Bytes of an error text that are kept."""


def one_line(raw: bytes) -> str:
    r"""Return the text as one printable line of bounded length; what does not print becomes `\xNN` or `\uNNNN`."""
    text = " ".join(raw[:MAX_TEXT_BYTES].decode("utf-8", "surrogateescape").split())
    return text if text.isprintable() else "".join(map(_escaped, text))


def _escaped(char: str) -> str:
    if char.isprintable():
        return char
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # what surrogateescape makes of a byte that is no UTF-8
        return f"\\x{code - 0xDC00:02x}"
    return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"
