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
UNFILTERED = (
    f"the firewall forwards every packet, so {_EXPOSED}; upgrade to Docker 28, or {_SET_POLICY} unless the host is a "
    "router"
)
"""Before version 28, Docker sets that policy only if it finds forwarding off, and so not at a restart."""

_CHAIN = re.compile(r"^\tchain (\S+) \{[^\n]*\n(.*?)^\t\}", re.MULTILINE | re.DOTALL)
_REFUSAL = r'(drop|reject|xt target "?REJECT)\b'
_REFUSES_THE_REST = re.compile(rf"policy drop|^\t\t(counter )?{_REFUSAL}", re.MULTILINE)
_LEGACY_FILTER = re.compile(r"^(-P FORWARD|-A FORWARD -j|-A DOCKER(-USER)? .*-j) (DROP|REJECT)", re.MULTILINE)


def problem_of(ruleset: str, legacy: str, bridges: Iterable[str]) -> str:
    """Return what is wrong, with the remedy; empty if nothing is.

    `ruleset` is from `nft --stateless list ruleset`, and `legacy` from `iptables-legacy -S`. `bridges` are those of the
    listed containers.
    """
    tables = re.split(r"^table ", ruleset, flags=re.MULTILINE)
    ipv4 = "".join(table for table in tables if table.startswith(("ip ", "inet ")))
    has_own_table = "ip docker-bridges {" in ipv4  # Docker's firewall backend `nftables`
    has_docker_rules = has_own_table or "\tchain DOCKER {" in ipv4 or "-N DOCKER\n" in legacy
    is_filtered = has_own_table or _filters(ipv4) or _LEGACY_FILTER.search(legacy)
    if not is_filtered:
        return UNFILTERED if has_docker_rules else GONE
    unknown = sorted({bridge for bridge in bridges if bridge not in ipv4 and bridge not in legacy})
    if has_docker_rules and unknown:
        return (
            f"Docker's firewall rules are older than its network on {unknown[0]}, whose containers are therefore cut "
            "off or exposed: restart Docker, and leave its rules out of the file that the firewall loads"
        )
    return ""


def _filters(tables: str) -> bool:
    """Return whether Docker or the operator refuses forwarded packets."""
    for name, rules in _CHAIN.findall(tables):
        if name in {"DOCKER", "DOCKER-USER"} and re.search(_REFUSAL, rules):
            return True
        if "hook forward" in rules and _REFUSES_THE_REST.search(rules):
            return True
    return False
