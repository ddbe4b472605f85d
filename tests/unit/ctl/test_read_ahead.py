"""Output is taken from its writer while nobody reads it."""

import hashlib
import subprocess

import pytest

from rosterd_ctl.errors import CtlError
from rosterd_ctl.read_ahead import CHUNK, FREE_BYTES, ReadAhead, chunks_of


def read_after_its_end(file, **limits):
    with subprocess.Popen(["cat", file], stdout=subprocess.PIPE) as writer:
        output = ReadAhead(chunks_of(writer.stdout.fileno()), **limits)
        writer.stdout.close()
        writer.wait(60)
    return b"".join(output)


def test_writer_ends_although_the_reader_pauses(tmp_path):
    content = hashlib.shake_128().digest(FREE_BYTES + 4 * CHUNK)
    (tmp_path / "dump").write_bytes(content)
    assert read_after_its_end(tmp_path / "dump") == content


def test_endless_output_is_an_error_and_does_not_fill_the_memory():
    with pytest.raises(CtlError):
        read_after_its_end("/dev/zero", max_bytes=CHUNK)
