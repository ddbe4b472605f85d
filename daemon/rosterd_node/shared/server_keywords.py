"""Tells the keywords among a server's options from their values. Pure.

A value may look like a keyword: `proxy-v2-options ssl` does not turn on TLS, and a machine can be called `backup`.

Source: `haproxy -dKcfg` of each tested version.
"""

from __future__ import annotations

from itertools import islice, pairwise
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

_NAMES_WITH_VALUE = """
    addr agent-addr agent-inter agent-port agent-send alpn ca-file cc check-alpn check-pool-conn-name check-proto
    check-sni ciphers ciphersuites client-sigalgs cookie crl-file crt curves downinter error-limit fall fastinter
    guid hash-key healthcheck id idle-ping init-addr init-state inter interface ktls log-bufsize log-proto max-reuse
    maxconn maxqueue minconn namespace npn observe on-error on-marked-down on-marked-up pool-conn-name pool-low-conn
    pool-max-conn pool-purge-delay port proto proxy-v2-options quic-cc-algo redir resolve-net resolve-opts
    resolve-prefer resolvers rise shard sigalgs slowstart sni socks4 source ssl-max-ver ssl-min-ver tcp-md5sig
    tcp-ut track usesrc verify verifyhost weight ws
"""

WITH_VALUE = frozenset(_NAMES_WITH_VALUE.split())
"""The keywords that are followed by a value."""

_FIRST_OPTION = {"default-server": 1, "server": 3, "server-template": 4}


def takes_value(keyword: str) -> bool:
    return keyword in WITH_VALUE or keyword.startswith("set-proxy-v2-tlv-fmt(")


def split_options(words: Iterable[str]) -> Iterator[tuple[str, ...]]:
    """Yield each keyword, together with its value if it has one."""
    rest = iter(words)
    for word in rest:
        yield (word, *islice(rest, 1)) if takes_value(word) else (word,)


def keywords_of(words: Iterable[str]) -> list[str]:
    return [option[0] for option in split_options(words)]


def is_on(flag: str, options: Sequence[str]) -> bool:
    """Return whether a server has this option, and no later `no-` form of it."""
    if flag not in options:
        return False
    forms = [keyword for keyword in keywords_of(options) if keyword.removeprefix("no-") == flag]
    return forms[-1:] == [flag]


def is_any_on(flags: frozenset[str], options: Sequence[str]) -> bool:
    return any(is_on(flag, options) for flag in flags.intersection(options))


def is_disabled(options: Sequence[str]) -> bool:
    """Return whether a server starts in maintenance: the last of `disabled` and `enabled` counts."""
    if "disabled" not in options:
        return False
    states = [keyword for keyword in keywords_of(options) if keyword in ("disabled", "enabled")]
    return states[-1:] == ["disabled"]


def values_of(keyword: str, options: Sequence[str]) -> list[str]:
    """Return each value that the options give to a keyword, in their order."""
    if keyword not in options:
        return []
    return [value for found, value in _with_values(options) if found == keyword]


def value_of(keyword: str, options: Sequence[str]) -> str:
    """Return the value that applies, which is the last one; empty if there is none."""
    values = values_of(keyword, options)
    return values[-1] if values else ""


def without(keywords: frozenset[str], options: Iterable[str]) -> Iterator[str]:
    """Yield the words of all other options."""
    for option in split_options(options):
        if option[0] not in keywords:
            yield from option


def keyword_pairs(line: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Return the keywords of a whole line with their values. Unless it is a server's line, any word may be one."""
    if line and line[0] in _FIRST_OPTION:
        return _with_values(line[_FIRST_OPTION[line[0]] :])
    return pairwise(line)


def _with_values(options: Iterable[str]) -> Iterator[tuple[str, str]]:
    return ((option[0], option[1]) for option in split_options(options) if len(option) > 1)
