"""What the machines need before they boot: a root file system, and the packages. Both are kept for later runs.

`python -m tests.machines.prepared` makes both. It sends no requests, so it can run beside other work.
"""

import hashlib
import os
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from compose.containers.images import debian_mirror
from tests.machines.host import FOLDER, obstacle
from tools import deb
from tools.dist import TREE, WHEEL_SOURCES
from tools.fresh.machine import apt_settings
from tools.fresh.options import DISTROS, Distro, Options
from tools.fresh.roots import BOOTSTRAP_S, KEPT_FOR_S, run

CHOSEN = Options.read(os.environ).distros if os.environ.get("DISTROS") else DISTROS[1:2]

BUILT = FOLDER / "built"
"""The packages of the tree, and the disks on which they are installed."""

BOOTSTRAP = """
suite=$1 mirror=$2 apt_settings=$3 target=$4
# In memory, dpkg does not wait for the disk after each file.
mount -t tmpfs -o mode=755 tmpfs "$target.memory"
cd "$target.memory"
debootstrap --variant=minbase "$suite" . "$mirror" /usr/share/debootstrap/scripts/sid
printf '%s\\nAcquire::Languages "none";\\n' "$apt_settings" >etc/apt/apt.conf.d/99machine
mount -t proc proc proc
apt() { DEBIAN_FRONTEND=noninteractive chroot . apt-get --yes --no-install-recommends "$@"; }
apt update
apt install systemd systemd-sysv dbus iproute2 python3 curl
rm var/cache/apt/archives/*.deb
apt install --download-only haproxy serf procps ca-certificates
cp --archive --one-file-system . "$target"
"""
"""Debian's base, a network, and Python for a web server. What rosterd's packages depend on is not installed yet."""

BUILD = "import sys, pathlib, tools.deb; list(tools.deb.build(pathlib.Path(sys.argv[1])))"
QUICK_COMPRESSION = ("DPKG_DEB_COMPRESSOR_TYPE=gzip", "DPKG_DEB_COMPRESSOR_LEVEL=1")


def root_of(distro: Distro) -> Path:
    """Return the shared root file system for machines of a release; make it if it is missing or old."""
    folder = FOLDER / "roots" / distro.suite
    root, candidate = folder / "root", folder / "new"
    if not root.exists() or time.time() - root.stat().st_ctime > KEPT_FOR_S:
        for outdated in (folder, *BUILT.glob(f"*/{distro.suite}"), *FOLDER.glob(f"releases/*/dist/{distro.suite}")):
            shutil.rmtree(outdated, ignore_errors=True)
        candidate.with_suffix(".memory").mkdir(parents=True)
        arguments = (distro.suite, debian_mirror(), apt_settings(), str(candidate))
        run(["unshare", "--mount", "--pid", "--fork", "sh", "-euc", BOOTSTRAP, "sh", *arguments], BOOTSTRAP_S)
        candidate.rename(root)
    return root


def build(tree: Path, folder: Path) -> list[Path]:
    """Return the packages of a tree, that for nodes first. They are built unless the folder exists."""
    if not folder.exists():
        candidate = folder.with_suffix(".new")
        in_tree = ("env", f"--chdir={tree}", "PYTHONPATH=daemon", *QUICK_COMPRESSION)
        run([*in_tree, sys.executable, "-c", BUILD, str(candidate)], deb.BUILD_S)
        candidate.rename(folder)
    return sorted(folder.glob("*.deb"))


def present_packages() -> list[Path]:
    """Return the packages of this tree; build them if a source has changed."""
    folder = BUILT / _digest_of_sources()
    if not folder.exists():
        shutil.rmtree(BUILT, ignore_errors=True)
    return build(TREE, folder)


def _digest_of_sources() -> str:
    sources = (*WHEEL_SOURCES, "debian", "tools/deb.py", "tools/dist.py")
    listed = run(["git", "-C", str(TREE), "ls-files", "-z", "--cached", "--others", "--exclude-standard", *sources], 60)
    digest = hashlib.sha256()
    for name in sorted(listed.split("\0")):
        if (file := TREE / name).is_file():
            digest.update(f"{name} {file.stat().st_mode}\0".encode() + file.read_bytes())
    return digest.hexdigest()[:16]


def main() -> None:
    with ThreadPoolExecutor(1) as thread:
        building = thread.submit(present_packages)
        if not obstacle():  # the tests name it
            for distro in CHOSEN:
                root_of(distro)
        building.result()


if __name__ == "__main__":
    main()
