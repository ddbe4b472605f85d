"""Tells the `server` lines of a section apart: those of the sample members, and the template's own."""

import re
from collections.abc import Iterable

from rosterd.config.templates.template_variables import SAMPLES
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.proxy.config_text.proxies import Proxy
from rosterd_node.shared.server_keywords import is_disabled

_MEMBERS = frozenset(each.name for each in SAMPLES)
_AT_A_MEMBER = re.compile(rf"\[?(?:{'|'.join(re.escape(str(each.address)) for each in SAMPLES)})\]?(?::.*)?")


def name_of(line: ConfigLine) -> str:
    """Return the first argument of a line; empty if it has none, which HAProxy refuses later."""
    return "".join(line.words[1:2])


def members(proxy: Proxy) -> list[ConfigLine]:
    return [line for line in proxy.all("server") if name_of(line) in _MEMBERS]


def fixed(proxy: Proxy) -> list[ConfigLine]:
    """Return the lines that belong to no member. A loop may write further lines with a member's address."""
    others = (line for line in proxy.all("server") if name_of(line) not in _MEMBERS)
    return [line for line in others if not _AT_A_MEMBER.fullmatch(proxy.address_of(line))]


def active(proxy: Proxy, servers: Iterable[ConfigLine]) -> list[ConfigLine]:
    """Return the servers that get requests while all are up."""
    enabled = (line for line in servers if not is_disabled(proxy.options_of(line)))
    return [line for line in enabled if not proxy.has_flag(line, "backup") and proxy.value_of(line, "weight") != "0"]
