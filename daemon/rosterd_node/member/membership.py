"""The files of a machine that has joined a cluster, and the members that its agent lists. No I/O."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd_node.member import exact_name
from rosterd_node.shared.tags import BALANCER

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

ETC = Path("/etc/rosterd-node")
SETTINGS = ETC / "agent.env"
RPC_KEY = ETC / "rpc_key"
STATE = Path("/var/lib/rosterd-node")
KEYRING = STATE / "keyring"
"""The gossip keys. The agent keeps the file up to date when they are changed."""
TAGS = STATE / "serf-tags.json"
"""The node's tags. The agent keeps the file up to date too, and reads it at each start."""
LEAVING = STATE / "leaving.json"
"""While `rosterd-node leave` waits: the tags that it has set to `maint`, with their values if it fails."""
NAME_LOST = STATE / exact_name.LOST_FILE
ORDER = Path("/etc/systemd/system/rosterd-agent.service.d/stops-first.conf")

VERSION_VARIABLE = "NODE_FILES_VERSION"
VERSION = 1
"""The version of all these files. Serf writes two of them, so only SETTINGS states it; without the line it is 1."""

MAX_SEEDS = 3

STOPS_FIRST = """\
# At a shutdown systemd stops first what it started last: the agent leaves, and only then the web server stops.
[Unit]
After=multi-user.target
"""


_IDENTITY = {"NODE": "name", "SERF_ROLE": "role", "SERVICE_PORT": "port", "NODE_ADDRESS": "address"}
"""The variables that a member keeps until it leaves, with the option of `join` for each."""

_VARIABLE = re.compile(r"\s*([A-Za-z_]\w*)\s*=([^\0\ufffd]*)")


class SettingsFileError(Exception):
    """The agent's settings file is damaged, or is of a newer release."""


@dataclass(frozen=True, slots=True)
class Node:
    """A machine as a member of a cluster."""

    name: str
    role: str
    port: int | None
    address: str | None
    seeds: tuple[str, ...]
    key: str = field(repr=False)
    tags: Mapping[str, str] = field(default_factory=dict)
    exact_name_at: str | None = None
    """The address at which its agent has the name without a suffix."""


@dataclass(frozen=True, slots=True)
class File:
    """A file that a join writes."""

    path: Path
    text: str = field(repr=False)

    @property
    def shown(self) -> str:
        """The file as a dry run prints it."""
        return f"{self.path}:\n" + ("    (a secret)\n" if self.path == KEYRING else _indented(self.text))


@dataclass(frozen=True, slots=True)
class Member:
    """A member as the agent lists it; `endpoint` is where it gossips."""

    name: str
    endpoint: str
    status: str
    tags: Mapping[str, str]

    @property
    def node(self) -> str:
        """The name that people know it by."""
        return self.tags.get("node") or self.name

    @property
    def address(self) -> str:
        return self.endpoint.rpartition(":")[0].strip("[]")

    @property
    def is_alive(self) -> bool:
        """True if it can receive a query."""
        return self.status == "alive"

    @property
    def is_balancer(self) -> bool:
        """True if it has the role of a balancer."""
        return self.tags.get("role") == BALANCER

    def state(self, key: str) -> str:
        """Return the value of the tag `state` or `state.SERVICE`, as the balancers read it."""
        return self.tags.get(key, "ready").strip().lower()


def _indented(text: str) -> str:
    return "".join(f"    {line}\n" for line in text.splitlines())


def variables_of(node: Node) -> dict[str, str]:
    """Return the agent's settings; agent_settings.py has their meaning."""
    return {
        VERSION_VARIABLE: str(VERSION),
        "NODE": node.name,
        "SERF_ROLE": node.role,
        **({"SERVICE_PORT": str(node.port)} if node.port else {}),
        **({"NODE_ADDRESS": node.address} if node.address else {}),
        **({"SERF_JOIN": ",".join(node.seeds)} if node.seeds else {}),
        **({exact_name.VARIABLE: node.exact_name_at} if node.exact_name_at else {}),
    }


def files_of(node: Node, settings: str = "") -> tuple[File, ...]:
    """Return the files that make a machine this node. What an operator has added to the present `settings` stays."""
    ours = {VERSION_VARIABLE, "SERF_JOIN", exact_name.VARIABLE, *_IDENTITY}
    lines = [f"{key}={value}" for key, value in variables_of(node).items()]
    lines += (line for line in settings.splitlines() if line.partition("=")[0].strip() not in ours)
    files = [File(KEYRING, json.dumps([node.key]) + "\n")]
    if node.tags:
        files.append(File(TAGS, json.dumps(dict(node.tags)) + "\n"))
    files.append(File(SETTINGS, "".join(f"{line}\n" for line in lines)))
    # A balancer's agent has to start before its daemon is ready, and so before that target is reached.
    if node.port is not None:
        files.append(File(ORDER, STOPS_FIRST))
    return tuple(files)


def with_exact_name(settings: str, address: str) -> str:
    """Return the agent's settings with the address at which it has its exact name."""
    lines = [line for line in settings.splitlines() if line.partition("=")[0].strip() != exact_name.VARIABLE]
    return "\n".join([*lines, f"{exact_name.VARIABLE}={address}\n"])


def parse_settings(text: str) -> dict[str, str]:
    """Return the variables of the agent's settings, which systemd reads as an `EnvironmentFile`.

    Raises:
        SettingsFileError: the text is damaged, or has a newer version.
    """
    variables: dict[str, str] = {}
    problems = []
    for number, line in enumerate(text.splitlines(), 1):
        if found := _VARIABLE.fullmatch(line):
            variables[found[1]] = found[2].strip().strip("\"'")
        elif line.strip() and not line.lstrip().startswith(("#", ";")):
            problems.append(f"line {number} is not NAME=VALUE")
    version = variables.get(VERSION_VARIABLE, "1")
    if not re.fullmatch(r"[1-9][0-9]{0,8}", version):
        problems.append(f"{VERSION_VARIABLE} is {version!r}")
    elif int(version) > VERSION:
        raise SettingsFileError(
            f"{SETTINGS} has version {version}, and this rosterd-node reads up to {VERSION}: upgrade rosterd-node"
        )
    problems += (f"{name} is missing" for name in ("NODE", "SERF_ROLE") if not variables.get(name))
    if problems:
        raise SettingsFileError(
            f"{SETTINGS} is damaged: {problems[0]}. Correct it, or run `rosterd-node leave --force` and join again"
        )
    return variables


def conflicts(node: Node, variables: Mapping[str, str]) -> dict[str, tuple[str | None, str | None]]:
    """Return the present and the wanted value of each option in which a member differs from this node."""
    wanted = variables_of(node)
    return {
        option: (variables.get(name), wanted.get(name))
        for name, option in _IDENTITY.items()
        if variables.get(name) != wanted.get(name)
    }


def parse_members(text: str) -> list[Member]:
    """Parse the output of `serf members -format=json`."""
    return [Member(one["name"], one["addr"], one["status"], one["tags"] or {}) for one in json.loads(text)["members"]]


def seeds_of(members: Iterable[Member]) -> tuple[str, ...]:
    """Return the addresses that new nodes should join: those of balancers, which stay longest."""
    alive = (member for member in members if member.is_balancer and member.is_alive)
    return tuple(member.address for member in alive)[:MAX_SEEDS]


def balancers_of(members: Iterable[Member]) -> dict[str, Member]:
    """Return by name the balancers that may send requests: also those whose agent has failed and not restarted."""
    balancers = [member for member in members if member.is_balancer]
    found: dict[str, Member] = {}
    for member in balancers:
        if member.is_alive:
            found[member.name if member.node in found else member.node] = member
    endpoints = {member.endpoint for member in found.values()}
    for member in balancers:
        if member.status == "failed" and member.endpoint not in endpoints:
            found.setdefault(member.node, member)
    return dict(sorted(found.items()))


def leaving_tags(members: Iterable[Member], own: Member) -> dict[str, str]:
    """Return the tags that take a node out before it leaves.

    Balancers keep the last drained server of a service in the traffic, so a node without a peer there sets `maint`.
    """
    others = [member for member in members if member.is_alive and member.name != own.name]
    changes = {"state": "maint" if own.state("state") == "maint" else "drain"}
    for key, value in own.tags.items():
        if (key == "role" or key.startswith("service.")) and all(one.tags.get(key) != value for one in others):
            changes["state" if key == "role" else f"state.{key.removeprefix('service.')}"] = "maint"
    return changes


def namesakes(members: Iterable[Member], own: Member) -> tuple[str, ...]:
    """Return the endpoints of other alive members with the same tag `node`."""
    return tuple(one.endpoint for one in members if one.is_alive and one.name != own.name and one.node == own.node)
