"""The steps by which a machine with rosterd's units becomes a balancer, and how each is undone.

Rules:

- A step that fails, or Ctrl-C, has the steps before it undone: the machine is as it was.
- A run that was killed is completed by the next one. Each step finds out whether it is done, and then changes nothing.
- Debian's `haproxy.cfg` is neither read by rosterd nor changed: a drop-in has HAProxy's unit take the file of rosterd.
- Files are replaced whole: a full disk leaves the old one.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from rosterd.cli.shared_address import CONFIGURATION
from rosterd.errors import SetupRefused
from rosterd.paths import PACKAGED_DROP_IN, UNIT_DROP_IN
from rosterd.system.files import Rights, replace_file, rights_of

PACKAGED: Final = PACKAGED_DROP_IN
DROP_IN: Final = UNIT_DROP_IN
AGENT_SETTINGS: Final = "etc/rosterd-node/agent.env"
NODE_COMMAND: Final = "rosterd-node"

AS_IT_WAS: Final = "the machine is as it was before this command"

FILE_WITHIN_S: Final = 30.0
READY_WITHIN_S: Final = 60.0
POLL_S: Final = 0.1


class BalancerSetup:
    """`undo` collects the callbacks that restore the machine. `config_file` is the daemon's HAProxy configuration.

    `root` is the machine's root directory, `share` that of the shipped files.
    """

    def __init__(self, config_file: Path, undo: ExitStack, root: Path = Path("/"), share: Path | None = None) -> None:
        self._config_file = config_file
        self._undo = undo
        self._packaged = share / Path(PACKAGED).name if share else root / PACKAGED
        self._drop_in = root / DROP_IN
        self._agent_settings = root / AGENT_SETTINGS
        self._keepalived = root / CONFIGURATION

    @property
    def has_begun(self) -> bool:
        """True if an earlier run has changed HAProxy's unit."""
        return self._drop_in.exists()

    def haproxy_is_ours(self) -> bool:
        """Return whether the running HAProxy uses the daemon's configuration."""
        asked = ["systemctl", "show", "--property=MainPID", "--value", "haproxy"]
        pid = subprocess.run(asked, stdout=subprocess.PIPE, text=True, check=False).stdout.strip()  # noqa: S603
        try:
            return os.fsencode(self._config_file) in Path(f"/proc/{int(pid)}/cmdline").read_bytes().split(b"\0")
        except (OSError, ValueError):
            return False

    def run(self, agent_arguments: Sequence[str]) -> None:
        """Make this machine a balancer, whose agent is set up by `rosterd-node` with these arguments.

        Raises:
            SetupRefused: a step failed.
        """
        self._set_up_agent(agent_arguments)
        self._prepare_haproxy()
        self._start()

    def share_address(self, text: str) -> None:
        """Have keepalived run with this configuration. The address can move if it has another one now."""
        present = self._keepalived.read_text(encoding="utf-8") if self._keepalived.exists() else None
        if present == text and _try("systemctl", "is-active", "--quiet", "keepalived"):
            return
        self._undo.callback(self._give_keepalived_back, present)
        if not _try("systemctl", "is-enabled", "--quiet", "keepalived"):
            self._undo.callback(_try, "systemctl", "disable", "--quiet", "keepalived")
        write_settings(self._keepalived, text)
        _run("systemctl", "enable", "--quiet", "keepalived", problem="keepalived is not enabled")
        problem = "keepalived does not start: `journalctl -u keepalived` says why"
        _run("systemctl", "reload-or-restart", "keepalived", problem=problem)

    def _give_keepalived_back(self, text: str | None) -> None:
        if text is None:
            _try("systemctl", "stop", "keepalived")
            self._keepalived.unlink(missing_ok=True)
        else:
            write_settings(self._keepalived, text)
            _try("systemctl", "reload-or-restart", "keepalived")

    def _set_up_agent(self, arguments: Sequence[str]) -> None:
        """Have `rosterd-node` start the agent, in place of the one of Debian's package `serf`."""
        if _try("systemctl", "is-enabled", "--quiet", "serf"):
            self._undo.callback(_try, "systemctl", "enable", "--now", "--quiet", "serf")
        if not self._agent_settings.exists():
            self._undo.callback(_try, NODE_COMMAND, "leave")
        _run(NODE_COMMAND, *arguments, problem="the Serf agent was not set up; its own message is above")

    def _prepare_haproxy(self) -> None:
        """Make HAProxy's unit use the daemon's configuration from its next start."""
        text = self._packaged.read_text(encoding="utf-8")
        if not self._drop_in.exists() or self._drop_in.read_text(encoding="utf-8") != text:
            is_active = _try("systemctl", "is-active", "--quiet", "haproxy")
            self._undo.callback(self._give_haproxy_back, "restart" if is_active else "stop")
            self._drop_in.parent.mkdir(parents=True, exist_ok=True)
            write_settings(self._drop_in, text)
        _run("systemctl", "daemon-reload", problem="systemd does not read its units")

    def _give_haproxy_back(self, action: str) -> None:
        self._drop_in.unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # an operator's drop-in is there
            self._drop_in.parent.rmdir()
        _try("systemctl", "daemon-reload")
        _try("systemctl", action, "haproxy")

    def _start(self) -> None:
        """Start the daemon, and HAProxy with the daemon's file as soon as there is one."""
        if not self._config_file.exists():  # the next run would start HAProxy with what this one has left
            self._undo.callback(self._config_file.unlink, missing_ok=True)
        if not _try("systemctl", "is-enabled", "--quiet", "rosterd"):
            self._undo.callback(_try, "systemctl", "disable", "--now", "--quiet", "rosterd")
        if not _try("systemctl", "is-enabled", "--quiet", "haproxy"):
            self._undo.callback(_try, "systemctl", "disable", "--quiet", "haproxy")
        _run("systemctl", "enable", "--quiet", "rosterd", "haproxy", problem="the services are not enabled")
        # `start` alone would wait until the daemon is ready, which needs an HAProxy that runs with the daemon's file.
        _run("systemctl", "start", "--no-block", "rosterd", problem="the daemon does not start")
        if not _wait(self._config_file.exists, FILE_WITHIN_S):
            raise SetupRefused("the daemon has written no configuration: `journalctl -u rosterd` says why")
        if not self.haproxy_is_ours():
            problem = "HAProxy does not start: see the warnings above. Its journal may lack the cause, because of -q"
            _run("systemctl", "restart", "haproxy", problem=problem)


@contextmanager
def undone_on_failure() -> Iterator[ExitStack]:
    """Yield a stack for the callbacks that undo the steps; a failure in the context, or Ctrl-C, calls them."""
    with ExitStack() as undo:
        try:
            yield undo
        except (SetupRefused, OSError) as error:
            raise SetupRefused(f"{error}\n{AS_IT_WAS}") from error
        except (KeyboardInterrupt, EOFError):
            raise SetupRefused(f"interrupted\n{AS_IT_WAS}") from None
        undo.pop_all()


def wait_until_ready() -> bool:
    """Wait until the daemon is ready; return False if it is not in time."""
    return _wait(lambda: _try("systemctl", "is-active", "--quiet", "rosterd"), READY_WITHIN_S)


def write_settings(path: Path, text: str) -> None:
    """Replace a text file atomically, keeping its mode, its owner and a symlink to it."""
    path = path.resolve()
    replace_file(path, text.encode(), rights_of(path, Rights(0o644)))


def _run(*command: str, problem: str) -> None:
    """Run a program whose output the operator sees."""
    sys.stdout.flush()
    process = subprocess.Popen(command)  # noqa: S603  programs of this machine, by name
    try:
        code = process.wait()
    except KeyboardInterrupt:
        process.wait()  # it got the signal too, and undoes its own steps
        raise
    if code != 0:
        raise SetupRefused(problem)


def _try(*command: str) -> bool:
    """Run a program without its output; return whether it succeeded."""
    return subprocess.run(command, capture_output=True, check=False).returncode == 0  # noqa: S603  as above


def _wait(condition: Callable[[], bool], within_s: float) -> bool:
    until = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > until:
            return False
        time.sleep(POLL_S)
    return True
