"""Which files are read, and which are refused."""

import os
import socket
from pathlib import Path

import pytest

from rosterd.system.files import MAX_BYTES, read_regular, read_text


def test_link_to_a_file_is_followed_and_line_breaks_are_one_character(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"a\r\nb\n")
    (tmp_path / "link").symlink_to("file")
    assert read_text(tmp_path / "link") == "a\nb\n"


def test_byte_order_mark_is_removed(tmp_path: Path) -> None:
    """TOML and HAProxy would refuse the first line, with an error in which the mark is invisible."""
    (tmp_path / "file").write_bytes("[proxy]\r\n".encode("utf-8-sig"))
    assert read_text(tmp_path / "file") == "[proxy]\n"


def test_fifo_is_refused_at_once(tmp_path: Path) -> None:
    """Opening it would wait for a writer."""
    os.mkfifo(tmp_path / "fifo")
    with pytest.raises(OSError, match="it is a FIFO: put a regular file in its place"):
        read_text(tmp_path / "fifo")


def test_device_and_socket_are_refused(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="it is a device: put a regular file in its place"):
        read_text(Path(os.devnull))
    with socket.socket(socket.AF_UNIX) as bound:
        bound.bind(str(tmp_path / "socket"))
        with pytest.raises(OSError, match="it is a socket: put a regular file in its place"):
            read_text(tmp_path / "socket")


@pytest.mark.skipif(
    not os.access("/proc/kmsg", os.R_OK) or os.geteuid() != 0, reason="only root reads the kernel's log"
)
def test_regular_file_that_waits_for_content_is_refused() -> None:
    """The kernel shows its log as a regular file, and a read at its end waits for the next line."""

    def read_to_the_end() -> None:
        for _ in range(100):  # what is there is read first
            read_regular(Path("/proc/kmsg"))

    with pytest.raises(OSError, match="it has no content yet"):
        read_to_the_end()


def test_file_that_is_too_large_is_refused(tmp_path: Path) -> None:
    with (tmp_path / "file").open("wb") as file:
        file.truncate(MAX_BYTES + 1)
    with pytest.raises(OSError, match="larger than 16 MiB"):
        read_text(tmp_path / "file")
    with pytest.raises(OSError, match="larger than 14,000 bytes"):
        read_text(tmp_path / "file", 14_000)
