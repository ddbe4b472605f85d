"""Whether a configuration lets rosterd choose the server of a request, for a fallback or a random split. Pure.

A read that may fall back reaches its backend over a second connection, with few of the variables of the frontend. A
custom rule there that depends on the client's connection or on other variables would decide wrongly, perhaps to let a
request in. Such a service gets no fallback.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from rosterd.model import ParsedConfig
from rosterd.model.running import WAIT_SERVER
from rosterd_node.shared.server_keywords import is_any_on

USE_SERVER: Final = "use-server %[var(txn.use_server)]"
_FORCE_PERSIST: Final = "force-persist if { var(txn.use_server) -m found }"
_ROUTE: Final = "use_backend rosterd:switch"

_KEPT_VARIABLES: Final = "use_server|service|client|prefix|path|may_go|no_sni"
_NEEDS_FIRST_PASS: Final = re.compile(
    rf"\b(txn|sess)\.(?!({_KEPT_VARIABLES})\b)|var\(req\."
    r"|\b(ssl_[cf]c?|fc_|fe_|so_|sc[0-9_]|capture[ .]|unique-id|http_first_req|req\.ver\b|HTTP_[123])"
    r"|%(\{[^}]*\})?(ID|ft?|ssl[cv])\b"
)

_IN_TURN: Final = ("roundrobin", "static-rr", "leastconn")
_OWN_SHARE: Final = frozenset({"backup", "agent-check", "slowstart"})
_CHOOSES_SERVER: Final = re.compile(r"(cookie|stick|use-server|persist) ")


def is_use_server(words: Sequence[str]) -> bool:
    return " ".join(words[:2]) == USE_SERVER


def is_force_persist(words: Sequence[str]) -> bool:
    return " ".join(words) == _FORCE_PERSIST


def why_no_fallback(config: ParsedConfig, service: str) -> str:
    """Return an empty text if the reads of the service can fall back."""
    lines = _lines_of(config, service)
    has_route = any(line.startswith(_ROUTE) for _, line in config.frame)
    if not has_route or not any(line.startswith(USE_SERVER) for line in lines):
        return 'the template lacks the fragment `fallback`: extend "rosterd:shipped"'
    if line := _first_rule_of_first_pass(lines):
        return f"a rule in the backend of {service} depends on the frontend: move `{line[:80]}` there"
    return ""


def can_split(config: ParsedConfig, service: str) -> bool:
    """Return whether any server of a member may get any request of the service, as it may by round robin."""
    proxy = config.proxies.get(service)
    if proxy is None or proxy.balance not in _IN_TURN:
        return False
    if any(key[0] == service and key[1] != WAIT_SERVER for key in config.template_servers):
        return False
    of_members = {options for key, options in config.options.items() if key[0] == service}
    if any(is_any_on(_OWN_SHARE, options) for options in of_members):
        return False
    return not any(
        _CHOOSES_SERVER.match(line) and not line.startswith(USE_SERVER) for line in _lines_of(config, service)
    )


def _lines_of(config: ParsedConfig, service: str) -> list[str]:
    """Return the lines of the service's backend, after those of its `defaults` section."""
    own = [line for section, line in config.frame if section.split(" ")[:2] == ["backend", service]]
    base = f"defaults {own[0].rpartition(' ')[2]}" if own else ""
    return [*(line for section, line in config.frame if section == base), *own]


def _first_rule_of_first_pass(lines: Iterable[str]) -> str:
    rules = (line for line in lines if not line.startswith(("log-format", "backend ", "server ")))
    return next((line for line in rules if _NEEDS_FIRST_PASS.search(line)), "")
