"""Builds what can be installed into dist/: `python -m tools.dist`.

Two wheels come from this tree: that of rosterd, which has the package `serf_rpc` too, and one of `serf_rpc` alone; and
the source distribution of rosterd. Each is built from a copy, so that the tree stays as it is, by the backend that is
installed here, without an index.

The same sources give the same bytes. Every file has the time of the last commit, or that in `SOURCE_DATE_EPOCH`. Its
owner and permissions do not depend on those of the clone.
"""

import gzip
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Final

from rosterd_ctl.cluster.image_sources import COMMIT_TIME, commit_time

TREE: Final = Path(__file__).resolve().parents[1]
DIST: Final = TREE / "dist"
ROSTERD: Final = ("LICENSE", "README.md", "daemon", "docs", "haproxy", "pyproject.toml", "setup.cfg")
"""What the Debian packages are made from, besides the wheel. debhelper would run a setup.py."""
WHEEL_SOURCES: Final = (*ROSTERD, ".dockerignore", "CHANGELOG.md", "compose", "requirements", "setup.py")

BUILD: Final = "import sys; from setuptools import build_meta; print(getattr(build_meta, sys.argv[1])(sys.argv[2]))"
BUILD_S: Final = 300.0
EPOCH: Final = "SOURCE_DATE_EPOCH"
"""The variable that build tools take the time of a file from, in seconds since 1970."""


def source_epoch() -> int:
    """Return the time of the sources: that in the environment, else that of the last commit."""
    if os.environ.get(EPOCH):
        return int(os.environ[EPOCH])
    command = ["git", "log", "-1", "--format=%ct"]
    return int(subprocess.run(command, cwd=TREE, capture_output=True, text=True, check=True).stdout)


def uncommitted(tree: Path) -> str:
    """Return the files that differ from the last commit, a line each; empty without a repository."""
    command = ["git", "status", "--porcelain"]
    return subprocess.run(command, cwd=tree, capture_output=True, text=True, check=False).stdout


def version() -> str:
    """Return the version of this tree."""
    text = (TREE / "daemon" / "rosterd" / "__init__.py").read_text(encoding="utf-8")
    return text.partition('__version__ = "')[2].partition('"')[0]


def build_rosterd(directory: Path) -> Path:
    """Build the wheel of rosterd into a directory."""
    with tempfile.TemporaryDirectory() as copy:
        _copy_rosterd(Path(copy))
        return _built("build_wheel", Path(copy), directory)


def build_sdist(directory: Path) -> Path:
    """Build the source distribution of rosterd into a directory."""
    with tempfile.TemporaryDirectory() as copy:
        _copy_rosterd(Path(copy))
        archive = _built("build_sdist", Path(copy), directory)
    normalize_sdist(archive, source_epoch())
    return archive


def build_serf_rpc(directory: Path) -> Path:
    """Build the wheel of the Serf client alone into a directory."""
    with tempfile.TemporaryDirectory() as copy:
        folder = Path(copy) / "serf_rpc"
        _copy(TREE / "daemon" / "serf_rpc", folder)
        _copy(TREE / "LICENSE", folder / "LICENSE")
        return _built("build_wheel", folder, directory)


def normalize_sdist(archive: Path, epoch: int) -> None:
    """Write a source distribution again, without the owner, the times and the umask of the machine that built it."""
    with tarfile.open(archive) as source:
        members = {member: source.extractfile(member) for member in source}
        with (
            archive.with_suffix(".new").open("wb") as file,
            gzip.GzipFile("", "wb", fileobj=file, mtime=epoch) as packed,
            tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as target,
        ):
            for member in sorted(members, key=lambda member: member.name):
                entry = tarfile.TarInfo(member.name)
                entry.type, entry.size, entry.mtime = member.type, member.size, epoch
                entry.mode = _mode(member.mode, is_folder=member.isdir())
                target.addfile(entry, members[member])
    archive.with_suffix(".new").replace(archive)


def _copy_rosterd(target: Path) -> None:
    for name in WHEEL_SOURCES:
        _copy(TREE / name, target / name)
    (target / COMMIT_TIME).write_bytes(commit_time(TREE))


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        shutil.copytree(source, target, ignore=shutil.ignore_patterns("__pycache__", "*.egg-info", "wheels", "build"))
    else:
        shutil.copy(source, target)
    for path in (target, *target.rglob("*")):
        path.chmod(_mode(path.stat().st_mode, is_folder=path.is_dir()))


def _mode(mode: int, *, is_folder: bool) -> int:
    """Return the permissions without what the umask of a clone decides."""
    return 0o755 if is_folder or mode & 0o100 else 0o644


def _built(hook: str, tree: Path, directory: Path) -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    done = subprocess.run(
        [sys.executable, "-c", BUILD, hook, str(directory)],
        cwd=tree,
        env={**os.environ, EPOCH: str(source_epoch())},
        umask=0o022,
        capture_output=True,
        text=True,
        timeout=BUILD_S,
        check=False,
    )
    if done.returncode != 0:
        raise RuntimeError(f"{hook} of {tree.name} failed:\n{done.stderr}")
    return directory / done.stdout.splitlines()[-1]


def main() -> None:
    """Build both wheels and the source distribution."""
    for build in (build_rosterd, build_serf_rpc, build_sdist):
        sys.stdout.write(f"wrote {build(DIST).relative_to(TREE)}\n")


if __name__ == "__main__":
    main()
