"""This machine as a member: the files that a join writes, and the unit of its agent. It needs root."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd_node.agent_settings import keys_of
from rosterd_node.files import write_durably
from rosterd_node.member.console import NotDoneError
from rosterd_node.member.local_agent import LocalAgent
from rosterd_node.member.membership import (
    KEYRING,
    ORDER,
    SETTINGS,
    STATE,
    TAGS,
    File,
    parse_settings,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

UNIT = "rosterd-agent.service"
DEBIAN_UNIT = "serf.service"
DEBIAN_SETTINGS = Path("/etc/serf")
USER = "_serf"


def local_agent() -> LocalAgent:
    if not SETTINGS.exists():
        raise NotDoneError("this machine is in no cluster: run `rosterd-node join` first")
    return LocalAgent(parse_settings(read_own(SETTINGS)))


def is_member() -> bool:
    return SETTINGS.exists() and systemctl("is-active", "--quiet", UNIT) == 0


def is_booting() -> bool:
    command = ["systemctl", "is-system-running"]
    state = subprocess.run(command, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True).stdout  # noqa: S603
    return state.strip() in ("initializing", "starting")


def own_key() -> str:
    """Return the gossip key that this machine uses; empty if it has none."""
    try:
        return keys_of(KEYRING.read_text(encoding="utf-8"))[0]
    except (OSError, ValueError):
        return ""


def saved_tags() -> dict[str, str]:
    """Return the tags of an earlier join. Like the agent, ignore a file that a crash has damaged."""
    try:
        return {str(key): str(value) for key, value in json.loads(read_own(TAGS)).items()}
    except (FileNotFoundError, ValueError, AttributeError):
        return {}


def present_files() -> tuple[File, ...]:
    """Return the files of an earlier join, also if its agent is down: no other copy of the gossip key may exist."""
    present = [path for path in (KEYRING, TAGS, SETTINGS, ORDER) if path.exists()]
    return tuple(File(path, read_own(path)) for path in present)


def read_own(path: Path) -> str:
    """Return the text of a file; OSError if it is a link.

    The agent's user owns the directory of its keys, and gets the text back: a link could name a file of root's.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    with os.fdopen(descriptor, encoding="utf-8", errors="replace") as file:  # a damaged file is no reason to fail
        return file.read()


def write(files: Iterable[File]) -> None:
    """Write each file whole; those in the agent's directory are for its user alone."""
    for file in files:
        file.path.parent.mkdir(parents=True, exist_ok=True)
        if file.path.parent == STATE:
            write_durably(file.path, file.text, owner=USER)
        else:
            write_durably(file.path, file.text, is_public=True)


def require_no_other_agent() -> None:
    """Require that Debian's own unit does not run an agent that an operator has configured."""
    if systemctl("is-active", "--quiet", DEBIAN_UNIT) == 0 and any(DEBIAN_SETTINGS.glob("*.json")):
        raise NotDoneError(
            f"a Serf agent with settings in {DEBIAN_SETTINGS} runs here: end it with `systemctl disable --now serf`, "
            "then try again"
        )


def start_agent() -> None:
    """Start the agent now, and at each boot."""
    _enable_agent()
    _command_agent("start", *_at_once())


def start_agent_after_boot() -> None:
    """Have systemd start the agent when this boot has ended, and at each later one."""
    _enable_agent()
    _command_agent("start", "--no-block")


def restart_agent() -> None:
    _command_agent("restart", *_at_once())


def _enable_agent() -> None:
    systemctl("daemon-reload")
    systemctl("disable", "--now", "--quiet", DEBIAN_UNIT)
    _command_agent("enable", "--quiet")


def _at_once() -> tuple[str, ...]:
    """Return the options by which a start does not wait for multi-user.target, which may be waiting for us."""
    return ("--job-mode=ignore-dependencies",) if is_booting() else ()


def _command_agent(*arguments: str) -> None:
    if systemctl(*arguments, UNIT) != 0:
        raise NotDoneError(f"the agent does not start: `journalctl -u {UNIT}` says why")


def tear_down() -> None:
    """Stop the agent, which then leaves the cluster, and remove the files that a join wrote."""
    systemctl("disable", "--now", "--quiet", UNIT)
    for path in (SETTINGS, ORDER, *STATE.glob("*")):
        path.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # an operator's drop-in is there, or none ever was
        ORDER.parent.rmdir()
    systemctl("daemon-reload")


def systemctl(*arguments: str) -> int:
    command = ["systemctl", *arguments]
    return subprocess.run(command, check=False, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode  # noqa: S603
