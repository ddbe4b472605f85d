"""The options of a parsed server line for HAProxy's `add server`, or why only a reload can add the server.

`add server` inherits nothing from `default-server` and has other defaults than the file, so the command must name every
option. It gets only words that mean the same on the runtime socket as in the file. Differences between versions of
HAProxy are in `runtime_api/master.py`, the limits of a command in `runtime_api/actions.py`.

Sources: HAProxy's configuration manual, "Server and default-server options", and management guide, "add server".
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache

from rosterd.model import Options, ParsedConfig, ProxyOptions
from rosterd.proxy.config_text.backend_facts import is_dynamic
from rosterd.proxy.config_text.lines import unquoted
from rosterd.proxy.runtime_api.actions import MAX_OPTIONS, is_word
from rosterd.proxy.runtime_api.free_text import without_free_text
from rosterd.proxy.runtime_api.master import (
    DEFAULTS_SINCE,
    DYNAMIC_COOKIE_SINCE,
    STREAM_REUSE_SINCE,
    is_refused_by_add_server,
    version_of,
)
from rosterd_node.shared.server_keywords import is_on, keywords_of, split_options, value_of

_DNS_OPTIONS = frozenset({"init-addr", "resolvers", "resolve-prefer", "resolve-net", "resolve-opts"})
"""Options with a value for the resolution of a host name. A member's server has a literal address, so they have no
effect, and no version accepts them at run time."""

_DEFAULTS = {"pool-max-conn": "-1", "pool-purge-delay": "5s"}
"""Options whose default differs between command and file: without them, HAProxy 2.6 keeps no idle connection to a
server that was added at run time, and each request opens a new one."""

_DEFAULTS_OF_OBSERVE = {"error-limit": "10", "on-error": "fail-check"}
"""The defaults of `observe` in a file. Without them, one error marks a server down that was added to HAProxy 2.6 at run
time."""

_CHECK_ELSEWHERE = frozenset({"port", "addr"})
"""The check of a line uses TLS and the PROXY header as its traffic does, unless the line has one of these options. The
check of a server that was added at run time never does so by itself."""

_PROXY_FIELDS = frozenset({"send-proxy-v2-ssl", "send-proxy-v2-ssl-cn", "proxy-v2-options"})
"""With one of these options, the check of a line sends a PROXY header even after `no-send-proxy-v2`."""


@dataclass(frozen=True, slots=True)
class Addition:
    """The options of a server for `add server`; `obstacle` says why it cannot be added at run time, or is empty."""

    options: tuple[str, ...]
    obstacle: str


def addition(config: ParsedConfig | None, service: str, server: str, version: str) -> Addition:
    """Return how to add a member's server; `version` is as HAProxy reports it (`2.6.12-1+deb12u4`)."""
    if config is None or (options := config.options.get((service, server))) is None:
        return Addition((), "the configuration has no such server line")
    if found := obstacles(config, service, server, version):
        return Addition((), found[0])
    return Addition(_command_options(options, version), "")


def obstacles(config: ParsedConfig, service: str, server: str, version: str) -> tuple[str, ...]:
    """Return each reason why only a reload can add a member's server, which has a line in the configuration."""
    options = config.options[service, server]
    found = _obstacles(config.proxies[service], options, version)
    if value_of("track", options).endswith(f"/{server}"):
        # The same member's server in the other service has just been added too.
        return ("HAProxy lets no server track one that was added at run time", *found)
    return found


def loses_reuse(config: ParsedConfig, service: str, server: str, version: str) -> bool:
    """Return whether HAProxy opens a connection for each request to this server, if it is added at run time.

    That is no obstacle: it costs only speed, and a reload at each join could cut long streams.
    """
    is_affected = version_of(version) < STREAM_REUSE_SINCE and config.proxies[service].is_http
    return is_affected and _uses_h2_or_fastcgi(config.options[service, server])


@lru_cache(maxsize=100)  # hundreds of servers with the same options may join at once
def _obstacles(proxy: ProxyOptions, written: Options, version_text: str) -> tuple[str, ...]:
    version = version_of(version_text)
    found = []
    if proxy.conditional:
        found.append(f"a '{proxy.conditional}' line of its backend stands under .if")
    if obstacle := _balance_obstacle(proxy):
        found.append(obstacle)
    if proxy.dynamic_cookie and version < DYNAMIC_COOKIE_SINCE:
        found.append("this HAProxy gives no dynamic cookie to a server that is added at run time")
    if proxy.external_check and is_on("check", written):
        # HAProxy prepares the command only at its start. Without that the check never passes, and 3.0 crashes.
        found.append("HAProxy runs no 'external-check' for a server that is added at run time")
    if any(word != unquoted(word) for word in written):
        found.append("its options have quotes or escapes")
    found += _option_obstacles(_command_options(written, version_text), version)
    return tuple(dict.fromkeys(found))


@lru_cache(maxsize=100)
def _command_options(written: Options, version_text: str) -> Options:
    words = tuple(_effective(written, version_of(version_text)))
    return (*words, *_implied(words))


def _effective(words: Iterable[str], version: tuple[int, int]) -> Iterator[str]:
    """Leave out the options that would have no effect in the command, and that HAProxy refuses there."""
    for option in split_options(words):
        keyword = option[0]
        is_default = keyword in DEFAULTS_SINCE and version >= DEFAULTS_SINCE[keyword]
        if keyword not in _DNS_OPTIONS and not is_default:
            yield from option


def _implied(options: Options) -> Iterator[str]:
    """Yield the options that are defaults in the file, and not in a command."""
    keywords = keywords_of(options)
    defaults = _DEFAULTS | _DEFAULTS_OF_OBSERVE if "observe" in keywords else _DEFAULTS
    for keyword, value in defaults.items():
        if keyword not in keywords:
            yield from (keyword, value)
    if "check" not in keywords or not _CHECK_ELSEWHERE.isdisjoint(keywords):
        return
    if is_on("ssl", options) and "check-ssl" not in keywords:
        yield "check-ssl"
    if _sends_proxy_header(options) and "check-send-proxy" not in keywords:
        yield "check-send-proxy"


def _sends_proxy_header(options: Options) -> bool:
    if is_on("send-proxy", options) or is_on("send-proxy-v2", options):
        return True
    return not _PROXY_FIELDS.isdisjoint(keywords_of(options))


def _uses_h2_or_fastcgi(options: Options) -> bool:
    """Return whether a server of an HTTP backend may get its requests by one of these protocols."""
    values = {option[0]: option[-1] for option in split_options(options)}
    if "proto" in values:
        return values["proto"] in ("h2", "fcgi")
    return is_on("ssl", options) and "h2" in values.get("alpn", values.get("npn", "")).split(",")


def _option_obstacles(options: Options, version: tuple[int, int]) -> Iterator[str]:
    if len(options) > MAX_OPTIONS:
        yield f"its line has {len(options)} options, and HAProxy takes {MAX_OPTIONS} at run time"
    for keyword in keywords_of(options):
        if is_refused_by_add_server(keyword, version):
            yield f"this HAProxy does not take '{keyword}' at run time"
    for word, shown in zip(options, without_free_text(options), strict=True):
        if not is_word(word) and word == unquoted(word):
            yield f"{shown!r} cannot be part of a command"


def _balance_obstacle(proxy: ProxyOptions) -> str:
    if is_dynamic(proxy):
        return ""
    algorithm = proxy.balance.partition("(")[0]
    if algorithm == "static-rr":
        return f"'balance {algorithm}' takes no servers at run time"
    return f"'balance {algorithm}' takes servers at run time only with 'hash-type consistent'"
