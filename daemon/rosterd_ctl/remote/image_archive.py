"""Shortens the archive of `docker save`. An engine loads one without the layers that it has already."""

import hashlib
import io
import json
import posixpath
import tarfile
from pathlib import Path
from typing import IO, Final, cast

from rosterd_ctl.project.model import Document

_OCI: Final = "application/vnd.oci.image"


def write_without_layers(saved: Path, count: int, target: IO[bytes]) -> None:
    """Write the archive of one image compressed, and without the files of its first layers."""
    with tarfile.open(saved) as whole, tarfile.open(fileobj=target, mode="w:gz", compresslevel=1) as short:
        (manifest,) = json.loads(_content(whole, "manifest.json"))
        layers = manifest["Layers"]
        needed = set(layers[count:])
        needed.update(_file(whole, name).name for name in layers[count:])  # the targets of links
        for entry in whole:
            if entry.name in needed or entry.name not in layers:
                short.addfile(entry, whole.extractfile(entry) if entry.isfile() else None)
        if count and "index.json" not in whole.getnames():
            for name, content in _oci_index(whole, manifest).items():
                entry = tarfile.TarInfo(name)
                entry.size = len(content)
                short.addfile(entry, io.BytesIO(content))


def _oci_index(archive: tarfile.TarFile, manifest: Document) -> dict[str, bytes]:
    """Return the files that Docker writes only since version 25. Without them, containerd needs every layer."""
    config = _content(archive, manifest["Config"])
    digests = json.loads(config)["rootfs"]["diff_ids"]
    layers = []
    for name, digest in zip(manifest["Layers"], digests, strict=True):
        layers.append({"mediaType": f"{_OCI}.layer.v1.tar", "digest": digest, "size": _file(archive, name).size})
    head = {"schemaVersion": 2, "mediaType": f"{_OCI}.manifest.v1+json"}
    image = json.dumps(head | {"config": _descriptor("config", config), "layers": layers}).encode()
    named = _descriptor("manifest", image)
    named["annotations"] = {"io.containerd.image.name": manifest["RepoTags"][0]}
    return {
        f"blobs/{named['digest'].replace(':', '/')}": image,
        "index.json": json.dumps({"schemaVersion": 2, "manifests": [named]}).encode(),
        "oci-layout": b'{"imageLayoutVersion": "1.0.0"}',
    }


def _descriptor(kind: str, content: bytes) -> Document:
    digest = hashlib.sha256(content).hexdigest()
    return {"mediaType": f"{_OCI}.{kind}.v1+json", "digest": f"sha256:{digest}", "size": len(content)}


def _file(archive: tarfile.TarFile, name: str) -> tarfile.TarInfo:
    """Return the entry that has a file's content. A layer that occurs twice is a link the second time."""
    entry = archive.getmember(name)
    if entry.issym():
        return archive.getmember(posixpath.normpath(posixpath.join(posixpath.dirname(name), entry.linkname)))
    return entry


def _content(archive: tarfile.TarFile, name: str) -> bytes:
    return cast("IO[bytes]", archive.extractfile(name)).read()
