"""Builds a release into dist/, which is emptied first: `python -m tools.release`.

A release has the wheels, the source distribution, the Debian packages, the images if a container engine answers, lists
of the packages in each of them (CycloneDX), and the checksums of all these files. The same commit gives the same bytes,
as long as the machine has the same compilers and packers, and the same base image.
"""

import hashlib
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cyclonedx.model.component import ComponentType
from packageurl import PackageURL

from compose.containers.engine import Engine, answers
from compose.containers.images import NODE_IMAGE, make_images
from tools import deb
from tools.dist import DIST, EPOCH, TREE, build_rosterd, build_sdist, build_serf_rpc, source_epoch, uncommitted, version
from tools.image_archive import normalize_images
from tools.sbom import DPKG_FORMAT, bill_of_materials, conda_packages, debian_packages, locked_packages

IMAGES: Final = {
    "rosterd-balancer": "balancer.lock",
    "rosterd-keys": "",
    "rosterd-logs": "",
    "rosterd-registrar": "registrar.lock",
    "rosterd-webapp": "webapp.lock",
    NODE_IMAGE: "",
}
"""The images, and the lock file of the Python packages in each."""

SUMS: Final = "SHA256SUMS"


def packages(directory: Path) -> Iterator[Path]:
    """Build the wheels, the source distribution and the Debian packages, and list the packages in them."""
    for build in (build_rosterd, build_serf_rpc, build_sdist):
        yield build(directory)
    debs = list(deb.build(directory))
    deb.check(debs)
    yield from debs
    bill = directory / f"rosterd-{version()}.cdx.json"
    product = PackageURL("pypi", None, "rosterd", version())
    parts = [*_locked("balancer.lock"), *_python()]
    bill.write_text(
        bill_of_materials(product, ComponentType.APPLICATION, parts, source_epoch()),
        encoding="utf-8",
    )
    yield bill


def images(directory: Path) -> Iterator[Path]:
    """Build the images into one archive, and list the packages in each."""
    revision = _output("git", "rev-parse", "HEAD")
    engine = Engine.find("rosterd-release")
    engine.variables.update({"ROSTERD_VERSION": version(), "ROSTERD_REVISION": revision})
    make_images(engine, _say)
    names = [f"{name}:{version()}" for name in IMAGES]
    archive = directory / f"rosterd-images-{version()}.tar.gz"
    with tempfile.TemporaryDirectory() as folder:
        saved = Path(folder) / "saved.tar"
        _output("docker", "save", "--output", str(saved), *names)
        for name, digest in normalize_images(saved, archive, source_epoch()).items():
            _say(f"{name} is {digest}")
    yield archive
    for name, lock in IMAGES.items():
        listing = _output(
            *("docker", "run", "--rm", "--network=none", "--entrypoint=dpkg-query"),
            *(f"{name}:{version()}", "--show", f"--showformat={DPKG_FORMAT}"),
        )
        parts = [*debian_packages(listing), *(_locked(lock) if lock else ())]
        parts += [part for part in _python() if lock and part.name != "openssl"]  # an image has Debian's
        product = PackageURL("docker", None, name, version())
        bill = directory / f"{name.replace('/', '-')}-image-{version()}.cdx.json"
        bill.write_text(
            bill_of_materials(product, ComponentType.CONTAINER, parts, source_epoch()),
            encoding="utf-8",
        )
        yield bill


def checksums(files: list[Path]) -> str:
    """Return the lines by which `sha256sum --check` finds that the files are whole."""
    return "".join(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in sorted(files))


def _locked(name: str) -> list[PackageURL]:
    return list(locked_packages((TREE / "requirements" / name).read_text(encoding="utf-8")))


def _python() -> list[PackageURL]:
    return list(conda_packages((TREE / "requirements" / "python.lock").read_text(encoding="ascii"), platform.machine()))


def _output(*command: str) -> str:
    return subprocess.run(command, cwd=TREE, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def _say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def main() -> None:
    """Build everything that this machine can build."""
    if changed := uncommitted(TREE):
        raise SystemExit(f"a release is built from a commit, and these files differ from it:\n{changed}")
    # All parts get the same time, even after a commit during the build.
    os.environ[EPOCH] = str(source_epoch())
    shutil.rmtree(DIST, ignore_errors=True)
    DIST.mkdir()
    files = []
    for build in (packages, images) if answers() else (packages,):
        for path in build(DIST):
            _say(f"wrote {path.relative_to(TREE)}")
            files.append(path)
    if not answers():
        _say("no container engine answers (docker version): the release has no images")
    (DIST / SUMS).write_text(checksums(files), encoding="utf-8")
    _say(f"wrote {(DIST / SUMS).relative_to(TREE)}")


if __name__ == "__main__":
    main()
