"""Reads what a folder of an image contains, to compare it with another image."""

import contextlib
import hashlib
import io
import tarfile
from typing import Final

from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.images import opened

MAX_BYTES: Final = 32 * 2**20
"""A folder such as node_modules must not slow each deploy down."""


def file_digests(engine: Engine, image: str, folder: str) -> dict[str, str]:
    """Return a digest of each file in a folder of an image, by its path there. Of a large folder, only the first."""
    with opened(engine, image) as container:
        archive = engine.start_of_archive(container, folder, MAX_BYTES)
    digests = {}
    with contextlib.suppress(tarfile.ReadError), tarfile.open(fileobj=io.BytesIO(archive)) as tar:  # it may be cut off
        for entry in tar:
            if entry.isfile() and (file := tar.extractfile(entry)):
                digests[entry.name.partition("/")[2] or entry.name] = hashlib.sha256(file.read()).hexdigest()
    return digests
