"""The configuration file stays complete although its writer is killed again and again."""

import os
import random
import signal
import time
from pathlib import Path

from rosterd.proxy.config_file import ConfigFile
from testbed import forked_rosterd
from tests.integration.config_writer import TEXTS

_KILLS = 10


def test_configuration_file_is_complete_whenever_its_writer_is_killed(tmp_path: Path) -> None:
    """File and last good copy are one of the written texts after each kill -9, and the next start cleans up."""
    file = ConfigFile(tmp_path / "haproxy.cfg", tmp_path)
    file.write(TEXTS[0])
    file.mark_good(TEXTS[0])
    moments = random.Random(20)  # noqa: S311  a seed, so that the moments are the same each time
    for _ in range(_KILLS):
        _write_until_killed(tmp_path, moments.uniform(0.0, 0.05))
        assert file.read() in TEXTS
        assert file.read_good() in TEXTS
    file.recover()
    names = sorted(path.name for path in tmp_path.iterdir())
    assert names == ["haproxy.cfg", "haproxy.cfg.good", "haproxy.cfg.server-state"]


def _write_until_killed(directory: Path, seconds: float) -> None:
    read_end, write_end = os.pipe()
    writer = forked_rosterd.start([str(directory)], os.environ, (0, write_end, 2), "tests.integration.config_writer")
    os.close(write_end)
    try:
        assert os.read(read_end, 1), "the writer has not started"
        time.sleep(seconds)
    finally:
        writer.kill()
        os.close(read_end)
    assert writer.wait() == -signal.SIGKILL
