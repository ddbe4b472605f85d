"""Other versions of Docker's programs than the machine's. Each is downloaded once, into `.programs/`."""

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from compose.containers.apt_sources import KEYRINGS, read_sources
from testbed.programs import conda
from testbed.programs.fetch import FOLDER
from testbed.programs.packages import Archive, download, unpack
from testbed.programs.versions import DebianSuite

_ENGINE = (
    "usr/sbin/dockerd",
    "usr/sbin/docker-proxy",
    "usr/bin/docker-init",
    "usr/bin/containerd",
    "usr/bin/containerd-shim-runc-v2",
)
"""Not runc, which needs a newer C library than Debian 12 has."""


def newest_engine() -> Path:
    """Return a directory with the Docker engine of Debian testing."""
    return _from_debian("docker-testing", "docker.io", "testing", _ENGINE)


def newest_client() -> Path:
    """Return a directory with the command `docker` of conda-forge."""
    with one_worker_at_a_time():
        return conda.install("docker-cli", "29", "docker").parent


def buildx() -> Path:
    """Return the plugin `docker buildx` of Debian testing. Compose refuses the version that conda-forge's reports."""
    files = ["usr/libexec/docker/cli-plugins/docker-buildx"]
    return _from_debian("buildx-testing", "docker-buildx", "testing", files) / "docker-buildx"


def oldest_compose() -> Path:
    """Return the oldest Compose 2 of conda-forge. Debian's 2.26 reads files with a much newer library."""
    with one_worker_at_a_time():
        return conda.install("docker-compose", "2.26.0", "docker-compose")


def compose_of_debian_13() -> Path:
    """Return the path of that program."""
    files = ["usr/libexec/docker/cli-plugins/docker-compose"]
    return _from_debian("compose-trixie", "docker-compose", "trixie", files) / "docker-compose"


@contextmanager
def one_worker_at_a_time(subject: str = "programs") -> Iterator[None]:
    """Keep pytest's workers from downloading or building the same thing at once. Other subjects do not wait."""
    FOLDER.mkdir(exist_ok=True)
    with (FOLDER / f".{subject}.lock").open("wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _from_debian(name: str, package: str, suite: str, files: Sequence[str]) -> Path:
    final = FOLDER / name
    with one_worker_at_a_time(), tempfile.TemporaryDirectory(prefix=f".{name}-", dir=FOLDER) as folder:
        if final.exists():
            return final
        work = Path(folder)
        debs = download(package, DebianSuite(suite), Archive.choose(os.environ, read_sources(), KEYRINGS), work)
        unpack([deb for deb in debs if deb.name.startswith(("docker", "containerd", "tini"))], work / "root")
        (work / "made").mkdir()
        for file in files:
            shutil.copy(work / "root" / file, work / "made")
        (work / "made").rename(final)
    return final
