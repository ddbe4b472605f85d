"""`rosterctl setup` builds the images from a wheel, whose tree is gone.

It builds on the machine's engine, whose cache has Debian's packages. All that comes from the wheel is built anew.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.containers.hosts import attempt
from testbed.containers.lab import Lab, needs_lab
from tests.support.packages import built_wheel, copied_tree, unpacked

pytestmark = [needs_lab, pytest.mark.minutes]

WITHIN_S = 1200
BUILT = ("rosterd-balancer:setup", "rosterd-registrar:setup")
PROJECT = """
name: shop
services:
  web:
    image: rosterd-registrar:setup
    entrypoint: [python3, -m, http.server, --directory, haproxy/node]
    expose: [8000]
    labels: [rosterd.hosts=shop.test]
"""


def install_with_a_further_file(folder: Path) -> Path:
    """The file makes the machine's images outdated, although the version is the same."""
    tree = copied_tree(folder / "tree")
    (tree / "haproxy" / "node" / "further.txt").touch()
    site = unpacked(built_wheel(tree, folder / "wheel"), folder / "site")
    shutil.rmtree(tree)
    return site


def test_wheel_is_enough_to_set_up_a_host_and_a_colleague_keeps_its_images(lab: Lab, tmp_path: Path) -> None:
    environ = os.environ | {"PYTHONPATH": str(install_with_a_further_file(tmp_path))}
    # These share their first layers with the new images, which saves the time to send those.
    host = lab.add("web", {"other-balancer": "rosterd-balancer", "other-registrar": "rosterd-registrar"})
    (tmp_path / "compose.yaml").write_text(PROJECT)

    def rosterctl(*arguments: str) -> None:
        command = [sys.executable, "-m", "rosterd_ctl", *arguments, "--on", host.url]
        subprocess.run(command, cwd=tmp_path, env=environ, umask=0o077, timeout=WITHIN_S, check=True)

    try:
        rosterctl("setup")
        rosterctl("deploy", "--watch", "0")
    finally:
        attempt("docker", "rmi", *BUILT)
    assert lab.stranger.get(host.address, "shop.test/further.txt").status == 200
    host.docker("exec", "rosterd-balancer", "ls", "haproxy/node/further.txt")

    containers = host.docker("ps", "--quiet")
    rosterctl("setup")
    assert host.docker("ps", "--quiet") == containers
    assert attempt("docker", "image", "inspect", BUILT[0]).returncode != 0
