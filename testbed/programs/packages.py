"""Programs of other Debian releases, made to run on this one.

The package and all its libraries, including the C library, are downloaded by an apt with its own state, sources and
settings. The machine's apt and dpkg are neither used nor changed, and root is not needed. Apt checks the signatures as
usual. Only the age of a release's index is ignored, because a mirror may be out of date. The libraries are installed in
a directory beside the program, which is changed to use them and their loader.
"""

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from compose.containers.apt_sources import debian_mirror

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from compose.containers.apt_sources import Source
    from testbed.programs.versions import DebianSuite, Program

APT_S: Final = 300.0
UNPACK_S: Final = 60.0
_LAST_LINES: Final = 15
_LIBRARY_FOLDERS: Final = ("usr/lib/*-linux-gnu*", "lib/*-linux-gnu*")


class FetchFailedError(Exception):
    """A program is not available. The text has the reason and the remedy."""


@dataclass(frozen=True, slots=True)
class Archive:
    """The mirror of the packages, and the keys that sign them."""

    mirror: str
    keyring: Path

    @classmethod
    def choose(cls, environ: Mapping[str, str], sources: Iterable[Source], keyrings: Iterable[Path]) -> Archive:
        """Return DEBIAN_MIRROR or the first mirror in apt's sources, and the first keyring that exists.

        Raises:
            FetchFailedError: there is no mirror or no keyring.
        """
        mirror = environ.get("DEBIAN_MIRROR", "").rstrip("/") or debian_mirror(sources)
        if mirror is None:
            raise FetchFailedError("apt's sources name no mirror of Debian; name one: DEBIAN_MIRROR=http://.../debian")
        keyring = next((path for path in keyrings if path.exists()), None)
        if keyring is None:
            raise FetchFailedError("Debian's archive keys are missing; install the package debian-archive-keyring")
        return cls(mirror, keyring)


def sources_of(suite: DebianSuite, archive: Archive) -> str:
    """Return the package sources for a release and for those that its libraries may come from."""
    options = f"signed-by={archive.keyring} check-valid-until=no"
    return "".join(f"deb [{options}] {archive.mirror} {name} main\n" for name in (suite.name, *suite.also))


def settings_of(folder: Path, machine: str) -> str:
    """Return apt's settings with all files in `folder`.

    Only the network settings are those of the machine (`apt-config dump`).
    """
    own = {
        "Dir::State": folder,
        "Dir::State::lists": folder / "lists",
        "Dir::State::status": folder / "status",
        "Dir::Cache": folder / "cache",
        "Dir::Etc::sourcelist": folder / "sources.list",
        "Dir::Etc::sourceparts": "/dev/null",
        "Dir::Etc::parts": "/dev/null",
        "Dir::Etc::main": "/dev/null",
        "Dir::Etc::preferences": "/dev/null",
        "Dir::Etc::preferencesparts": "/dev/null",
        "Dir::Log": folder,
        "APT::Install-Recommends": "false",
        "APT::Sandbox::User": "root",
        "Acquire::Languages": "none",
    }
    reach = [line for line in machine.splitlines() if line.startswith(("Acquire::http::", "Acquire::https::"))]
    return "\n".join([*(f'{key} "{value}";' for key, value in own.items()), *reach, ""])


def run(command: Sequence[str | Path], timeout: float, environ: Mapping[str, str] | None = None) -> str:
    """Run a program to its end, and return its output.

    Raises:
        FetchFailedError: the program is missing, has failed or did not end. The text has its last lines.
    """
    name = Path(command[0]).name
    try:
        done = subprocess.run(
            command,
            env=environ,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout,
            check=False,
        )
    except OSError as error:
        raise FetchFailedError(f"{name} cannot be started: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise FetchFailedError(f"{name} did not end within {timeout:g} s") from None
    if done.returncode:
        last = "\n".join((done.stdout + done.stderr).strip().splitlines()[-_LAST_LINES:])
        raise FetchFailedError(f"{name} failed with exit code {done.returncode}:\n{last}")
    return done.stdout


def download(package: str, suite: DebianSuite, archive: Archive, folder: Path) -> list[Path]:
    """Download a package and its dependencies into `folder`.

    Raises:
        FetchFailedError: the mirror does not answer, lacks the release, or has wrong signatures.
    """
    for name in ("lists/partial", "cache/archives/partial"):
        (folder / name).mkdir(parents=True)
    (folder / "status").touch()
    (folder / "sources.list").write_text(sources_of(suite, archive), encoding="utf-8")
    settings = folder / "apt.conf"
    settings.write_text(settings_of(folder, run(["apt-config", "dump"], UNPACK_S)), encoding="utf-8")
    environ = {**os.environ, "APT_CONFIG": str(settings), "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
    # By default, an unreadable source is only a warning, because apt could use its older data. Here, there is none.
    run(["apt-get", "-qq", "--error-on=any", "update"], APT_S, environ)
    install = ["apt-get", "-qq", "--yes", "--download-only", "--target-release", suite.name, "install", package]
    run(install, APT_S, environ)
    return sorted((folder / "cache" / "archives").glob("*.deb"))


def package_version(package: str, debs: Sequence[Path]) -> str:
    """Return the version of a downloaded package."""
    for deb in debs:
        if deb.name.startswith(f"{package}_"):
            return run(["dpkg-deb", "--field", deb, "Version"], UNPACK_S).strip()
    raise FetchFailedError(f"apt downloaded no package {package}")


def unpack(debs: Sequence[Path], root: Path) -> None:
    """Unpack packages into one directory, without running their scripts."""
    root.mkdir()
    for deb in debs:
        run(["dpkg-deb", "--extract", deb, root], UNPACK_S)


def lay_out(root: Path, program: Program, made: Path) -> None:
    """Copy the program to `bin/` of `made`, and its libraries to `lib/`."""
    for name in ("bin", "lib"):
        (made / name).mkdir()
    shutil.copy2(root / program.path, made / "bin" / program.name)
    for pattern in _LIBRARY_FOLDERS:
        for library in root.glob(f"{pattern}/*.so*"):
            if library.is_symlink() or library.is_file():
                shutil.copy2(library, made / "lib" / library.name, follow_symlinks=False)


def point_at_libraries(binary: Path, final: Path, patchelf: Callable[..., str]) -> Path | None:
    """Make a program use the libraries beside it, once its directory is called `final`.

    Returns:
        The current path of the loader of its C library, or None if the program is static.
    """
    try:
        loader = Path(patchelf("--print-interpreter", binary).strip()).name
    except FetchFailedError:  # a static program has no loader
        return None
    # The kernel accepts no relative path for the loader. The older kind of rpath applies to the libraries' own
    # dependencies too.
    libraries = ("--force-rpath", "--set-rpath", "$ORIGIN/../lib")
    patchelf("--set-interpreter", final / "lib" / loader, *libraries, binary)
    return binary.parent.parent / "lib" / loader
