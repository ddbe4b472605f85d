"""Failures of the disk with HAProxy's configuration, while the weight of a web node changes."""

from contextlib import suppress
from typing import ClassVar

from tools.soak.faults.fault import Fault
from tools.soak.place import run_mount
from tools.soak.schedule import Part


class DiskFull(Fault):
    """The disk has no free space."""

    name = "disk-full"
    what = "the disk with HAProxy's configuration is full while a web node's weight changes"
    parts = frozenset({Part.DISK})
    nodes = 1
    lasts: ClassVar[tuple[float, float]] = (1.0, 6.0)
    needs_disk = True

    async def inject(self) -> None:
        """Break the disk, change a weight, and wait until the daemon reports an error or a file that is out of date."""
        self.spoil()
        await self.place.set_tags(self.victims[0], {"weight": "50"})

        async def cannot_write() -> bool:
            status = await self.place.status()
            return bool(status and (status["action_error"] or not status["file"]["in_sync"]))

        await self.place.until(cannot_write, "the file to be out of date")

    async def heal(self) -> None:
        """Repair the disk, and restore the weight."""
        self.repair()
        await self.place.set_tags(self.victims[0], {"weight": ""})

    def spoil(self) -> None:
        """Fill the disk."""
        with (self.place.disk / "filler").open("wb", buffering=0) as file, suppress(OSError):
            while True:
                file.write(bytes(4096))

    def repair(self) -> None:
        """Free the space."""
        (self.place.disk / "filler").unlink()


class DiskReadOnly(DiskFull):
    """The disk becomes read-only, as after an input/output error."""

    name = "disk-read-only"
    what = "the disk with HAProxy's configuration is read-only while a web node's weight changes"

    def spoil(self) -> None:
        """Mount the disk read-only."""
        run_mount("mount", "-o", "remount,ro", str(self.place.disk))

    def repair(self) -> None:
        """Mount the disk writable again."""
        run_mount("mount", "-o", "remount,rw", str(self.place.disk))
