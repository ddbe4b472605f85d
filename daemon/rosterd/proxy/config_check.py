"""Checks a configuration with `haproxy -c`."""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import BinaryIO

from rosterd.errors import ConfigRefused, ProxyBinaryError
from rosterd.proxy.config_text.diagnostics import advice_for_names, with_remedies
from rosterd.proxy.config_text.state_file import INIT_ADDR
from rosterd.proxy.runtime_api.master import parse_messages
from rosterd.system.files import Stamp, stamp_of

_WITH_LUA = set[Stamp]()
"""The programs that are known to have Lua. Asking again would take a tenth of each edit."""


@contextlib.contextmanager
def mirror_of(directory: Path) -> Iterator[Path]:
    """Yield a temporary directory of links, in which relative paths resolve as they do in `directory`.

    `default-path config` resolves paths from the file's directory, where a mere check must not write. The mirror's
    parent links to the neighbours of `directory`. A directory that cannot be listed gets no links.
    """
    directory = directory.absolute()
    with tempfile.TemporaryDirectory(prefix="rosterd-check-") as place:
        mirror = Path(place) / (directory.name or "root")
        mirror.mkdir()
        _link_entries(directory, mirror)
        if directory.name:
            _link_entries(directory.parent, Path(place))
        yield mirror


def _link_entries(source: Path, target: Path) -> None:
    with contextlib.suppress(OSError):
        for entry in source.iterdir():
            with contextlib.suppress(FileExistsError):
                (target / entry.name).symlink_to(entry)


_MAX_OUTPUT = 1024 * 1024


async def check(
    binary: str, path: Path, deadline_s: float, *, shown_as: Path | None = None, directory: Path | None = None
) -> tuple[str, ...]:
    """Run `haproxy -W -c` on the file at `path`, and return its warnings.

    HAProxy is started with `-W` as well; without it, HAProxy rejects `program` sections.

    The messages name `shown_as` instead of `path`, because the operator knows that file. `directory` is the working
    directory of the running HAProxy, for relative paths; it is ignored if the daemon may not enter it.
    Raises `ConfigRefused` with HAProxy's own message, or `ProxyBinaryError` if the program is missing, cannot be
    run, crashes or takes longer than `deadline_s` seconds.
    """
    try:
        async with asyncio.timeout(deadline_s):
            code, output = await _run(binary, "-W", "-c", "-f", _absolute(path), directory=directory)
    except TimeoutError:
        remedy = f"if it waits for DNS to resolve a server's name, {advice_for_names(with_resolvers=True)}"
        raise ProxyBinaryError(f"'{binary} -c' did not end within {deadline_s:g} s and was killed; {remedy}") from None
    except OSError as error:
        reason = error.strerror or error
        raise ProxyBinaryError(f"'{binary}' (proxy.binary) cannot be run: {reason}; is haproxy installed?") from error
    if code < 0:
        raise ProxyBinaryError(f"'{binary} -c' was ended by signal {-code}")
    output = output.replace(_absolute(path), str(shown_as or path))
    messages = parse_messages(output)
    if code != 0:
        reasons = messages.alerts or messages.warnings  # 3.2 gives a warning for some mistakes that it rejects
        if any("zero-warning" in alert for alert in messages.alerts):
            reasons = (*messages.warnings, *messages.alerts)
        message = "\n".join(reasons) or output.strip() or f"haproxy -c ended with code {code}"
        raise ConfigRefused(with_remedies(message))
    return messages.warnings


async def version_of_binary(binary: str, deadline_s: float) -> str:
    """Return the version that the program prints, such as `2.6.12-1`; empty if it fails, which `check` reports."""
    try:
        async with asyncio.timeout(deadline_s):
            _, output = await _run(binary, "-v", directory=None)
    except TimeoutError, OSError:
        return ""
    return output.partition(" version ")[2].partition(" ")[0]


async def lacks_lua(binary: str, deadline_s: float) -> bool:
    """Return whether the program says that it was built without Lua; False if it fails, which `check` reports."""
    program = stamp_of(Path(shutil.which(binary) or binary))
    if program in _WITH_LUA:
        return False
    try:
        async with asyncio.timeout(deadline_s):
            _, output = await _run(binary, "-vv", directory=None)
    except TimeoutError, OSError:
        return False
    if "+LUA" in output.split():
        _WITH_LUA.add(program)
    return "-LUA" in output.split()


def _absolute(path: Path) -> str:
    return str(path.absolute())


async def _run(*command: str, directory: Path | None) -> tuple[int, str]:
    """Run a program to its end, and return its exit code (negative for a signal) and its output."""
    async with _pipe() as (stream, write_end):
        # A cancelled start would end the program alone, and leave the processes that it has started by then.
        starting = asyncio.ensure_future(
            asyncio.create_subprocess_exec(
                *command,
                stdin=subprocess.DEVNULL,
                stdout=write_end,
                stderr=write_end,
                process_group=0,
                env={**os.environ, INIT_ADDR: "none"},
                cwd=directory if directory is not None and os.access(directory, os.X_OK) else None,
            )
        )
        try:
            process = await asyncio.shield(starting)
            write_end.close()
            output = await _read_bounded(stream)
            return await process.wait(), output.decode("utf-8", "replace")
        finally:
            await _end(await starting)


async def _end(process: asyncio.subprocess.Process) -> None:
    """Kill a program that still runs, and the processes that it started, which share its process group."""
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()


@contextlib.asynccontextmanager
async def _pipe() -> AsyncIterator[tuple[asyncio.StreamReader, BinaryIO]]:
    """Open a pipe for the output of a child process.

    asyncio's own pipes are not used: with them a killed process counts as ended only after its output was read to the
    end. That never happens without a reader, or while another process holds the pipe open.
    """
    read_descriptor, write_descriptor = os.pipe()
    read_end = os.fdopen(read_descriptor, "rb")
    write_end = os.fdopen(write_descriptor, "wb")
    stream = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    with write_end:
        transport, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(stream), read_end)
        try:
            yield stream, write_end
        finally:
            transport.close()


async def _read_bounded(stream: asyncio.StreamReader) -> bytes:
    """Read to the end, and return at most the first `_MAX_OUTPUT` bytes: a program may write without end."""
    kept = bytearray()
    while chunk := await stream.read(65536):
        kept += chunk[: _MAX_OUTPUT - len(kept)]
    return bytes(kept)
