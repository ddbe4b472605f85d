"""Reloads of a master that does not answer every question."""

import asyncio
from pathlib import Path

import pytest

from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket
from tests.support.haproxy_fake import HAProxyFake

DEADLINE_S = 10.0


class ForgetfulMaster(HAProxyFake):
    """Accepts questions after `reload` without answering, as HAProxy 2.6 may do while it re-executes itself."""

    def __init__(self, directory: Path, version: str, lost: int) -> None:
        super().__init__(directory, version)
        self._has_reloaded = False
        self._unanswered = lost

    def _reload(self) -> str:
        self._has_reloaded = True
        return super()._reload()

    async def _serve(self, path: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._has_reloaded and self._unanswered:
            self._unanswered -= 1
            try:
                await asyncio.Event().wait()
            finally:
                writer.close()
        await super()._serve(path, reader, writer)


@pytest.mark.parametrize("lost", [1, 2])
async def test_unanswered_question_does_not_use_up_the_time_of_the_reload(tmp_path: Path, lost: int) -> None:
    """By the settings, one question may take as long as the whole reload."""
    haproxy = ForgetfulMaster(tmp_path, "2.6", lost)
    haproxy.config.write_text(haproxy.text("a"), encoding="utf-8")
    await haproxy.start()
    try:
        master = Master(HAProxySocket(haproxy.master_socket, DEADLINE_S), DEADLINE_S)
        before = await master.processes()
        proof = await master.reload(before)
        assert proof.worker_pid not in {worker.pid for worker in before.workers}
    finally:
        await haproxy.stop()
