"""Raw text as printable text: control characters and line breaks become escapes.

Pure. Text that is only shown (reasons, tags, names of quarantined members) goes through `printable`, which is
injective, so that two different raw names never become one; `raw_of` is its inverse. Sentences for a person go through
`escaped`, which keeps all printable characters.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from hashlib import blake2b

ESCAPE = re.compile(r"\\(?:(\\)|x([89a-f][0-9a-f])|u([0-9a-f]{4})|U(00(?:0[0-9a-f]|10)[0-9a-f]{4}))")
"""The escapes that `printable` writes. Each kind has a fixed length, so the text behind an escape is unambiguous."""

MAX_NAME_BYTES = 255
"""Maximum length of a name that is shown whole. Serf sets no limit; a name that parses has at most 128 bytes."""

MAX_KNOWN_NAMES = 20_000
"""Maximum number of names whose printable text is remembered: each change of a member looks at all names."""

SHOWN_LENGTH = 80
"""Maximum length of an invalid text in a reason: enough to recognise it, not enough to flood a log."""


def printable(raw: bytes) -> str:
    r"""Return the text in printable characters; others become `\xNN` (invalid UTF-8), `\uNNNN` or `\UNNNNNNNN`."""
    text = raw.decode("utf-8", "surrogateescape")
    if text.isprintable() and "\\" not in text:  # the common case, in a tenth of the time
        return text
    return escaped(text.replace("\\", "\\\\"))


def escaped(text: str) -> str:
    """Return the text with an escape for each character that does not print, such as a line break."""
    return text if text.isprintable() else "".join(map(_escaped, text))


@lru_cache(maxsize=MAX_KNOWN_NAMES)
def shown_name(raw: bytes) -> str:
    """Return a member's name as printable text of bounded length; a cut name ends with a digest of the whole name."""
    if len(raw) <= MAX_NAME_BYTES:
        return printable(raw)
    return f"{printable(raw[:SHOWN_LENGTH])}…{blake2b(raw, digest_size=8).hexdigest()}"


def raw_of(shown: str) -> bytes:
    """Return the raw text for which `printable` returns this text; ValueError for text that cannot be encoded."""
    return ESCAPE.sub(_unescaped, shown).encode("utf-8", "surrogateescape")


def _escaped(char: str) -> str:
    if char.isprintable():
        return char
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # surrogateescape decodes an invalid byte to this range
        return f"\\x{code - 0xDC00:02x}"
    return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"


def _unescaped(match: re.Match[str]) -> str:
    backslash, byte, short, long = match.groups()
    if backslash:
        return "\\"
    return chr(0xDC00 + int(byte, 16)) if byte else chr(int(short or long, 16))


def without_hashes(text: str) -> str:
    """Return lines of a configuration, or a message about them, without the password hashes of crypt(3)."""
    return re.sub(r"\$(?:2[abxy]|[156y])\$[./$=A-Za-z0-9]+", "(hash)", text)


def first_few(items: Sequence[str], most: int, total: int = 0) -> str:
    """Return at most `most` items with commas, and the number of the others: `a, b and 3 more`.

    `total` is the number of all items, if `items` are only the first ones.
    """
    shown = items[:most]
    more = max(total, len(items)) - len(shown)
    return f"{', '.join(shown)} and {more} more" if more else ", ".join(shown)
