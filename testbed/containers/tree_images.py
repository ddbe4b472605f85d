"""The images of the present tree, built only if needed: even a cached build takes as long as a test."""

import hashlib
import time

from compose import HOME
from compose.containers.engine import Engine, output_of
from compose.containers.images import BASE, DATED_IMAGE, IMAGES, image_sources, make_images
from testbed.containers.programs import one_worker_at_a_time

_CONTEXT = ("compose", "daemon", "haproxy", "requirements", "webapp")
"""The folders that .dockerignore lets into a build."""
_STAMP = HOME / "build" / "test-images"


def make_images_if_outdated() -> None:
    """Build the images, unless the engine still has those that were built today from the same files."""
    with one_worker_at_a_time("images"):
        sources = _digest_of_sources()
        if _STAMP.exists() and _STAMP.read_text() == f"{sources}\n{_image_ids()}":
            return
        make_images(Engine.find("rosterd-images"), print)
        _STAMP.parent.mkdir(exist_ok=True)
        _STAMP.write_text(f"{sources}\n{_image_ids()}")


def _digest_of_sources() -> str:
    """Return a digest of the files, of the commit's time, which is a label, and of the date of Debian's packages."""
    digest = hashlib.sha256(image_sources.commit_time(HOME) + time.strftime("%F").encode())
    paths = [path for folder in _CONTEXT for path in (HOME / folder).rglob("*")]
    for path in sorted([HOME / ".dockerignore", *paths]):
        # The lock files decide on the wheels, which the first build fetches.
        if path.suffix not in (".pyc", ".whl") and path.is_file():
            digest.update(f"{path} {path.stat().st_mode}\0".encode() + path.read_bytes())
    return digest.hexdigest()


def _image_ids() -> str:
    names = [f"{image}:{tag}" for image in IMAGES.values() for tag in ("latest", "dev")]
    return output_of("image", "inspect", "--format={{.Id}}", BASE, DATED_IMAGE, *names)
