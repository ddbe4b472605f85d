"""The versions of running programs, and the versions that the tests are meant to run on.

`make matrix` sets them: `EXPECT_HAPROXY=3.4` for each HAProxy that the tests start, `EXPECT_SERF=/path/of/serf` for
each agent (the program prints no useful version). The start of another version is an error then.
"""

import os
import shutil
import subprocess
from pathlib import Path

from testbed.programs.versions import serf_version

_WITHIN_S = 60.0
EXPECTED_HAPROXY = os.environ.get("EXPECT_HAPROXY", "")
EXPECTED_SERF = os.environ.get("EXPECT_SERF", "")


class UnexpectedVersion(RuntimeError):
    """A program that a test started is not of the version that the tests are meant to run on."""


def require_haproxy(info: str, expected: str = EXPECTED_HAPROXY) -> None:
    """Make sure of the branch of a HAProxy, by its answer to `show info`.

    Raises:
        UnexpectedVersion: another one runs.
    """
    version = next((line.partition(": ")[2] for line in info.splitlines() if line.startswith("Version: ")), "")
    if expected and not version.startswith(f"{expected}."):
        raise UnexpectedVersion(f"HAProxy {version} runs, and EXPECT_HAPROXY={expected}; is PATH right, and HAPROXY?")


def require_serf(pid: int, expected: str = EXPECTED_SERF) -> None:
    """Make sure of the program file of a Serf agent.

    Raises:
        UnexpectedVersion: another one runs.
    """
    running = Path(f"/proc/{pid}/exe").readlink()
    if expected and running != Path(expected).resolve():
        raise UnexpectedVersion(f"{running} runs, and EXPECT_SERF={expected}; is PATH right?")


def serf_in_path() -> str:
    """Return the version of the Serf in PATH: that of its Debian package, since the program prints one of no use."""
    path = Path(shutil.which("serf") or "serf").resolve()
    try:
        package = first_line("dpkg-query", "--search", str(path)).partition(":")[0]
        version = first_line("dpkg-query", "--show", "--showformat", "${Version}", package) if package else ""
    except OSError:  # no Debian
        version = ""
    return serf_version(version) or first_line(str(path), "version")


def first_line(*command: str) -> str:
    """Return the first line that a command prints; empty where it prints none."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=_WITHIN_S, check=False)
    return done.stdout.partition("\n")[0]
