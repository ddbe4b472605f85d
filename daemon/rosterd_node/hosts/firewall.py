"""The rules that forward a host's ports to its containers, for balancers alone.

Docker gives a stopped container's address, and often its MAC address, to the next one. Only the name of its interface
is new. So each connection is marked with the host's port, and its SYN may leave the bridge only through the
interface that this port was given to. The kernel enforces that while none of our programs runs, and a reboot closes all
ports.
"""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd_node.hosts import docker_rules
from rosterd_node.hosts.config import HostError
from rosterd_node.hosts.listing import PORTS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rosterd_node.hosts.inventory import Forward

MARK = 0x52000000
"""The upper half of our packet marks; the lower is the port. Tailscale, Kubernetes and wg-quick use other bits."""

WITHIN_S = 10.0

_OUR_TABLES = (("ip", "rosterd"), ("bridge", "rosterd"))

_REMOVAL = "".join(f"table {family} {name}\ndelete table {family} {name}\n" for family, name in _OUR_TABLES)
"""Declaring a table first makes its deletion succeed in any case."""

_TABLES = """\
table ip rosterd {{
    chain from_other_hosts {{
        type nat hook prerouting priority -101
        ip daddr {address} tcp dport {ports} jump balancers
    }}
    chain from_this_host {{
        type nat hook output priority -101
        ip daddr {address} tcp dport {ports} jump balancers
    }}
    chain balancers {{
{balancers}
    }}
    chain containers {{
{containers}
    }}
    chain first_packets {{
        type filter hook postrouting priority 0
        tcp flags & (syn | ack) == syn ct mark & 0xffff0000 == {mark:#x} meta mark set ct mark
    }}
    chain replies_return_here {{
        type nat hook postrouting priority 99
        meta mark & 0xffff0000 == {mark:#x} masquerade
    }}
    chain from_containers {{
        type filter hook forward priority -1
        tcp dport {ports} tcp flags & (syn | ack) == syn jump other_hosts
    }}
    chain other_hosts {{
{hosts}
    }}
}}
table bridge rosterd {{
    chain to_containers {{
        type filter hook output priority 0
        meta mark & 0xffff0000 == {mark:#x} jump interfaces
    }}
    chain interfaces {{
{interfaces}
        drop
    }}
}}
"""
"""There are no sets or maps: with those that this image's `nft` writes, the older one of a host crashes."""

_EXCEPTION = f"DOCKER-USER -m connmark --mark {MARK:#x}/0xffff0000 -m comment --comment rosterd -j ACCEPT".split()
"""Lets our connections pass Docker's filter, whose drop no other table can overrule."""
_DOCKER_CHAIN = ("ip", "filter", _EXCEPTION[0])


def tables(address: str, forwards: Sequence[Forward], balancers: Iterable[str], hosts: Iterable[str]) -> str:
    """Return our tables in the syntax of `nft`."""
    return _TABLES.format(
        address=address,
        mark=MARK,
        ports=f"{PORTS[0]}-{PORTS[-1]}",
        balancers=_rules(f"ip saddr {each} jump containers" for each in sorted(balancers)),
        containers=_rules(
            f"tcp dport {each.host_port} ct mark set {MARK + each.host_port:#x} dnat to {each.address}:{each.port}"
            for each in forwards
        ),
        interfaces=_rules(f'meta mark {MARK + each.host_port:#x} oifname "{each.veth}" accept' for each in forwards),
        # Docker gives a container's packets the host's address, which may be that of a balancer.
        hosts=_rules(f"ip daddr {each} meta l4proto tcp reject with tcp reset" for each in sorted(hosts)),
    )


def _rules(rules: Iterable[str]) -> str:
    return "\n".join(f"        {rule}" for rule in rules)


class Tables:
    """Our tables in the kernel. The methods raise HostError."""

    def __init__(self) -> None:
        self.text = ""
        self._proven: str | None = None

    def set(self, text: str) -> None:
        _set_tables(text)
        self.text = text
        self._proven = None

    def repair(self) -> bool:
        """Return True if another program had changed or removed the tables.

        `nft` lists rules in other words than it was given. A listing is proven right if setting them again keeps it.
        """
        found = _listed_tables()
        if not self.text or found == self._proven:
            return False
        _set_tables(self.text)
        if _listed_tables() != found:
            return True
        self._proven = found or None
        return False


def _set_tables(text: str) -> None:
    """Replace our tables in one transaction. Raises HostError."""
    if error := _run("nft", "-f", "-", given=_REMOVAL + text):
        raise HostError(
            f"nft has refused the rules ({error}): a host needs a kernel with nftables for NAT and for bridges, and an "
            "engine that runs as root; elsewhere use the sidecars of docs/setups/sidecars.md"
        )


def _listed_tables() -> str:
    return "".join(_output("nft", "list", "table", *table) for table in _OUR_TABLES)


class DockerRules:
    """Docker's own rules in the kernel."""

    def __init__(self) -> None:
        self._were_seen = False

    def problem(self, veths: Iterable[str]) -> str:
        """Return what is wrong with them for the containers at these interfaces; empty if nothing is."""
        masters = (Path("/sys/class/net", veth, "master").resolve() for veth in veths)
        bridges = [master.name for master in masters if master.exists()]
        ruleset = _output("nft", "--stateless", "--terse", "list", "ruleset")
        self._were_seen |= docker_rules.are_in(ruleset)
        if not ruleset or not docker_rules.problem_of(ruleset, "", bridges, were_seen=self._were_seen):
            return ""
        legacy = _output("iptables-legacy", "-w", "-S")  # only now, since this loads its modules
        return docker_rules.problem_of(ruleset, legacy, bridges, were_seen=self._were_seen)


def has_exception() -> bool:
    return bool(_handles_of_exception()) or not _iptables("-C", *_EXCEPTION)


def _handles_of_exception() -> list[str]:
    """Find it also after `nft` has saved and loaded it. It still works then, but iptables cannot read its chain."""
    rules = _output("nft", "--handle", "list", "chain", *_DOCKER_CHAIN)
    return re.findall(rf"ct mark .*{MARK:#x}.* accept.* # handle (\d+)", rules)


def set_exception() -> None:
    """Add the exception to Docker's filter unless it is there. Raises HostError."""
    if not has_exception() and (error := _iptables("-I", *_EXCEPTION)):
        raise HostError(
            f"balancers on other hosts may not reach the containers, since no rule can be added to {_EXCEPTION[0]} "
            f'({error}): restart Docker; if that does not help, set "firewall-backend" to "iptables" in its '
            'daemon.json, and leave "iptables" on'
        )


def remove() -> None:
    """Remove all our rules."""
    _run("nft", "-f", "-", given=_REMOVAL)
    _iptables("-D", *_EXCEPTION)
    for handle in _handles_of_exception():
        _run("nft", "delete", "rule", *_DOCKER_CHAIN, "handle", handle)


def present_rules() -> str:
    """Return our rules as the kernel has them."""
    text = _listed_tables()
    if has_exception():
        text += f"# iptables -I {' '.join(_EXCEPTION)}\n"
    return text


def _iptables(*arguments: str) -> str:
    """Run the variant of iptables that Docker uses, as `_run` does. Asking the legacy one would load its modules."""
    for program in ("iptables-nft", "iptables-legacy"):
        if not _run(program, "-w", "-S", _EXCEPTION[0]):
            return _run(program, "-w", *arguments)
    return "there is no such chain"


def _output(*command: str) -> str:
    """Return the program's output; empty if it fails."""
    try:
        done = subprocess.run(command, capture_output=True, timeout=WITHIN_S, check=True)  # noqa: S603
    except (OSError, subprocess.SubprocessError):
        return ""
    return done.stdout.decode(errors="replace")


def _run(*command: str, given: str = "") -> str:
    """Return the first line of the program's error; empty if it succeeds."""
    try:
        done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=WITHIN_S, check=False)  # noqa: S603
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    if done.returncode == 0:
        return ""
    return done.stderr.strip().partition("\n")[0] or f"exit code {done.returncode}"
