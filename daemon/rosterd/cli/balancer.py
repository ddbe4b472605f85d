"""`rosterd init`: makes a machine a balancer of a cluster.

`obstacle` checks the preconditions, `first_settings` prompts for values, `wheel_install` stands in for the Debian
packages, and `balancer_setup` changes the machine. An HAProxy that serves its own configuration is not taken over:
the operator stops it first. `rosterd-node` sets up the Serf agent and prints its own errors.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path
from typing import Final

import click
import psutil

from rosterd.cli import check as file_check
from rosterd.cli import shared_address, wheel_install
from rosterd.cli.balancer_setup import (
    DROP_IN,
    NODE_COMMAND,
    PACKAGED,
    BalancerSetup,
    undone_on_failure,
    wait_until_ready,
    write_settings,
)
from rosterd.cli.first_settings import Choices, ask, assignments, edited, require_choices
from rosterd.cli.shared_address import SharedAddress
from rosterd.config.render_child import RenderChild
from rosterd.errors import SetupRefused
from rosterd.paths import SETTINGS_FILE
from rosterd.settings import ServiceSettings, Settings, load
from rosterd.system.files import read_text
from rosterd.system.network import read_addresses

ROOT: Final = Path("/")
DEFAULTS: Final = Path("/etc/default/haproxy")
OVERRIDING: Final = ("CONFIG=", "EXTRAOPTS=", "PIDFILE=")
"""Beginnings of the lines in `DEFAULTS` that take precedence over the drop-in."""

ELSEWHERE: Final = ("192.0.2.1", 9)
"""A documentation address, for finding the default route. No packet is sent."""

INTERFACES: Final = Path("/sys/class/net")


@dataclass(frozen=True, slots=True)
class PortInUse:
    port: int
    program: str


def obstacle(wanted: Iterable[int], in_use: Iterable[PortInUse], haproxy_defaults: str) -> str:
    """Return why this machine cannot become a balancer with these ports, and what to do; empty if it can."""
    for line in haproxy_defaults.splitlines():
        if line.strip().startswith(OVERRIDING):
            return f"{DEFAULTS} has the line {line.strip()!r}, which overrides rosterd's options: remove it"
    # The daemon may run already, after a run of this command that was killed.
    taken = {one.port: one.program for one in in_use if one.program != "rosterd"}
    for port, program in taken.items():
        if program == "haproxy":
            return (
                f"HAProxy serves port {port} with its own configuration. For rosterd to take over, "
                "carry its rules over into /etc/rosterd/haproxy.cfg.j2, stop it with `systemctl stop haproxy`, and run "
                "this again"
            )
    for port in wanted:
        if port in taken:
            return f"port {port} is taken by {taken[port]}: stop that program, or set another port in the settings"
    return ""


def line_for_nodes(token: str, service: ServiceSettings) -> str:
    """Return the command that a web node is added with; the token is on its standard input."""
    role = service.match.get("role", "ROLE")
    return f"rosterd-node join - --role {role} --port {service.port or 'PORT'} <<< {token}"


def init(
    settings_file: Path | None,
    choices: Choices,
    name: str | None,
    token_source: str | None,
    shared: SharedAddress | None,
) -> int:
    """Make this machine a balancer of a new cluster, or of the one whose token is at `token_source`: - or @FILE."""
    share = _share()
    if os.geteuid() != 0:
        raise SetupRefused("this changes services and files of the machine: run it as root")
    file = settings_file or SETTINGS_FILE
    with undone_on_failure() as undo:
        if not _is_packaged():
            wheel_install.install_balancer(undo)
        loaded, choices = load(file), _for_this_machine(choices)
        setup = BalancerSetup(loaded.proxy.config_file, undo, share=share)
        if sys.stdin.isatty() and sys.stdout.isatty() and not setup.has_begun:
            choices = ask(choices, loaded, addresses(), input)
        loaded = _write_settings(file, choices, loaded, undo)
        with closing(RenderChild()) as child:
            file_check.check(file, child)
        keepalived = None if shared is None else _keepalived(shared, loaded, share)
        if not setup.haproxy_is_ours() and (found := obstacle(_ports_of(loaded), _ports_in_use(), _text(DEFAULTS))):
            raise SetupRefused(found)
        setup.run((*_action(token_source), *_node_options(name, choices)))
        if keepalived is not None:
            setup.share_address(keepalived)
    if not wait_until_ready():
        raise SetupRefused("the daemon is not ready yet: `rosterd status` says why. All else is done")
    click.echo("this machine is a balancer; `rosterd status` shows what it serves")
    token = subprocess.run([NODE_COMMAND, "token"], stdout=subprocess.PIPE, text=True, check=False)  # noqa: S603
    if token.returncode == 0 and loaded.services:
        click.echo("\nOn each web node, with rosterd-node installed, as root (the line has a secret, for 24 hours):\n")
        click.echo(f"  {line_for_nodes(token.stdout.strip(), loaded.services[0])}")
    return 0


def show(
    settings_file: Path | None,
    choices: Choices,
    name: str | None,
    token_source: str | None,
    shared: SharedAddress | None,
) -> int:
    """Print every file that `init` would write; secrets are left out."""
    share, file = _share(), settings_file or SETTINGS_FILE
    of_wheel = () if _is_packaged() else (*wheel_install.node_files(), *wheel_install.balancer_files())
    files = {each.path: each.text for each in of_wheel if each.is_due}
    loaded = load(share / file.name if file in files else settings_file)
    text, choices = files.get(file) or _text(file), _for_this_machine(choices)
    if (new_text := _with_choices(text, choices, loaded)) != text:
        files[file] = new_text
    files[ROOT / DROP_IN] = _text(share / Path(PACKAGED).name)
    if shared is not None:
        files[ROOT / shared_address.CONFIGURATION] = _keepalived(shared, loaded, share)
    for path, content in files.items():
        _print_file(path, content)
    sys.stdout.flush()
    command = (NODE_COMMAND, *_action(token_source), "--dry-run", *_node_options(name, choices))
    return subprocess.run(command, check=False).returncode  # noqa: S603  a program of this machine, by name


def addresses() -> Mapping[str, str]:
    """Return the IPv4 addresses of this machine with their interfaces, first the one that is taken without a choice."""
    found = {
        one.address: interface
        for interface, present in psutil.net_if_addrs().items()
        for one in present
        if one.family == socket.AF_INET and not ip_address(one.address).is_loopback
    }
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
        try:
            trial.connect(ELSEWHERE)
            default = trial.getsockname()[0]
        except OSError:  # there is no default route
            default = ""
    return {address: found[address] for address in sorted(found, key=lambda one: _rank(one, found[one], default))}


def _for_this_machine(choices: Choices) -> Choices:
    return replace(choices, has_ipv6_alone=_has_ipv6_alone())


def _has_ipv6_alone() -> bool:
    outer = (one for one in read_addresses() if not (one.is_loopback or one.is_link_local))
    return {one.version for one in outer} == {6}


def _rank(address: str, interface: str, default: str) -> tuple[bool, bool, bool]:
    """Sort bridges without the default route last: like Docker's, they may only reach containers."""
    is_private, is_default = ip_address(address).is_private, address == default
    is_bridge = (INTERFACES / interface / "bridge").exists()
    return not (is_private and is_default), is_bridge and not is_default, not is_private


def _write_settings(file: Path, choices: Choices, loaded: Settings, undo: ExitStack) -> Settings:
    """Write these choices into the settings file, and return the settings with them."""
    text = _text(file)
    if (new_text := _with_choices(text, choices, loaded)) == text:
        return loaded
    undo.callback(write_settings, file, text)
    write_settings(file, new_text)
    changed = load(file)
    require_choices(choices, changed, str(file))
    return changed


def _with_choices(text: str, choices: Choices, loaded: Settings) -> str:
    for assignment in assignments(choices, loaded):
        text = edited(text, assignment)
    return text


def _keepalived(shared: SharedAddress, loaded: Settings, share: Path) -> str:
    of_package = ROOT / shared_address.PACKAGED
    packaged = _text(share / of_package.name).replace(str(of_package.parent), str(share))
    return shared_address.configuration(shared, loaded, packaged, _text(ROOT / shared_address.CONFIGURATION))


def _action(token_source: str | None) -> tuple[str, ...]:
    """Return the words by which `rosterd-node` creates a cluster, or joins one."""
    return ("create",) if token_source is None else ("join", token_source, "--role", "balancer")


def _node_options(name: str | None, choices: Choices) -> tuple[str, ...]:
    address = next((one for one, interface in addresses().items() if interface == choices.address), choices.address)
    given = (("--name", name), ("--address", address))
    return tuple(word for option, value in given if value for word in (option, value))


def _is_packaged() -> bool:
    return (ROOT / PACKAGED).exists()


def _share() -> Path:
    """Return the folder of the shipped files: that of the Debian package, else that of the wheel."""
    if _is_packaged():
        return (ROOT / PACKAGED).parent
    wheel_install.shipped(Path(PACKAGED).name)
    os.environ["PATH"] = f"{wheel_install.BIN}:{os.environ.get('PATH', os.defpath)}"  # for this wheel's rosterd-node
    return wheel_install.SHARE


def _ports_of(loaded: Settings) -> list[int]:
    return [port for _, port in loaded.binds()]


def _ports_in_use() -> list[PortInUse]:
    found = (one for one in psutil.net_connections("tcp") if one.status == psutil.CONN_LISTEN)
    return [PortInUse(one.laddr.port, psutil.Process(one.pid).name()) for one in found if one.laddr and one.pid]


def _text(path: Path) -> str:
    try:
        return read_text(path)
    except FileNotFoundError:
        return ""


def _print_file(path: Path, text: str) -> None:
    click.echo(f"{path}:\n" + "".join(f"    {line}\n" for line in text.splitlines()), nl=False)
