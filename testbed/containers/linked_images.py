"""Gives a new engine images of the machine's engine as hard links, in a fraction of the time of `docker load`.

It knows the layout of the storage driver overlay2, which has not changed since Docker 1.12. No engine changes a
layer's files, so two can share them.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from testbed.containers.hosts import run

# The engine mounts its data root onto itself, and no link crosses a mount. This changes the script's own view alone.
_LINK = """
if mountpoint --quiet "$1"; then umount --lazy "$1"; fi
cd "$1"
shift
cp --archive --link --parents "$@"
"""


def link_images(images: Mapping[str, str], data_root: Path) -> bool:
    """Fill an empty data root. `images` maps each new name to the machine's. False if they cannot be linked."""
    driver, _, root = run("docker", "info", "--format={{.Driver}} {{.DockerRootDir}}").strip().partition(" ")
    source = Path(root)
    if driver != "overlay2" or not source.is_dir() or source.stat().st_dev != data_root.stat().st_dev:
        return False
    paths: set[str] = set()
    names: dict[str, dict[str, str]] = {}
    for name, image in zip(images, json.loads(run("docker", "image", "inspect", *images.values())), strict=True):
        paths.add(f"image/overlay2/imagedb/content/{image['Id'].replace(':', '/')}")
        for layer in _chain_ids(image["RootFS"]["Layers"]):
            paths.update(_paths_of(layer, source))
        repository, _, tag = name.partition(":")
        names.setdefault(repository, {})[f"{repository}:{tag or 'latest'}"] = image["Id"]
    run("unshare", "--mount", "sh", "-ec", _LINK, "sh", str(source), *sorted(paths), str(data_root))
    (data_root / "image/overlay2/repositories.json").write_text(json.dumps({"Repositories": names}))
    return True


def _chain_ids(diff_ids: Sequence[str]) -> Iterator[str]:
    """Yield the ids of an image's layers, as the OCI image specification defines them."""
    chain_id = diff_ids[0]
    yield chain_id
    for diff_id in diff_ids[1:]:
        chain_id = "sha256:" + hashlib.sha256(f"{chain_id} {diff_id}".encode()).hexdigest()
        yield chain_id


def _paths_of(layer: str, source: Path) -> tuple[str, str, str]:
    """Return a layer's record, its files, and the short link to them."""
    record = f"image/overlay2/layerdb/{layer.replace(':', '/')}"
    files = f"overlay2/{(source / record / 'cache-id').read_text()}"
    return record, files, f"overlay2/l/{(source / files / 'link').read_text()}"
