"""Reads the health check of a section's members from its lines. Pure.

- Of the kinds of check (`option httpchk`, `option redis-check`), the last one counts.
- A section with a check option or rule of its own inherits no rule from `defaults`.
- A value under `.if`, or with a variable, is unknown. The assumed one stands in for it.

Sources: HAProxy's configuration manual, "option httpchk" and "http-check"; `proxy_parse_httpcheck` in its `tcpcheck.c`.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import pairwise
from typing import Final, NamedTuple, TypeAlias

from rosterd.model.backend_facts import DEFAULT_FALL, DEFAULT_INTERVAL_S, DEFAULT_STATUS, TCP_CHECK, CheckFacts
from rosterd.model.server import ProxyOptions
from rosterd.proxy.config_text.durations import seconds_of
from rosterd.proxy.config_text.lines import split_words

_Words: TypeAlias = Sequence[str]

_NAMES: Final = {
    "external-check": "external check",
    "ldap-check": "LDAP check",
    "mysql-check": "MySQL check",
    "pgsql-check": "PostgreSQL check",
    "redis-check": "Redis check",
    "smtpchk": "SMTP check",
    "spop-check": "SPOP check",
    "ssl-hello-chk": "TLS hello check",
}

_WITHOUT_REQUEST: Final = "HTTP check that sends no request"

_USUAL_PATH: Final = re.compile(r',"(/[^"]*)"\)\]$')
"""The default of the lookup by which the shipped template gives a single server another check."""

_HOST_IN_VERSION: Final = re.compile(r"(?i)host: ?([A-Za-z0-9._:-]+)")
"""The old way to send a header: `option httpchk GET / HTTP/1.1\\r\\nHost:\\ example.org`."""

_EXPECT_OPTIONS: Final = frozenset({"min-recv", "comment", "ok-status", "error-status", "tout-status"})


class _Rules(NamedTuple):
    """The words of the check's `option` line, and those of its `http-check` or `tcp-check` lines."""

    option: _Words
    rules: Sequence[_Words]
    sends: bool


def check_facts(proxy: ProxyOptions, options: Mapping[str, str] | None, assumed: CheckFacts) -> CheckFacts:
    """Return the check of a section; `options` are the values on its members' lines, None if they are unknown."""
    found = _of_section(proxy.check_lines, proxy.inherited_check_lines, assumed)
    if options is None:
        return replace(found, port=found.port or assumed.port)
    interval_s = _seconds(options.get("inter"), DEFAULT_INTERVAL_S, assumed.interval_s)
    return replace(
        found,
        port=found.port or number_of(options.get("port"), None, assumed.port),
        interval_s=interval_s,
        fast_interval_s=_seconds(options.get("fastinter"), interval_s, assumed.fast_interval_s),
        fall=number_of(options.get("fall"), None, assumed.fall) or DEFAULT_FALL,
    )


def number_of(written: str | None, default: int | None, assumed: int | None) -> int | None:
    """Return the number that is written, HAProxy's `default` without one, or the `assumed` one for a variable."""
    if written is None:
        return default
    return int(written) if written.isascii() and written.isdecimal() and len(written) < 11 else assumed


def _seconds(written: str | None, default_s: float, assumed_s: float) -> float:
    return default_s if written is None else seconds_of(written) or assumed_s


@lru_cache(maxsize=1000)  # services have these lines in common
def _of_section(lines: tuple[str, ...], inherited: int, assumed: CheckFacts) -> CheckFacts:
    """Return the assumed check with what the section's lines say. Its port is that of a `connect` rule, or None."""
    words = [split_words(line)[1] for line in lines]
    found = _with_timeout(assumed, words)
    if any(each[0] == ".if" and each[1] not in ("mode", "timeout", "source") for each in words):
        return replace(found, port=None)
    option, rules, sends = _rules(words, inherited)
    kind = option[1] if option else ""
    connects = (dict(pairwise(each)) for each in rules if each[1] == "connect")
    found = replace(found, port=number_of(next(connects, {}).get("port"), None, assumed.port))
    if kind != "httpchk":
        return replace(found, name=_NAMES.get(kind, TCP_CHECK), host="", expects="")
    if not sends:
        return replace(found, name=_WITHOUT_REQUEST, host="", expects="")
    return _with_request(replace(found, expects=_expects(rules) or assumed.expects or DEFAULT_STATUS), option, rules)


def _with_timeout(assumed: CheckFacts, lines: Sequence[_Words]) -> CheckFacts:
    for words in reversed(lines):
        match words:
            case [".if", "timeout", "check", duration]:
                return replace(assumed, written_timeout=duration)
            case ["timeout", "check", duration]:
                return replace(assumed, written_timeout=duration, timeout_s=seconds_of(duration) or assumed.timeout_s)
    return replace(assumed, written_timeout="", timeout_s=None)


def _rules(lines: Sequence[_Words], inherited: int) -> _Rules:
    """Return the lines that make up the check. The first `inherited` of all lines are those of `defaults`."""
    options = [each for each in lines if each[0] == "option"]
    option = options[-1] if options else ()
    keyword = {"httpchk": "http-check", "tcp-check": "tcp-check"}.get(option[1]) if option else None
    own = [each for each in lines[inherited:] if each[0] == "option" or _is_rule(each, keyword)]
    applying = own or lines
    rules = [each for each in applying if _is_rule(each, keyword)]
    if option in applying:
        return _Rules(option, rules, sends=True)
    # The request of an inherited `option httpchk` is a rule too, and is lost with the others.
    return _Rules(option[:2], rules, sends=any(each[1] == "send" for each in rules))


def _is_rule(words: _Words, keyword: str | None) -> bool:
    return words[0] == keyword and len(words) > 1 and words[1] not in ("disable-on-404", "send-state")


def _with_request(assumed: CheckFacts, option: _Words, rules: Sequence[_Words]) -> CheckFacts:
    """Return the check with the first request that it sends."""
    given = option[2:]
    method, path = given[:2] if len(given) > 1 else ("OPTIONS", *(given or "/"))
    send = next((each for each in rules if each[1] == "send"), ())
    values = dict(pairwise(send))
    if "uri-lf" in values:
        usual = _USUAL_PATH.search(values["uri-lf"])
        path = usual[1] if usual else values["uri-lf"]
    name = f"{values.get('meth', method)} {values.get('uri', path)}"
    host = _host(given, send)
    is_host_known = "%" not in host and "$" not in host
    return replace(assumed, name=name, host=host if is_host_known else assumed.host)


def _host(of_option: _Words, send: _Words) -> str:
    for keyword, name, value in zip(send, send[1:], send[2:], strict=False):
        if keyword == "hdr" and name.lower() == "host":
            return value
    if in_version := _HOST_IN_VERSION.search(" ".join(of_option[2:])):
        return in_version[1]
    return "".join(of_option[3:4])  # from HAProxy 3.1 on, the option may end with the host


def _expects(rules: Sequence[_Words]) -> str:
    """Return what passes, such as `200-299` or `string OK`; empty if a variable decides."""
    found = []
    for words in (list(each[2:]) for each in rules if each[1] == "expect"):
        while words and words[0] in _EXPECT_OPTIONS:
            del words[:2]
        found.append(" ".join(words).removeprefix("status "))
    text = " and ".join(found) or DEFAULT_STATUS
    return "" if re.search(r"\$[{\w]", text) else text
