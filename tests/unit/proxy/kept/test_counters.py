"""HAProxy's counters during a reload: written before it, emptied after it, and never a reason to fail."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.kept.counters import kept_counters
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.master import Processes, Worker
from rosterd.proxy.socket import HAProxySocket

COUNTERS = "#fe guid,stot,\ntraffic,7,\n\n#be guid,stot,\nnodes,5,\n\n"
PROCESSES = Processes(1, 0, 0, (Worker(900, 0),), ())


class Proxy:
    """A master whose worker gives one answer, and the configuration file beside it."""

    def __init__(self, directory: Path) -> None:
        self.answer = COUNTERS
        self.questions: list[str] = []
        self.path = directory / "master.sock"
        self.file = ConfigFile(directory / "haproxy.cfg", directory)
        self.counters = directory / "haproxy.cfg.counters"
        self.text = f'global\n    stats-file "{self.counters}"\n'

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one question."""
        self.questions.append((await reader.read()).decode().strip())
        writer.write(self.answer.encode())
        writer.close()

    async def during_reload(self, text: str, processes: Processes = PROCESSES) -> str | None:
        """Return the counters that HAProxy finds during a reload to this text, or None if there is no file."""
        master = Master(HAProxySocket(self.path, 5.0), 5.0)
        async with kept_counters(master, self.file, processes, text):
            return self.counters.read_text(encoding="utf-8") if self.counters.exists() else None


@pytest.fixture
async def proxy(tmp_path: Path) -> AsyncIterator[Proxy]:
    """A master that answers."""
    proxy = Proxy(tmp_path)
    async with await asyncio.start_unix_server(proxy.serve, proxy.path):
        yield proxy


async def test_file_has_the_counters_during_a_reload(proxy: Proxy) -> None:
    assert await proxy.during_reload(proxy.text) == COUNTERS
    assert proxy.questions == ["@!900 dump stats-file"]
    assert proxy.counters.read_text(encoding="utf-8") == ""


async def test_counters_are_not_read_without_the_setting_or_a_worker(proxy: Proxy) -> None:
    assert await proxy.during_reload("global\n") is None
    assert await proxy.during_reload(proxy.text, Processes(1, 0, 0, (), ())) is None
    assert proxy.questions == []


async def test_reload_continues_without_counters(proxy: Proxy) -> None:
    """The worker may be older than its successor and not know the command."""
    proxy.answer = "Unknown command: 'dump', but maybe one of the following ones is a better match:\n"
    with capture_logs() as logs:
        assert await proxy.during_reload(proxy.text) is None
    assert [line["event"] for line in logs] == ["reload.counters_lost"]


async def test_candidate_has_a_file_for_its_counters(proxy: Proxy) -> None:
    """HAProxy warns if the file is missing."""
    proxy.file.discard(proxy.file.write_candidate("global\n"))
    assert not proxy.counters.exists()
    proxy.file.discard(proxy.file.write_candidate(proxy.text))
    assert proxy.counters.read_text(encoding="utf-8") == ""


async def test_counters_left_by_a_killed_daemon_are_removed(proxy: Proxy) -> None:
    proxy.file.write_counters(COUNTERS)
    proxy.file.recover()
    assert proxy.counters.read_text(encoding="utf-8") == ""
