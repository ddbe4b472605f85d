"""Keeps the JSON access log valid in a frontend that logs a request before its end. Pure.

With `option logasap`, HAProxy writes the bytes and the duration so far as `+54`, which is no number in JSON. HAProxy
2.6 has no other way to log them, so they become strings there.
"""

import re

from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.proxy.config_text.proxies import Proxy, proxies_in

_EVENTS = ('"event": "request.ended"', '"event": "connection.ended"')

_WITH_PLUS = re.compile(r'(?<=": )%(?:B|Ta|Tt)\b')


def is_json_log(line: ConfigLine) -> bool:
    """Return whether this is the `log-format` of the shipped fragments."""
    return line.words[0] == "log-format" and any(event in line.text for event in _EVENTS)


def with_valid_early_logs(text: str) -> str:
    """Return the configuration with those two fields quoted, in each JSON log that is written early."""
    if "logasap" not in text:
        return text
    lines = text.split("\n")
    for proxy in filter(_logs_early, proxies_in(text)):
        for line in filter(is_json_log, proxy.lines):
            lines[line.number - 1] = _WITH_PLUS.sub(r'"\g<0>"', line.text)
    return "\n".join(lines)


def _logs_early(proxy: Proxy) -> bool:
    is_early = False
    for line in proxy.lines:
        match line.words:
            case ["option", "logasap"]:
                is_early = True
            case ["no", "option", "logasap"] if not line.is_conditional:
                is_early = False
    return is_early
