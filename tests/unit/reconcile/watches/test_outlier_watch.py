"""The responses of thousands of servers are read beside the loop."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.watches.outlier_watch import OutlierWatch
from rosterd.settings import ServiceSettings

SERVERS = 10_000
COLUMNS = "pxname,svname,scur,hrsp_1xx,hrsp_2xx,hrsp_3xx,hrsp_4xx,hrsp_5xx,hrsp_other,stot,eresp,cli_abrt"


async def test_event_loop_runs_while_the_responses_of_thousands_of_servers_are_read(tmp_path: Path) -> None:
    """No piece of the work takes more than a third of it, on a machine of any speed."""
    rows = "".join(f"nodes,web-{number},0,0,{number},0,0,{'0,' * 70}\n" for number in range(SERVERS))
    answer = f"# {COLUMNS}\n{rows}\n"

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.write(answer.encode())
        writer.close()

    watch = OutlierWatch(
        socket=HAProxySocket(tmp_path / "haproxy.sock", 60.0),
        services=lambda: (ServiceSettings(name="nodes", error_limit=0.2),),
        changed=lambda: None,
        clock=time.monotonic,
    )
    async with await asyncio.start_unix_server(serve, tmp_path / "haproxy.sock"):
        await watch.read()
        reading, pieces, last = asyncio.create_task(watch.read()), list[float](), time.thread_time()
        while not reading.done():
            await asyncio.sleep(0)
            pieces.append(time.thread_time() - last)
            last = time.thread_time()
    assert len(watch.found["nodes"].window) == SERVERS
    assert max(pieces) < sum(pieces) / 3
