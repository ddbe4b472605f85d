"""The responses of thousands of servers are read beside the loop."""

import asyncio
import time
from functools import partial
from itertools import count
from pathlib import Path

import pytest

from rosterd.proxy.request_counts import read_counters
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.observe.watches.outlier_watch import OutlierWatch
from rosterd.settings import ServiceSettings
from rosterd.system import event_loop

SERVERS = 10_000
COLUMNS = "pxname,svname,scur,hrsp_1xx,hrsp_2xx,hrsp_3xx,hrsp_4xx,hrsp_5xx,hrsp_other,stot,eresp,cli_abrt"


async def test_event_loop_runs_while_the_responses_of_thousands_of_servers_are_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a clock by which each row takes longer than a slice, the loop gets a turn after each row."""
    monkeypatch.setattr(time, "monotonic", partial(next, count(time.monotonic(), 2 * event_loop.SLICE_S)))
    rows = "".join(f"nodes,web-{number},0,0,{number},0,0,{'0,' * 70}\n" for number in range(SERVERS))
    answer = f"Pid: 7\n\n# {COLUMNS}\n{rows}\n"

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.write(answer.encode())
        writer.close()

    watch = OutlierWatch(
        services=lambda: (ServiceSettings(name="nodes", error_limit=0.2),),
        changed=lambda: None,
        clock=time.monotonic,
    )

    async def read() -> None:
        await watch.on_reading(await read_counters(HAProxySocket(tmp_path / "haproxy.sock", 86_400.0), ["nodes"]))

    async with await asyncio.start_unix_server(serve, tmp_path / "haproxy.sock"):
        reading, turns = asyncio.create_task(read()), 0
        while not reading.done():
            await asyncio.sleep(0)
            turns += 1
    assert len(watch.found["nodes"].window) == SERVERS
    assert turns >= SERVERS
