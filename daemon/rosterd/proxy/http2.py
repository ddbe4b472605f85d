"""One request without a body over HTTP/2, and the status of its response. Sources: RFC 9113 and RFC 7541.

The status is the first field of a response, so reading it needs neither a dynamic table nor the whole Huffman code.
"""

import asyncio
import re
from collections.abc import Mapping

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_HEADERS = 1
_RST_STREAM = 3
_SETTINGS = 4
_ACK = 1
_END_STREAM = 1
_END_HEADERS = 4
_PADDED = 8
_PRIORITY = 32
_MAX_FRAME = 16384

_STATIC_STATUS = {0x88: 200, 0x89: 204, 0x8A: 206, 0x8B: 304, 0x8C: 400, 0x8D: 404, 0x8E: 500}
_TABLE_SIZES = re.compile(rb"(?:[\x20-\x3e]|\x3f[\x80-\xff]*[\x00-\x7f])*")
_DIGITS = {"00000": "0", "00001": "1", "00010": "2"} | {f"{22 + digit:06b}": str(digit) for digit in range(3, 10)}


async def status_of(fields: Mapping[str, str], reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> int:
    """Send a request on a new connection, and return the final status. Raises `ValueError` or `EOFError`."""
    block = b"".join(b"\0" + _string(name) + _string(value) for name, value in fields.items())
    writer.write(_PREFACE + _frame(_SETTINGS, 0, 0, b"") + _frame(_HEADERS, _END_STREAM | _END_HEADERS, 1, block))
    while True:
        head = await reader.readexactly(9)
        length = int.from_bytes(head[:3])
        kind = head[3]
        flags = head[4]
        if length > _MAX_FRAME or kind == _RST_STREAM:
            raise ValueError("no response in HTTP/2")
        payload = await reader.readexactly(length)
        if kind == _SETTINGS and not flags & _ACK:
            writer.write(_frame(_SETTINGS, _ACK, 0, b""))
            await writer.drain()
        elif kind == _HEADERS:
            status = _status_in(payload[bool(flags & _PADDED) + 5 * bool(flags & _PRIORITY) :])
            if status >= 200:
                return status


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream.to_bytes(4) + payload


def _string(text: str) -> bytes:
    length = [min(len(text), 127)]
    rest = len(text) - 127
    while rest >= 0:
        length.append(rest % 128 + 128 * (rest >= 128))
        rest = rest // 128 or -1
    return bytes(length) + text.encode("ascii")


def _status_in(block: bytes) -> int:
    first, *rest = _TABLE_SIZES.sub(b"", block, count=1)
    if first in _STATIC_STATUS:
        return _STATIC_STATUS[first]
    if first in (0x00, 0x10, 0x40):  # the name is spelled out
        length, *rest = rest
        rest = rest[length & 0x7F :]
    length, *rest = rest
    value = bytes(rest[: length & 0x7F])
    if not length & 0x80:
        return int(value)
    bits = "".join(f"{byte:08b}" for byte in value)
    return int("".join(_DIGITS[code] for code in re.findall("|".join(_DIGITS), bits)))
