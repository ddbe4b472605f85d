"""Runs a command of `rosterd` in a balancer's container."""

import subprocess
import sys
from collections.abc import Sequence
from typing import IO, Final

from rosterd_ctl.cluster.settings import localized
from rosterd_ctl.remote.attach import attach
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.execs import Settings
from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_node.shared.setups import BY_ROSTERCTL

_ABOUT_FILES: Final = ("check", "plan", "render")


def attached(balancer: Host, arguments: Sequence[str]) -> int:
    """Run it with the user's input and output."""
    if arguments[0] in _ABOUT_FILES:
        return _naming_local_files(balancer, arguments)
    has_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    return attach(balancer, BALANCER, ["rosterd", *arguments], _settings(has_terminal=has_terminal))


def captured(balancer: Host, arguments: Sequence[str], *, in_colour: bool = False) -> subprocess.CompletedProcess[str]:
    """Run it, and return its output. With `in_colour`, its errors are part of that.

    A failure of the host is exit code 1 with no output, so that the caller can go on with other balancers.
    """
    command = ["rosterd", *arguments]
    try:
        exit_code, output, errors = balancer.engine.execute(BALANCER, command, _settings(has_terminal=in_colour))
    except FAILURES as error:
        return subprocess.CompletedProcess(command, 1, "", f"rosterctl: {describe_error(error)}\n")
    return subprocess.CompletedProcess(command, exit_code, output.replace("\r\n", "\n"), errors)


def fed(balancer: Host, arguments: Sequence[str], file: IO[bytes]) -> int:
    return attach(balancer, BALANCER, ["rosterd", *arguments], _settings(), source=file.fileno())


def _naming_local_files(balancer: Host, arguments: Sequence[str]) -> int:
    """Run it, with this machine's paths in its errors. A rendered configuration has to show the real ones."""
    errors = bytearray()
    try:
        return attach(balancer, BALANCER, ["rosterd", *arguments], _settings(), write_errors=errors.extend)
    finally:
        sys.stderr.write(localized(errors.decode(errors="replace")))


def _settings(*, has_terminal: bool = False) -> Settings:
    return Settings(variables=[f"{BY_ROSTERCTL}=1"], has_terminal=has_terminal)
