"""Root file systems with only Debian's base, git, make, python3 and sudo.

debootstrap makes each of them once, from the mirror of this machine's apt. They are kept as archives for some days.
"""

import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from compose.containers.images import debian_mirror
from tools.fresh.options import Distro

PACKAGES = ("git", "make", "python3", "sudo")
KEPT_FOR_S = 5 * 86_400.0
"""The maximum age of an archive. An older one is made again, because the packages have changed."""
BOOTSTRAP_S = 900.0
ARCHIVE_S = 300.0
# An older debootstrap does not know newer releases by name. This script works for all of them.
_SCRIPT = "/usr/share/debootstrap/scripts/sid"


class RootFailedError(Exception):
    """A root file system cannot be made. The text has the last lines of the failed program."""


@dataclass(frozen=True, slots=True)
class Roots:
    """Archives of root file systems in one directory, with these packages."""

    folder: Path
    packages: tuple[str, ...] = PACKAGES

    def make(self, distro: Distro) -> Path:
        """Return the archive of a release. A missing or old one is made again.

        Raises:
            RootFailedError: debootstrap failed.
        """
        archive = self.folder / f"{distro.suite}.tar"
        if archive.exists() and time.time() - archive.stat().st_mtime < KEPT_FOR_S:
            return archive
        self.folder.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(prefix=f"{distro.suite}-", dir=self.folder) as directory:
            made, candidate = Path(directory, "root"), Path(directory, archive.name)
            made.mkdir()
            # The separate mount namespace ends with the program. Otherwise, a failed one would leave /proc mounted
            # there.
            bootstrap = [
                "unshare",
                "--mount",
                "debootstrap",
                "--variant=minbase",
                f"--include={','.join(self.packages)}",
            ]
            run([*bootstrap, distro.suite, str(made), debian_mirror(), _SCRIPT], BOOTSTRAP_S)
            # Downloaded packages are not part of a fresh machine.
            fetched = "--exclude=./var/cache/apt/archives/*.deb"
            run(["tar", "-C", str(made), fetched, "-cf", str(candidate), "."], ARCHIVE_S)
            candidate.replace(archive)
        return archive

    def unpack(self, archive: Path, directory: Path) -> None:
        """Unpack a new root file system in the directory.

        Raises:
            RootFailedError: tar failed.
        """
        directory.mkdir(parents=True)
        run(["tar", "-C", str(directory), "-xf", str(archive)], ARCHIVE_S)


def run(command: list[str], timeout: float) -> str:
    """Run a program to its end, and return its output.

    Raises:
        RootFailedError: the program failed or took too long.
    """
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, check=False
        )
    except subprocess.TimeoutExpired:
        raise RootFailedError(f"{command[0]}: no end after {timeout:g} s") from None
    if done.returncode:
        last = "\n".join((done.stdout + done.stderr).strip().splitlines()[-15:])
        raise RootFailedError(f"{' '.join(command[:4])}: exit code {done.returncode}\n{last}")
    return done.stdout
