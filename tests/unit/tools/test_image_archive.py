"""Saved container images, rewritten without the differences between builds."""

import hashlib
import io
import json
import tarfile
from pathlib import Path

from tools.image_archive import normalize_images

EPOCH = 1_700_000_000


def tar_of(files: dict[str, bytes], mtime: float) -> bytes:
    """Return an archive with these files."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mtime = len(content), mtime
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def saved(path: Path, time: int, content: bytes) -> Path:
    """Write an image with one layer, built at this time, in the format of `docker save`."""
    config = {
        "architecture": "amd64",
        "os": "linux",
        "created": f"2020-01-01T00:00:{time}Z",
        "container": f"container-{time}",
        "config": {"User": "rosterd", "Image": f"sha256:{time}"},
        "history": [{"created": f"2020-01-01T00:00:{time}Z", "created_by": f"RUN |1 PACKAGES_DATE=2020-01-{time}"}],
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{time}"]},
    }
    manifest = [{"Config": "c.json", "RepoTags": ["rosterd/node:1"], "Layers": [f"{time}/layer.tar"]}]
    files = {
        f"{time}/layer.tar": tar_of({"srv/app": content}, time),
        "c.json": json.dumps(config).encode(),
        "manifest.json": json.dumps(manifest).encode(),
    }
    path.write_bytes(tar_of(files, time))
    return path


def test_two_builds_of_the_same_files_are_identical(tmp_path: Path) -> None:
    one, other = tmp_path / "one.tar.gz", tmp_path / "other.tar.gz"
    ids = normalize_images(saved(tmp_path / "saved", 10, b"app"), one, EPOCH)
    assert normalize_images(saved(tmp_path / "saved", 20, b"app"), other, EPOCH) == ids
    assert one.read_bytes() == other.read_bytes()
    assert normalize_images(saved(tmp_path / "saved", 20, b"another"), other, EPOCH) != ids


def test_rewritten_image_is_valid_and_has_the_time_of_the_sources(tmp_path: Path) -> None:
    """An engine refuses an archive with a wrong digest."""
    target = tmp_path / "images.tar.gz"
    ids = normalize_images(saved(tmp_path / "saved", 10, b"app"), target, EPOCH)
    with tarfile.open(target) as archive:
        files = {entry.name: archive.extractfile(entry).read() for entry in archive}  # type: ignore[union-attr]
    (image,) = json.loads(files["manifest.json"])
    config = files[image["Config"]]
    assert ids == {"rosterd/node:1": f"sha256:{hashlib.sha256(config).hexdigest()}"}
    described = json.loads(config)
    (layer,) = image["Layers"]
    assert described["rootfs"]["diff_ids"] == [f"sha256:{hashlib.sha256(files[layer]).hexdigest()}"]
    assert described["config"] == {"User": "rosterd"}
    assert described["created"] == described["history"][0]["created"] == "2023-11-14T22:13:20Z"
    with tarfile.open(fileobj=io.BytesIO(files[layer])) as content:
        assert [(entry.name, entry.mtime) for entry in content] == [("srv/app", EPOCH)]
