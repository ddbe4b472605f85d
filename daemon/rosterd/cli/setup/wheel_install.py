"""What the Debian packages install, for a rosterd that came from a wheel: users, units, first settings and commands.

`rosterd init` and `rosterd-node join` begin with this, and then continue as they do with the packages. Units go below
/usr/local, so that an operator's own in /etc/systemd take precedence. Files in /etc are never replaced.
"""

import os
import pwd
import re
import secrets
import shutil
import stat
import subprocess
import sys
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rosterd.errors import SetupRefused
from rosterd.paths import ETC, RUN, SETTINGS_FILE, STATE
from rosterd.system.files import Rights, replace_file
from rosterd_node import command as node_command

BIN: Final = Path(sys.prefix, "bin")
SHARE: Final = Path(sys.prefix, "share/rosterd")
LINKS: Final = Path("/usr/local/bin")
UNITS: Final = Path("/usr/local/lib/systemd/system")
RPC_KEY: Final = Path("/etc/rosterd-node/rpc_key")
AGENT_STATE: Final = Path("/var/lib/rosterd-node")
AGENT_USER: Final = "_serf"
NODE_PACKAGE: Final = Path("/usr/lib/rosterd-node/haproxy/node/node_command.py")

_HIDDEN_FROM_UNITS: Final = re.compile(r"^/(root|home|tmp|var/tmp|run/user)/|[^\w/.+@-]")
"""Directories that the units' sandboxes hide, and characters that a unit file would interpret."""


@dataclass(frozen=True, slots=True)
class File:
    path: Path
    text: str

    @property
    def is_due(self) -> bool:
        """True if it is missing, or an outdated unit."""
        return not self.path.exists() or (self.path.parent == UNITS and self.path.read_text("utf-8") != self.text)


def shipped(name: str) -> str:
    """Return a file of the wheel. Raises SetupRefused if this installation has none."""
    try:
        return (SHARE / name).read_text(encoding="utf-8")
    except FileNotFoundError:
        raise SetupRefused(
            f"{SHARE / name} is missing: install the Debian packages, or the wheel with pipx (docs/setups/debian.md)"
        ) from None


def node_files() -> tuple[File, ...]:
    """Return the files of a Serf agent; none if the package rosterd-node has installed them."""
    if NODE_PACKAGE.exists():
        return ()
    unit = shipped("rosterd-agent.service").replace("=/usr/lib/rosterd-node", f"={SHARE / 'node'}")
    return (File(UNITS / "rosterd-agent.service", unit.replace("=/usr/bin/python3", f"={sys.executable}")),)


def balancer_files() -> tuple[File, ...]:
    """Return the files of the daemon."""
    settings = re.sub(r"(?m)^rpc_address.*\n", rf'\g<0>auth_key_file = "{RPC_KEY}"\n', shipped("rosterd.toml"))
    return (
        File(UNITS / "rosterd.service", shipped("rosterd.service")),
        File(SETTINGS_FILE, settings),
        *(File(ETC / name, shipped(name)) for name in ("haproxy.cfg.j2", "errors/503.http")),
    )


def install_balancer(undo: ExitStack) -> None:
    """Install what is missing for a balancer; `undo` gets the callbacks that remove it."""
    _require_machine("haproxy", "serf")
    install_node(undo)
    try:
        pwd.getpwnam("rosterd")
    except KeyError:
        undo.callback(subprocess.run, ["userdel", "rosterd"], check=False)
    _run("systemd-sysusers", "--inline", 'u rosterd - "rosterd" /nonexistent', f"m rosterd {AGENT_USER}")
    for folder in (STATE, RUN):  # systemd creates them
        if not folder.exists():
            undo.callback(shutil.rmtree, folder, ignore_errors=True)
    _link("rosterd", undo)
    _write(balancer_files(), undo)


def install_node(undo: ExitStack) -> None:
    """Install what is missing for a Serf agent; `undo` gets the callbacks that remove it."""
    if not (files := node_files()):
        return
    agent = _require_machine("serf")
    _make_folder(RPC_KEY.parent, undo, 0o750, (0, agent.pw_gid))
    _make_folder(AGENT_STATE, undo, 0o700, (agent.pw_uid, agent.pw_gid))
    if not RPC_KEY.exists():
        undo.callback(RPC_KEY.unlink, missing_ok=True)
        replace_file(RPC_KEY, f"{secrets.token_hex(24)}\n".encode(), Rights(0o640, (agent.pw_uid, agent.pw_gid)))
    _link("rosterd-node", undo)
    _write(files, undo)


def node_main() -> int:
    """Run `rosterd-node` from a wheel. A join that fails removes what was installed for it."""
    arguments = sys.argv[1:]
    joins = arguments[:1] in (["join"], ["create"]) and not {"--dry-run", "--help", "-h"}.intersection(arguments)
    try:
        with ExitStack() as undo:
            if joins and os.geteuid() == 0:
                install_node(undo)
            code = node_command.main(arguments)
            # A node whose health check fails has joined all the same, and its agent needs the unit.
            if code == 0 or RPC_KEY.with_name("agent.env").exists():
                undo.pop_all()
    except (SetupRefused, OSError) as error:
        sys.stderr.write(f"rosterd-node: {error}\n")
        return 1
    return code


def is_usable_by_services(path: Path) -> bool:
    """Return whether a sandboxed service without privileges can reach a program or folder."""
    real = path.resolve()
    is_public = all(each.stat().st_mode & stat.S_IXOTH for each in (real, *real.parents))
    return is_public and not _HIDDEN_FROM_UNITS.search(str(real))


def _require_machine(*programs: str) -> pwd.struct_passwd:
    """Return the agent's user. Raises SetupRefused if the units cannot run here."""
    for path in (Path(sys.prefix), Path(sys.executable)):
        if not is_usable_by_services(path):
            raise SetupRefused(
                f"services cannot use {path.resolve()}: install rosterd and its Python readable for all, and outside "
                "of home directories: "
                "`PIPX_HOME=/opt/pipx PIPX_BIN_DIR=/usr/local/bin pipx install --python PYTHON WHEEL`"
            )
    if not Path("/run/systemd/system").is_dir():
        raise SetupRefused(f"this needs systemd; without it, see docs/setups/by-hand.md and the files in {SHARE}")
    with suppress(KeyError):
        if all(map(shutil.which, programs)):
            return pwd.getpwnam(AGENT_USER)
    raise SetupRefused(f"Debian's packages are missing: run `apt install {' '.join(programs)}` first")


def _write(files: Iterable[File], undo: ExitStack) -> None:
    undo.callback(subprocess.run, ["systemctl", "daemon-reload"], check=False)
    for file in (each for each in files if each.is_due):
        _make_folder(file.path.parent, undo)
        if file.path.exists():
            undo.callback(replace_file, file.path, file.path.read_bytes(), Rights(0o644))
        else:
            undo.callback(file.path.unlink, missing_ok=True)
        replace_file(file.path, file.text.encode(), Rights(0o644))
    _run("systemctl", "daemon-reload")


def _make_folder(path: Path, undo: ExitStack, mode: int = 0o755, owner: tuple[int, int] = (0, 0)) -> None:
    if not path.exists():
        _make_folder(path.parent, undo)
        path.mkdir(mode)
        undo.callback(shutil.rmtree, path, ignore_errors=True)
        path.chmod(mode)  # whatever the umask
        os.chown(path, *owner)


def _link(command: str, undo: ExitStack) -> None:
    """Make a command of this installation the one in /usr/local/bin, unless pipx has done so."""
    link = LINKS / command
    target = BIN / command
    if link.resolve() == target.resolve():
        return
    if link.is_symlink():
        undo.callback(link.symlink_to, link.readlink())
        link.unlink()
    elif link.exists():
        raise SetupRefused(f"{link} belongs to another installation: remove it, or run that one")
    link.symlink_to(target)
    undo.callback(link.unlink)


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603  programs of systemd
    if done.returncode:
        raise SetupRefused(f"{command[0]} failed: {done.stderr.strip()}")
