"""Tells the keywords among a server's options from their values. Pure.

A value may look like a keyword: `proxy-v2-options ssl` does not turn on TLS, and a machine can be called `backup`.

Source: `haproxy -dKcfg` of each tested version.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice

from rosterd.model import Options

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


def split_options(words: Iterable[str]) -> Iterator[Options]:
    """Yield each keyword, together with its value if it has one."""
    rest = iter(words)
    for word in rest:
        yield (word, *islice(rest, 1)) if word in WITH_VALUE else (word,)


def keywords_of(words: Iterable[str]) -> list[str]:
    return [option[0] for option in split_options(words)]


def is_on(flag: str, options: Options) -> bool:
    """Return whether a server has this option, and no later `no-` form of it."""
    if flag not in options:
        return False
    forms = [keyword for keyword in keywords_of(options) if keyword.removeprefix("no-") == flag]
    return forms[-1:] == [flag]
