# noqa: INP001  a script, in no package
"""Writes `python.lock` with the newest builds of conda-forge that run on Debian 12."""

import asyncio
import os
import tempfile
from pathlib import Path
from typing import Final

from compose.containers.images import PYTHON
from compose.own_python import LOCK, SUBDIRS, install_client

PACKAGES: Final = ("libexpat", "libmpdec", "openssl", "python")
"""Debian has the other libraries. Debian 12 lacks these, or has too old a version."""
HEADER: Final = "# The Python that the Debian package and the images bring: files of conda-forge, and their SHA-256.\n"


async def newest(subdir: str, cache: Path) -> list[str]:
    """Return the lock's lines for one kind of machine."""
    import rattler  # noqa: PLC0415  `install_client` brings it

    glibc = rattler.GenericVirtualPackage(
        rattler.PackageName("__glibc"), rattler.Version("2.36"), rattler.BuildString("0")
    )
    wanted = [f"python {PYTHON}.* *_cp{PYTHON.replace('.', '')}", "openssl 3.*"]
    gateway = rattler.Gateway(cache_dir=cache)
    records = await rattler.solve(["conda-forge"], wanted, gateway, [subdir, "noarch"], virtual_packages=[glibc])
    kept = (record for record in records if record.name.normalized in PACKAGES)
    return sorted(f"{subdir}/{record.file_name} {record.sha256.hex()}\n" for record in kept)


def main() -> None:
    """Write the lock."""
    with tempfile.TemporaryDirectory() as work:
        install_client(Path(work))
        lines = [line for subdir in SUBDIRS.values() for line in asyncio.run(newest(subdir, Path(work, "index")))]
    LOCK.write_text(HEADER + "".join(lines), encoding="ascii")
    os._exit(0)  # rattler's threads can crash an interpreter that shuts down


if __name__ == "__main__":
    main()
