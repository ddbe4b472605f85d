"""Writes container images into one archive, which `docker load` takes: the same bytes for the same files.

An engine stores in an image when and in which container each layer was made, and the time of each file that a build
wrote. Without these, two builds of one tree have the same digests. BuildKit can do it itself from version 0.13 on
(`rewrite-timestamp`); this works with every engine.
"""

import gzip
import hashlib
import json
import re
import tarfile
import tempfile
from collections.abc import Mapping
from datetime import UTC, datetime
from operator import itemgetter
from pathlib import Path
from typing import IO, Any, Final

KEPT: Final = ("architecture", "os", "variant", "config", "history", "rootfs")
"""The parts of an image's description that are kept. The others are about its build."""

OF_THE_BUILD: Final = ("Image", "Hostname", "Domainname")
"""Parts of `config` that are about the build."""


def normalize_images(saved: Path, target: Path, epoch: int) -> dict[str, str]:
    """Write the images that `docker save` has written, with one time for all files; return their IDs by name."""
    with tempfile.TemporaryDirectory() as folder, tarfile.open(saved) as source:
        made = Path(folder)
        layers: dict[str, str] = {}
        ids: dict[str, str] = {}
        manifest: list[dict[str, Any]] = []
        for image in json.loads(_read(source, "manifest.json")):
            for name in image["Layers"]:
                if name not in layers:
                    layers[name] = _write_layer(_opened(source, name), made, epoch)
            digests = [layers[name] for name in image["Layers"]]
            config = described(json.loads(_read(source, image["Config"])), digests, epoch)
            number = hashlib.sha256(config).hexdigest()
            (made / f"{number}.json").write_bytes(config)
            ids.update(dict.fromkeys(image["RepoTags"], number))
            manifest.append(
                {
                    "Config": f"{number}.json",
                    "RepoTags": sorted(image["RepoTags"]),
                    "Layers": [f"{digest}.tar" for digest in digests],
                }
            )
        manifest.sort(key=itemgetter("Config"))
        (made / "manifest.json").write_text(json.dumps(manifest), encoding="utf-8")
        _pack(made, target, epoch)
    return {name: f"sha256:{number}" for name, number in sorted(ids.items())}


def described(config: Mapping[str, Any], layers: list[str], epoch: int) -> bytes:
    """Return the description of an image with these layers, without what is about its build."""
    created = datetime.fromtimestamp(epoch, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    kept = {key: config[key] for key in KEPT if key in config}
    kept["config"] = {key: value for key, value in config["config"].items() if key not in OF_THE_BUILD}
    kept["history"] = [{**step, "created": created} for step in config["history"]]
    kept["rootfs"] = {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in layers]}
    text = json.dumps({**kept, "created": created}, sort_keys=True)
    return re.sub(r"(?<=PACKAGES_DATE=)[0-9-]+", "", text).encode()  # the history has each step's arguments


def _write_layer(layer: IO[bytes], folder: Path, epoch: int) -> str:
    """Write a layer into a folder, under its digest, and return that."""
    new = folder / "layer"
    with tarfile.open(fileobj=layer) as source, tarfile.open(new, "w", format=tarfile.PAX_FORMAT) as target:
        for entry in source:
            entry.mtime = epoch
            entry.pax_headers = {
                key: value for key, value in entry.pax_headers.items() if key.startswith("SCHILY.xattr.")
            }
            target.addfile(entry, source.extractfile(entry) if entry.isreg() else None)
    with new.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    new.rename(folder / f"{digest}.tar")
    return digest


def _pack(folder: Path, target: Path, epoch: int) -> None:
    with (
        target.open("wb") as file,
        gzip.GzipFile("", "wb", compresslevel=6, fileobj=file, mtime=epoch) as packed,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive,
    ):
        for path in sorted(folder.iterdir()):
            entry = tarfile.TarInfo(path.name)
            entry.size, entry.mtime = path.stat().st_size, epoch
            with path.open("rb") as content:
                archive.addfile(entry, content)


def _read(archive: tarfile.TarFile, name: str) -> bytes:
    return _opened(archive, name).read()


def _opened(archive: tarfile.TarFile, name: str) -> IO[bytes]:
    file = archive.extractfile(name)
    if file is None:
        raise RuntimeError(f"{name}: no file")
    return file
