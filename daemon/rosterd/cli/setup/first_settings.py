"""What `rosterd init` needs to know: the questions in a terminal, and what the answers change in the settings file.

An answer that is the present value changes nothing.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from rosterd.errors import SetupRefused
from rosterd.settings import Settings

MAX_PORT: Final = 65_535

_ROLE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_ONE_BIND = re.compile(r"(?P<host>[^,]*):(?P<port>[0-9]+)")

_HEADERS = {section: f"[{section}]\n" for section in ("proxy", "acme", "tls")}
_HEADERS["services"] = '[[services]]\nname = "nodes"\n'
"""What a file without the section gets."""

Read = Callable[[str], str]
"""Prints a question, and returns what was typed."""


@dataclass(frozen=True, slots=True)
class Choices:
    """An operator's choices for a new balancer; None keeps the present value."""

    address: str | None = None
    http_port: int | None = None
    role: str | None = None
    node_port: int | None = None
    has_ipv6_alone: bool = False
    """True for a machine without IPv4: its HAProxy has to listen at `[::]`, since no host means every IPv4 address."""
    acme: bool = False


@dataclass(frozen=True, slots=True)
class Assignment:
    """A line of the settings file, in its section; `services` is the first service."""

    section: str
    key: str
    value: str

    @property
    def line(self) -> str:
        return f"{self.key} = {self.value}\n"


def ask(given: Choices, loaded: Settings, addresses: Mapping[str, str], read: Read) -> Choices:
    """Ask for each value that is not given, if there are several to choose from. Enter accepts the default.

    `addresses` has the addresses of this machine with their interfaces, first the one that Serf would take.
    """
    address = given.address
    http_port = given.http_port
    role = given.role
    node_port = given.node_port
    if address is None and len(addresses) > 1:
        listed = ", ".join(f"{interface} {one}" for one, interface in addresses.items())
        question = f"This machine's address in the cluster, of {listed}"
        address = _answer(read, question, next(iter(addresses)), lambda text: address_of(text, addresses))
    bind = _ONE_BIND.fullmatch(loaded.proxy.http_bind)
    if http_port is None and bind is not None:
        http_port = _answer(read, "Port for clients", bind["port"], _port)
    for service in loaded.services[:1]:
        if role is None:
            role = _ask_role(read, service.match.get("role"))
        if node_port is None:
            node_port = _answer(read, "Port of their web servers", str(service.port), _port)
    return replace(given, address=address, http_port=http_port, role=role, node_port=node_port)


def _ask_role(read: Read, present: str | None) -> str | None:
    """Ask for the role. Enter keeps the service's `match` as it is, also one without a role."""
    default = "keep the present match" if present is None else present
    return _answer(read, "Role of the web nodes", default, lambda text: present if text == default else _role(text))


def address_of(text: str, addresses: Mapping[str, str]) -> str:
    """Return the address that an operator names, or that of an interface.

    Raises:
        ValueError: this machine has neither.
    """
    for address, interface in addresses.items():
        if text in (address, interface):
            return address
    raise ValueError("This machine has no such address or interface")


def assignments(choices: Choices, loaded: Settings) -> Iterator[Assignment]:
    """Yield the lines of the settings file that these choices change.

    Raises:
        SetupRefused: `http_bind` has several addresses, and none has the port.
    """
    present = {"http_bind": loaded.proxy.http_bind, "stats_bind": loaded.proxy.stats_bind}
    wanted = {**present, "http_bind": _with_port(present["http_bind"], choices.http_port)}
    if choices.acme and not loaded.acme.enabled:
        yield Assignment("acme", "enabled", "true")
    if choices.has_ipv6_alone:
        wanted = {key: re.sub(r"(^|,)(?=:[0-9])", r"\1[::]", binds) for key, binds in wanted.items()}
    for key, binds in wanted.items():
        if binds != present[key]:
            yield Assignment("proxy", key, json.dumps(binds))
    if choices.acme and choices.has_ipv6_alone and loaded.tls.bind.startswith(":"):
        yield Assignment("tls", "bind", json.dumps(f"[::]{loaded.tls.bind}"))
    for service in loaded.services[:1]:
        if choices.role is not None and choices.role != service.match.get("role"):
            pairs = {**service.match, "role": choices.role}
            inside = ", ".join(f"{json.dumps(tag)} = {json.dumps(value)}" for tag, value in pairs.items())
            yield Assignment("services", "match", f"{{ {inside} }}")
        if choices.node_port is not None and choices.node_port != service.port:
            yield Assignment("services", "port", str(choices.node_port))


def _with_port(binds: str, port: int | None) -> str:
    """Return `http_bind` with this port for clients."""
    if port is None or any(each.endswith(f":{port}") for each in binds.split(",")):
        return binds
    bind = _ONE_BIND.fullmatch(binds)
    if bind is None:
        raise SetupRefused(f"http_bind is {binds}: set port {port} there yourself")
    return f"{bind['host']}:{port}"


def edited(text: str, assignment: Assignment) -> str:
    """Return the settings file with this line in place of the present one; every other line stays."""
    lines = f"{text.rstrip()}\n".splitlines(keepends=True)
    header = re.compile(rf"\s*\[{{1,2}}\s*{assignment.section}\s*\]{{1,2}}")
    begin = next((number for number, line in enumerate(lines) if header.match(line)), None)
    if begin is None:
        return f"{text.rstrip()}\n\n{_HEADERS[assignment.section]}{assignment.line}"
    end = next(
        (number for number in range(begin + 1, len(lines)) if lines[number].lstrip().startswith("[")), len(lines)
    )
    key = re.compile(rf"\s*{assignment.key}\s*=")
    present = next((number for number in range(begin + 1, end) if key.match(lines[number])), None)
    if present is None:
        lines.insert(begin + 1, assignment.line)
    else:
        lines[present] = assignment.line
    return "".join(lines)


def require_choices(choices: Choices, loaded: Settings, file: str) -> None:
    """Check that the settings, which were read again, have these choices.

    Raises:
        SetupRefused: a variable of the environment, or another notation in the file, takes precedence.
    """
    for left in assignments(choices, loaded):
        raise SetupRefused(f"{file}: set {left.key} of {left.section} to {left.value} yourself, then run this again")


def _answer[Value](read: Read, question: str, default: str, parse: Callable[[str], Value]) -> Value:
    """Ask until the answer can be used."""
    problem = ""
    while True:
        try:
            return parse(read(f"{problem}{question} [{default}]: ").strip() or default)
        except ValueError as error:
            problem = f"{error}.\n"


def _port(text: str) -> int:
    if not (text.isascii() and text.isdigit() and 0 < int(text[:6]) <= MAX_PORT):
        raise ValueError(f"A port is a number from 1 to {MAX_PORT}")
    return int(text)


def _role(text: str) -> str:
    if not _ROLE.fullmatch(text):
        raise ValueError("A role has letters, digits, '.', '_' and '-'")
    return text
