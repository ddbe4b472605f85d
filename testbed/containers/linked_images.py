"""Gives a new engine images of the machine's engine as symbolic links, in a fraction of the time of `docker load`.

It knows the layout of the storage driver overlay2, which has not changed since Docker 1.12. No engine changes a
layer's files, so two can share them. The machine's engine has to keep those images meanwhile.
"""

import hashlib
import json
import shutil
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path

from testbed.containers.hosts import run

_IMAGE_RECORDS = "image/overlay2/imagedb/content/sha256"


def link_images(images: Mapping[str, str], data_root: Path) -> bool:
    """Fill an empty data root. `images` maps each new name to the machine's. False if they cannot be linked."""
    source = _data_root_of_machine()
    if source is None:
        return False
    records = data_root / _IMAGE_RECORDS
    records.mkdir(parents=True)
    (data_root / "overlay2/l").mkdir(parents=True)
    layers: set[str] = set()
    names: dict[str, dict[str, str]] = {}
    for name, image in zip(images, json.loads(run("docker", "image", "inspect", *images.values())), strict=True):
        shutil.copy(source / _IMAGE_RECORDS / image["Id"].removeprefix("sha256:"), records)
        layers.update(_chain_ids(image["RootFS"]["Layers"]))
        repository, _, tag = name.partition(":")
        names.setdefault(repository, {})[f"{repository}:{tag or 'latest'}"] = image["Id"]
    for layer in layers:
        _link_layer(layer, source, data_root)
    (data_root / "image/overlay2/repositories.json").write_text(json.dumps({"Repositories": names}))
    return True


@cache
def _data_root_of_machine() -> Path | None:
    """Return the data root of the machine's engine, or None if its layers cannot be shared."""
    driver, _, root = run("docker", "info", "--format={{.Driver}} {{.DockerRootDir}}").strip().partition(" ")
    return Path(root) if driver == "overlay2" and Path(root).is_dir() else None


def _chain_ids(diff_ids: Sequence[str]) -> Iterator[str]:
    """Yield the ids of an image's layers, as the OCI image specification defines them."""
    chain_id = diff_ids[0]
    yield chain_id
    for diff_id in diff_ids[1:]:
        chain_id = "sha256:" + hashlib.sha256(f"{chain_id} {diff_id}".encode()).hexdigest()
        yield chain_id


def _link_layer(layer: str, source: Path, data_root: Path) -> None:
    """Copy a layer's records, and link its files. If the new engine deletes the layer, it deletes only that link."""
    record = f"image/overlay2/layerdb/{layer.replace(':', '/')}"
    shutil.copytree(source / record, data_root / record)
    name = (source / record / "cache-id").read_text()
    original, folder = source / "overlay2" / name, data_root / "overlay2" / name
    (folder / "work").mkdir(parents=True)
    (folder / "diff").symlink_to(original / "diff")
    (folder / "committed").touch()  # the engine mounts such a layer read-only
    shutil.copy(original / "link", folder)
    if (original / "lower").exists():
        shutil.copy(original / "lower", folder)
    (data_root / "overlay2/l" / (folder / "link").read_text()).symlink_to(f"../{name}/diff")
