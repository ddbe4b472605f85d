"""Judges whether Docker's firewall rules still protect and connect the containers. No I/O.

Docker turns forwarding on, and only its rules keep a neighbour from routing packets straight to a container. It does
not notice when another program removes them, or puts older ones back.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

_EXPOSED = "its containers are exposed: other machines on its network can reach them past all access rules"
_SET_POLICY = "run `iptables -P FORWARD DROP`"

GONE = f"Docker's firewall rules are gone, as after `nft flush ruleset`, so {_EXPOSED}; restart Docker"
REPLACED = (
    "Docker's firewall rules are gone, so its containers are cut off, or exposed as far as the host's own rules "
    "forward to them: restart Docker"
)
UNFILTERED = (
    f"the firewall forwards every packet, so {_EXPOSED}; upgrade to Docker 28, or {_SET_POLICY} unless the host is a "
    "router"
)
"""Before version 28, Docker sets that policy only if it finds forwarding off, and so not at a restart."""

_OWN_TABLE = "table ip docker-bridges {"
"""That of Docker's firewall backend `nftables`."""
_CHAIN = re.compile(r"^\tchain (\S+) \{[^\n]*\n(.*?)^\t\}", re.MULTILINE | re.DOTALL)
_REFUSAL = r'(drop|reject|xt target "?REJECT)\b'
_REFUSES_THE_REST = re.compile(rf"policy drop|^\t\t(counter )?{_REFUSAL}", re.MULTILINE)
_LEGACY_FILTER = re.compile(r"^(-P FORWARD|-A FORWARD -j|-A DOCKER(-USER)? .*-j) (DROP|REJECT)", re.MULTILINE)


def are_in(ruleset: str) -> bool:
    return _OWN_TABLE in ruleset or "\tchain DOCKER {" in _for_ipv4(ruleset)


def problem_of(ruleset: str, legacy: str, bridges: Iterable[str], *, were_seen: bool = False) -> str:
    """Return what is wrong, with the remedy; empty if nothing is.

    `ruleset` is from `nft --stateless list ruleset`, and `legacy` from `iptables-legacy -S`. `bridges` are those of the
    listed containers. Unless Docker's rules `were_seen`, the operator may have turned them off for rules of their own.
    """
    ipv4 = _for_ipv4(ruleset)
    has_docker_rules = are_in(ruleset) or "-N DOCKER\n" in legacy
    is_filtered = _OWN_TABLE in ruleset or _filters(ipv4) or _LEGACY_FILTER.search(legacy)
    if not is_filtered:
        return UNFILTERED if has_docker_rules else GONE
    if not has_docker_rules:
        return REPLACED if were_seen else ""
    unknown = sorted({bridge for bridge in bridges if bridge not in ipv4 and bridge not in legacy})
    if unknown:
        return (
            f"Docker's firewall rules are older than its network on {unknown[0]}, whose containers are therefore cut "
            "off or exposed: restart Docker, and leave its rules out of the file that the firewall loads"
        )
    return ""


def _for_ipv4(ruleset: str) -> str:
    tables = re.split(r"^table ", ruleset, flags=re.MULTILINE)
    return "".join(table for table in tables if table.startswith(("ip ", "inet ")))


def _filters(tables: str) -> bool:
    """Return whether Docker or the operator refuses forwarded packets."""
    for name, rules in _CHAIN.findall(tables):
        if name in {"DOCKER", "DOCKER-USER"} and re.search(_REFUSAL, rules):
            return True
        if "hook forward" in rules and _REFUSES_THE_REST.search(rules):
            return True
    return False
