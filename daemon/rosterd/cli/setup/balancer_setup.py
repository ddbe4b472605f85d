"""The steps by which a machine with rosterd's units becomes a balancer, and how each is undone.

Rules:

- A step that fails, or Ctrl-C, has the steps before it undone: the machine is as it was.
- A run that was killed is completed by the next one. Each step finds out whether it is done, and then changes nothing.
- Debian's `haproxy.cfg` is neither read by rosterd nor changed: a drop-in has HAProxy's unit take the file of rosterd.
- A running HAProxy is touched last, so that it serves until the daemon's file is there.
- Files are replaced whole: a full disk leaves the old one.
"""

import contextlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import psutil

from rosterd.errors import SetupRefused
from rosterd.paths import PACKAGED_DROP_IN, UNIT_DROP_IN
from rosterd.proxy.process import listening_process
from rosterd.system.files import Rights, replace_file, rights_of
from rosterd.system.keepalived import CONFIGURATION

PACKAGED: Final = PACKAGED_DROP_IN
DROP_IN: Final = UNIT_DROP_IN
AGENT_SETTINGS: Final = "etc/rosterd-node/agent.env"
NODE_COMMAND: Final = "rosterd-node"
AGENT_UNIT: Final = "rosterd-agent"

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
        self.changes: set[str] = set()
        """The parts that the steps so far have changed."""

    @property
    def has_begun(self) -> bool:
        """True if an earlier run has changed HAProxy's unit."""
        return self._drop_in.exists()

    def haproxy_is_ours(self) -> bool:
        """Return whether the running HAProxy uses the daemon's configuration."""
        master = running_haproxy()
        try:
            return master is not None and str(self._config_file) in master.cmdline()
        except psutil.Error:
            return False

    def daemon_runs(self) -> bool:
        return _shown("rosterd", "MainPID") != "0"

    def set_up_agent(self, arguments: Sequence[str]) -> None:
        """Have `rosterd-node` start the agent with these arguments, in place of the one of Debian's package `serf`."""
        if _is("enabled", "serf"):
            self._undo.callback(_try, "systemctl", "enable", "--now", "--quiet", "serf")
        if not self._agent_settings.exists():
            self._undo.callback(_try, NODE_COMMAND, "leave")
        before = self._agent_state()
        _run(NODE_COMMAND, *arguments, problem="the Serf agent was not set up; its own message is above")
        if self._agent_state() != before:
            self.changes.add("agent")

    def _agent_state(self) -> tuple[bytes | None, str]:
        settings = self._agent_settings.read_bytes() if self._agent_settings.exists() else None
        return settings, _shown(AGENT_UNIT, "InvocationID")

    def start_daemon(self, outdated: Sequence[Path] = ()) -> None:
        """Start the daemon, and wait for its file. HAProxy stays as it is, and so does the next boot.

        With `outdated` files of an earlier daemon, it starts afresh without them.
        """
        if not self.daemon_runs():
            self.changes.add("daemon")
            if outdated or not self._config_file.exists():
                self._undo.callback(self._config_file.unlink, missing_ok=True)
            self._undo.callback(_try, "systemctl", "stop", "rosterd")
        elif outdated:
            self.changes.add("daemon")
            _run("systemctl", "stop", "rosterd", problem="the daemon does not stop")
        for path in outdated:
            path.unlink(missing_ok=True)
        # `start` alone would start HAProxy too, and wait until that runs with the daemon's file.
        command = ("systemctl", "start", "--no-block", "--job-mode=ignore-requirements", "rosterd")
        _run(*command, problem="the daemon does not start")
        if not _wait(self._config_file.exists, FILE_WITHIN_S):
            raise SetupRefused("the daemon has written no configuration: `journalctl -u rosterd` says why")

    def start_haproxy(self, sockets: Iterable[Path] = ()) -> None:
        """Have HAProxy run with the daemon's file, which has these unix sockets, also after a boot."""
        self._enable_units()
        is_ours = self.haproxy_is_ours()
        self._take_unit(is_ours=is_ours)
        if not is_ours:
            _remove_old_sockets(sockets)
            problem = "HAProxy does not start: see the warnings above. Its journal may lack the cause, because of -q"
            _run("systemctl", "restart", "haproxy", problem=problem)

    def share_address(self, text: str) -> None:
        """Have keepalived run with this configuration. The address can move if it has another one now."""
        present = self._keepalived.read_text(encoding="utf-8") if self._keepalived.exists() else None
        if present == text and _is("active", "keepalived"):
            return
        self.changes.add("keepalived")
        self._undo.callback(self._give_keepalived_back, present)
        if not _is("enabled", "keepalived"):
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

    def _enable_units(self) -> None:
        for unit, part in (("rosterd", "daemon"), ("haproxy", "haproxy")):
            if not _is("enabled", unit):
                self.changes.add(part)
                self._undo.callback(_try, "systemctl", "disable", "--quiet", unit)
        _run("systemctl", "enable", "--quiet", "rosterd", "haproxy", problem="the services are not enabled")

    def _take_unit(self, *, is_ours: bool) -> None:
        """Make HAProxy's unit use the daemon's configuration from its next start."""
        text = self._packaged.read_text(encoding="utf-8")
        present = self._drop_in.read_text(encoding="utf-8") if self._drop_in.exists() else None
        if is_ours:
            if present != text:
                self._undo.callback(self._restore_drop_in, present)
        elif _is("active", "haproxy"):  # the drop-in of a killed run would keep the operator's file from coming back
            self._undo.callback(self._give_haproxy_back, None, "restart")
        else:
            self._undo.callback(self._give_haproxy_back, present, "stop")
        if present != text or not is_ours:
            self.changes.add("haproxy")
            self._drop_in.parent.mkdir(parents=True, exist_ok=True)
            write_settings(self._drop_in, text)
        _run("systemctl", "daemon-reload", problem="systemd does not read its units")

    def _give_haproxy_back(self, drop_in: str | None, action: str) -> None:
        self._restore_drop_in(drop_in)
        if action == "restart":
            _try("systemctl", "reset-failed", "haproxy")  # the new one's attempts count against the limit of starts
        if not _try("systemctl", action, "haproxy"):
            sys.stderr.write(f"rosterd: `systemctl {action} haproxy` has failed: `journalctl -u haproxy` says why\n")

    def _restore_drop_in(self, text: str | None) -> None:
        if text is None:
            self._drop_in.unlink(missing_ok=True)
            with contextlib.suppress(OSError):  # an operator's drop-in is there
                self._drop_in.parent.rmdir()
        else:
            write_settings(self._drop_in, text)
        _try("systemctl", "daemon-reload")


def running_haproxy() -> psutil.Process | None:
    """Return the master process of the unit `haproxy`."""
    try:
        pid = int(_shown("haproxy", "MainPID"))
        return psutil.Process(pid) if pid else None
    except ValueError, psutil.Error:
        return None


def _remove_old_sockets(paths: Iterable[Path]) -> None:
    """Remove those of the HAProxy before. It has started as root, so the new one could not replace them."""
    for path in paths:
        holder = listening_process(path)
        with contextlib.suppress(psutil.Error):
            if path.is_socket() and (holder is None or holder.name() == "haproxy"):
                path.unlink()


@contextmanager
def undone_on_failure() -> Iterator[ExitStack]:
    """Yield a stack for the callbacks that undo the steps; a failure in the context, or Ctrl-C, calls them."""
    with ExitStack() as undo:
        try:
            yield undo
        except (SetupRefused, OSError) as error:
            raise SetupRefused(f"{error}\n{AS_IT_WAS}") from error
        except KeyboardInterrupt, EOFError:
            raise SetupRefused(f"interrupted\n{AS_IT_WAS}") from None
        undo.pop_all()


def wait_until_ready() -> bool:
    """Wait until the daemon is ready; return False if it is not in time."""
    return _wait(lambda: _is("active", "rosterd"), READY_WITHIN_S)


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


def _is(state: str, unit: str) -> bool:
    return _try("systemctl", f"is-{state}", "--quiet", unit)


def _shown(unit: str, name: str) -> str:
    """Return a property of a unit."""
    command = ["systemctl", "show", f"--property={name}", "--value", unit]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout.strip()  # noqa: S603


def _wait(condition: Callable[[], bool], within_s: float) -> bool:
    until = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > until:
            return False
        time.sleep(POLL_S)
    return True
