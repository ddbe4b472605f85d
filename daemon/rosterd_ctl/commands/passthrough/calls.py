"""Runs a command of `rosterd` in a balancer's container."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from typing import IO, Final

from rosterd_ctl.cluster.settings import localized
from rosterd_ctl.jobs import run, run_process
from rosterd_ctl.output import relay
from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_node.setups import BY_ROSTERCTL

_ABOUT_FILES: Final = ("check", "plan", "render")


def attached(balancer: Host, arguments: Sequence[str]) -> int:
    """Run it with the user's input and output."""
    if arguments[0] in _ABOUT_FILES:
        return _naming_local_files(balancer, arguments)
    terminal = ["--tty"] if sys.stdin.isatty() and sys.stdout.isatty() else []
    return relay(_command(arguments, "--interactive", *terminal), balancer.engine.environ)


def captured(balancer: Host, arguments: Sequence[str], *, in_colour: bool = False) -> subprocess.CompletedProcess[str]:
    """Run it, and return its output. With `in_colour`, its errors are part of that."""
    terminal = ["--tty"] if in_colour else []
    return run(_command(arguments, *terminal), balancer.engine.environ)


def fed(balancer: Host, arguments: Sequence[str], file: IO[bytes]) -> int:
    return relay(_command(arguments, "--interactive"), balancer.engine.environ, file)


def _naming_local_files(balancer: Host, arguments: Sequence[str]) -> int:
    """Run it, with this machine's paths in its errors. A rendered configuration has to show the real ones."""
    command = _command(arguments, "--interactive")
    done = run_process(command, balancer.engine.environ, capture_output=True)
    sys.stderr.write(localized(done.stderr.decode(errors="replace")))
    sys.stdout.buffer.write(done.stdout)
    sys.stdout.buffer.flush()
    return done.returncode


def _command(arguments: Sequence[str], *options: str) -> list[str]:
    return ["docker", "exec", *options, f"--env={BY_ROSTERCTL}=1", BALANCER, "rosterd", *arguments]
