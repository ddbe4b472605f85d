"""Questions to HAProxy, and answers that arrive in pieces."""

import array
import asyncio
import fcntl
import termios
from contextlib import suppress
from pathlib import Path

import pytest

from rosterd.errors import ProxyGarbled
from rosterd.proxy.socket import HAProxySocket
from tests.support.waiting import until

PIECE = b"x" * 16 * 1024


async def test_pieces_of_a_long_answer_are_read_together(tmp_path: Path) -> None:
    """HAProxy writes a piece whenever there is room. Reading each at once would wake the process for each."""
    path, unread = tmp_path / "haproxy.sock", array.array("i", [0])
    written = 0

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal written
        await reader.read()
        while written < 500 and unread[0] < 4 * len(PIECE):
            writer.write(PIECE)
            written += 1
            await asyncio.sleep(0)  # let the reader run
            await asyncio.sleep(0)
            fcntl.ioctl(writer.get_extra_info("socket").fileno(), termios.TIOCOUTQ, unread)
        writer.close()

    async with await asyncio.start_unix_server(serve, path):
        answer = await HAProxySocket(path, 60.0).ask("show servers state")
    assert answer.encode() == PIECE * written
    assert unread[0] >= 4 * len(PIECE)


async def test_lines_of_a_long_answer_are_passed_on_before_its_end(tmp_path: Path) -> None:
    """The caller works while HAProxy does. A line is never split, nor a character of it."""
    path, found = tmp_path / "haproxy.sock", list[str]()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        for number in range(3):
            name = f"zürich {number}\n".encode()
            writer.write(f"line {number}\n".encode() + name[:2])
            await until(lambda: len(found) > number)  # noqa: B023  it is called at once
            writer.write(name[2:])
        writer.write(b"the end\n\n")
        writer.close()

    async with await asyncio.start_unix_server(serve, path):
        await HAProxySocket(path, 60.0).ask_for_lines("show stat", found.append)
    assert "".join(found) == "".join(f"line {number}\nzürich {number}\n" for number in range(3)) + "the end\n\n"


async def test_error_about_a_line_ends_the_conversation(tmp_path: Path) -> None:
    """HAProxy does not have to write the rest."""
    path, ended = tmp_path / "haproxy.sock", asyncio.Event()

    async def serve(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while True:
                writer.write(PIECE + b"\n")
                await writer.drain()
        ended.set()

    def refuse(lines: str) -> None:
        raise ProxyGarbled(lines[:3])

    async with await asyncio.start_unix_server(serve, path):
        with pytest.raises(ProxyGarbled, match="xxx"):
            await HAProxySocket(path, 60.0).ask_for_lines("show stat", refuse)
        await ended.wait()
