"""What all of HAProxy's responses share: terminators, numbers, addresses and errors."""

from collections.abc import Callable, Iterable, Iterator
from ipaddress import IPv4Address, ip_address
from typing import Final

from rosterd.errors import ProxyGarbled
from rosterd.model import Address

_MAX_QUOTE = 200

_SMALL_NUMBERS: Final = {str(value): value for value in range(256)}
"""A lookup is faster than parsing: a response for 10,000 servers has 250,000 numbers, most of them small."""


def number(command: str, text: str) -> int:
    """Parse a numeric field. Raises `ProxyGarbled`."""
    if (known := _SMALL_NUMBERS.get(text)) is not None:
        return known
    # isdecimal alone accepts digits of other scripts.
    if not (text.isascii() and text.isdecimal() and len(text) < 20):
        raise garbled(command, text)
    return int(text)


def read_address(text: str) -> Address:
    """Return `ip_address(text)`, for an IPv4 address in a third of the time; raises ValueError as that does."""
    try:
        first, second, third, fourth = [_SMALL_NUMBERS[part] for part in text.split(".")]
    except KeyError, ValueError:
        return ip_address(text)
    return IPv4Address(first << 24 | second << 16 | third << 8 | fourth)


def check_ending(command: str, text: str) -> None:
    """Raise `ProxyGarbled` if the response is truncated."""
    # Every answer ends with an empty line. An answer without it was cut short, perhaps exactly between two servers.
    if not text.endswith("\n\n"):
        raise ProxyGarbled(f"HAProxy's answer to '{command}' was cut short after {last_line(text)[:_MAX_QUOTE]!r}")


def last_line(text: str) -> str:
    return (text.strip().splitlines() or [""])[-1]


def garbled(command: str, line: str) -> ProxyGarbled:
    quote = line[:_MAX_QUOTE]
    return ProxyGarbled(f"HAProxy's answer to '{command}' cannot be understood: {quote!r}")


class Recent[K, V]:
    """Memoizes a pure function for the inputs of the last batch only.

    `functools.lru_cache` would either evict all lines of a long text, or keep those of many texts.
    """

    def __init__(self, function: Callable[[K], V]) -> None:
        self._function = function
        self._known: dict[K, V] = {}

    def results(self, inputs: Iterable[K]) -> Iterator[V]:
        """Yield the result for each input. The cache changes only if the batch is consumed to its end."""
        known = self._known
        found = {}
        for each in inputs:
            if each not in found:
                found[each] = known[each] if each in known else self._function(each)
            yield found[each]
        self._known = found

    def cache_clear(self) -> None:
        self._known = {}
