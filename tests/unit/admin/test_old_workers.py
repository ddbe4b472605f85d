"""Old workers in the status. A worker without an answer does not hide the others."""

import asyncio
from pathlib import Path

from rosterd.admin.sources import read_old_workers
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket

PROCESSES = (
    "1 master 2 [failed: 0] 0d00h00m09s 2.6.12\n# workers\n90 worker 0 0d 2.6.12\n"
    "# old workers\n91 worker 1 0d 2.6.12\n92 worker 2 0d 2.6.12\n\n"
)
SERVES = "CurrConns: 3\n\n0x1: proto=tcpv4 src=a:1 fe=t be=nodes srv=w ts=0 age=9s calls=1\n\n"


async def test_worker_that_does_not_answer_is_listed_without_its_sessions(tmp_path: Path) -> None:
    """The worker may end between the two questions."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        question = (await reader.read()).decode()
        answers = {"@!91": "Can't find the target PID matching the prefix '@!91'\n", "@!92": SERVES}
        writer.write(next((answers[pid] for pid in answers if pid in question), PROCESSES).encode())
        writer.close()

    path = tmp_path / "master.sock"
    async with await asyncio.start_unix_server(serve, path):
        master = Master(HAProxySocket(path, 5.0), 5.0)
        found = await read_old_workers(master, lambda: {91: 40.0}, lambda: 100.0) or ()
    assert [(each.pid, each.since, each.connections) for each in found] == [(92, 100.0, 3), (91, 40.0, None)]
    assert [each.sessions and len(each.sessions) for each in found] == [1, None]


async def test_master_that_does_not_answer_gives_no_list(tmp_path: Path) -> None:
    master = Master(HAProxySocket(tmp_path / "absent.sock", 5.0), 5.0)
    assert await read_old_workers(master, dict, lambda: 100.0) is None
