"""The load generator of the benchmark in a separate process, and its records."""

import asyncio
import subprocess
import sys
from typing import TYPE_CHECKING, Self

from tools.bench.generator import PIPE_SIZE
from tools.bench.samples import RECORD_SIZE, unpacked

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType

    from tools.bench.samples import Sample

RATE = 100.0
_STOP_S = 20.0


class Load:
    """Sends requests to one address while the context lasts, and calls `on_sample` when a request has ended."""

    def __init__(self, target: tuple[str, int], longest_s: float, on_sample: Callable[[Sample], None]) -> None:
        self._arguments = [*map(str, target), str(RATE), str(longest_s)]
        self._on_sample = on_sample
        self._process: asyncio.subprocess.Process | None = None
        self._reading: asyncio.Task[None] | None = None

    @property
    def is_running(self) -> bool:
        """True while the load generator sends requests."""
        return self._process is not None and self._process.returncode is None

    async def __aenter__(self) -> Self:
        self._process = await asyncio.create_subprocess_exec(
            sys.executable,
            *("-m", "tools.bench.generator", *self._arguments),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            limit=PIPE_SIZE,
        )
        self._reading = asyncio.create_task(self._read(self._process))
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._process is None or self._reading is None or self._process.stdin is None:
            return
        self._process.stdin.close()
        try:
            async with asyncio.timeout(_STOP_S):
                await self._reading
                await self._process.wait()
        finally:
            if self._process.returncode is None:
                self._process.kill()
                await self._process.wait()
        if self._process.returncode and kind is None:
            raise RuntimeError(f"the load generator ended with exit code {self._process.returncode}")

    async def _read(self, process: asyncio.subprocess.Process) -> None:
        records = process.stdout
        if records is None:
            return
        incomplete = b""
        while data := await records.read(RECORD_SIZE * 1024):
            data = incomplete + data
            whole = len(data) - len(data) % RECORD_SIZE
            incomplete = data[whole:]
            for sample in unpacked(data[:whole]):
                self._on_sample(sample)
