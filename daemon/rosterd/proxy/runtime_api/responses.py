"""What all of HAProxy's responses share: terminators, numbers, addresses and errors."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from ipaddress import IPv4Address, ip_address
from typing import Final, Generic, TypeVar

from rosterd.errors import ProxyGarbled
from rosterd.model import Address

_MAX_QUOTE = 200

_SMALL_NUMBERS: Final = {str(value): value for value in range(256)}
"""Most numbers in an answer are small, and an answer about ten thousand servers has a quarter of a million of them."""


def number(command: str, text: str) -> int:
    """Return a field of an answer as a number; raises ProxyGarbled for other text."""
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
    except (KeyError, ValueError):
        return ip_address(text)
    return IPv4Address(first << 24 | second << 16 | third << 8 | fourth)


def check_ending(command: str, text: str) -> None:
    """Raise ProxyGarbled unless the answer is complete."""
    # Every answer ends with an empty line. An answer without it was cut short, perhaps exactly between two servers.
    if not text.endswith("\n\n"):
        raise ProxyGarbled(f"HAProxy's answer to '{command}' was cut short after {last_line(text)[:_MAX_QUOTE]!r}")


def last_line(text: str) -> str:
    """Return the last line of an answer that is not empty."""
    return (text.strip().splitlines() or [""])[-1]


def garbled(command: str, line: str) -> ProxyGarbled:
    """Return the error for an unexpected line."""
    quote = line[:_MAX_QUOTE]
    return ProxyGarbled(f"HAProxy's answer to '{command}' cannot be understood: {quote!r}")


# Results that are used again from one text to the next: of thousands of lines, nearly all are as they were.
#
# `functools.lru_cache` would either forget all lines of a long text, or keep those of many texts.

K = TypeVar("K")
V = TypeVar("V")


class Recent(Generic[K, V]):
    """The results of a pure function for all inputs of the last round; those of earlier rounds are forgotten."""

    def __init__(self, function: Callable[[K], V]) -> None:
        """Start without results."""
        self._function = function
        self._known: dict[K, V] = {}

    def results(self, inputs: Iterable[K]) -> Iterator[V]:
        """Yield the result for each input. A round that is not read to its end leaves what is known as it was."""
        known, found = self._known, {}
        for each in inputs:
            if each not in found:
                found[each] = known[each] if each in known else self._function(each)
            yield found[each]
        self._known = found

    def cache_clear(self) -> None:
        """Forget all results."""
        self._known = {}
