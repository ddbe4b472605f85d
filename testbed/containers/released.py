"""The images and the rosterctl of a release, from the git history."""

import shutil
from functools import cache

from compose.containers.images import WHEELS
from testbed.containers.hosts import run
from testbed.containers.programs import one_worker_at_a_time
from testbed.releases import Release

BUILD = """
import platform
from compose.containers import images
# An early release builds the web app's stage too, and fetches no wheels for it.
images._fetch_wheels(["webapp.lock"], platform.machine(), print)
images.IMAGES = {"balancer": "released-balancer", "registrar": "released-registrar"}
images.make_images(images.Engine.find("rosterd-images"), print, list(images.IMAGES))
"""


@cache
def images_of(release: Release) -> dict[str, str]:
    """Build with the release's own Dockerfile, for `Lab.add`. Today's images have filled the cache with most steps.

    Each name maps to an id, since another worker may give the machine's names to another release.
    """
    names = ("released-balancer", "released-registrar")
    with one_worker_at_a_time("released"):
        shutil.copytree(WHEELS, release.tree / "compose" / "wheels", dirs_exist_ok=True)
        release.python("-c", BUILD)
        ids = run("docker", "image", "inspect", "--format={{.Id}}", *names).split()
    return dict(zip(names, ids, strict=True))


def rosterctl_of(release: Release) -> str:
    """Return the command for a `Checkout`. Its `setup` installs the release's images."""
    images = "ROSTERD_BALANCER_IMAGE=released-balancer ROSTERD_REGISTRAR_IMAGE=released-registrar"
    return f"PYTHONPATH={release.environ['PYTHONPATH']} {images} rosterctl"
