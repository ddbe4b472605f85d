"""Traffic figures: the number of questions to HAProxy, and the delay by a HAProxy that does not answer."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import pytest_asyncio

from rosterd.admin.cache import KEPT_S, SingleFlight, cached_query
from rosterd.admin.sources import TrafficReader, read_traffic
from rosterd.proxy.runtime_api.stats import MAX_STAT_QUERIES, Reading
from rosterd.proxy.socket import HAProxySocket
from tests.support.waiting import until

HEAD = "# pxname,svname,qcur,scur,econ,eresp,lastchg,rate,check_status\n"
ANSWER = f"{HEAD}nodes,web-1,0,7,0,0,1,2,L7OK\n\n"


@dataclass
class Proxy:
    """The socket of a HAProxy that records its questions. It answers while `answers` is set."""

    path: Path
    answer: str = ANSWER
    questions: list[str] = field(default_factory=list)
    answers: asyncio.Event = field(default_factory=asyncio.Event)
    now: float = 100.0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one question when that is allowed."""
        self.questions.append((await reader.read()).decode().strip())
        await self.answers.wait()
        writer.write(self.answer.encode())
        writer.close()

    def reader(self, deadline_s: float = 5.0) -> SingleFlight[Reading]:
        """Return a reader for this socket and clock."""
        socket = HAProxySocket(self.path, deadline_s)
        return cached_query(lambda: read_traffic(socket, lambda: self.now), lambda: self.now)


@pytest_asyncio.fixture
async def proxy(tmp_path: Path) -> AsyncIterator[Proxy]:
    """A HAProxy that answers."""
    proxy = Proxy(tmp_path / "haproxy.sock")
    proxy.answers.set()
    async with await asyncio.start_unix_server(proxy.serve, proxy.path):
        yield proxy


async def test_haproxy_is_read_only_on_demand(proxy: Proxy) -> None:
    """Without a request to the daemon, HAProxy gets none."""
    reader = proxy.reader()
    assert proxy.questions == []
    reading = await reader.latest()
    assert proxy.questions == ["show stat -1 6 -1"]
    assert (reading.at, reading.error) == (100.0, "")
    assert (found := reading.of_server("nodes", "web-1")) is not None
    assert found.sessions == 7


async def test_callers_share_one_request(proxy: Proxy) -> None:
    """Callers within the same second share a request. After that, a new request is sent."""
    reader = proxy.reader()
    proxy.answers.clear()
    callers = [asyncio.create_task(reader.latest()) for _ in range(5)]
    await asyncio.sleep(0)
    proxy.answers.set()
    assert len({id(reading) for reading in await asyncio.gather(*callers)}) == 1
    proxy.now += KEPT_S - 0.001
    await reader.latest()
    assert len(proxy.questions) == 1
    proxy.now += 0.001
    assert (await reader.latest()).at == proxy.now
    assert len(proxy.questions) == 2


async def test_slow_answer_is_kept_for_longer(proxy: Proxy) -> None:
    """A question that takes a tenth of a second is sent every two seconds."""
    reader = proxy.reader()
    proxy.answers.clear()
    asked = asyncio.create_task(reader.latest())
    await until(lambda: bool(proxy.questions))
    proxy.now += 0.1
    proxy.answers.set()
    await asked
    proxy.now += 1.9
    await reader.latest()
    assert len(proxy.questions) == 1
    proxy.now += 0.2
    await reader.latest()
    assert len(proxy.questions) == 2


async def test_questions_for_few_servers_use_a_small_part_of_haproxys_time(proxy: Proxy) -> None:
    """HAProxy serves no traffic while it answers.

    Clients between two such questions share one answer for all servers.
    """
    reader = TrafficReader(HAProxySocket(proxy.path, 5.0), lambda: proxy.now)
    some, everything = "show stat -1 2 -1;show stat -1 4 3;show stat -1 4 7", "show stat -1 6 -1"
    proxy.answers.clear()
    first = asyncio.create_task(reader.latest_of({7, 3}))
    await until(lambda: proxy.questions == [some])
    others = [asyncio.create_task(reader.latest_of({number})) for number in range(5)]
    await until(lambda: proxy.questions == [some, everything])
    proxy.now += 0.01
    proxy.answers.set()
    await asyncio.gather(first, *others)
    proxy.now += 0.19
    await reader.latest_of({7, 3})
    assert proxy.questions == [some, everything]
    proxy.now += 0.02
    await reader.latest_of({7, 3})
    assert proxy.questions == [some, everything, some]


async def test_figures_of_many_servers_are_read_with_those_of_all(proxy: Proxy) -> None:
    reader = TrafficReader(HAProxySocket(proxy.path, 5.0), lambda: proxy.now)
    await reader.latest_of(range(MAX_STAT_QUERIES + 1))
    assert proxy.questions == ["show stat -1 6 -1"]


async def test_cancelling_one_caller_does_not_cancel_the_shared_request(proxy: Proxy) -> None:
    """A browser may close its connection before the answer."""
    reader = proxy.reader()
    proxy.answers.clear()
    first, second = asyncio.create_task(reader.latest()), asyncio.create_task(reader.latest())
    await asyncio.sleep(0)
    first.cancel()
    await asyncio.gather(first, return_exceptions=True)
    proxy.answers.set()
    assert (await second).error == ""
    assert len(proxy.questions) == 1


async def test_haproxy_that_hangs_delays_callers_once_by_the_deadline(proxy: Proxy) -> None:
    """The result without figures is then reused for a second."""
    reader = proxy.reader(deadline_s=0.05)
    proxy.answers.clear()
    reading = await reader.latest()
    assert reading.traffic is None
    assert "did not answer 'show stat -1 6 -1' within 0.05 s" in reading.error
    assert await reader.latest() is reading
    proxy.answers.set()
    async with asyncio.timeout(60):
        while reading.error:  # on a busy machine, a prompt answer can miss this deadline too
            proxy.now += KEPT_S
            reading, before = await reader.latest(), reading
            assert reading is not before


@pytest.mark.parametrize("answer", ["Unknown command\n\n", ANSWER[:-1], f"{HEAD}nodes,web-1,0,7,0,0,1,2\n\n"])
async def test_garbled_answer_gives_no_figures(proxy: Proxy, answer: str) -> None:
    """This includes an incomplete answer."""
    proxy.answer = answer
    reading = await proxy.reader().latest()
    assert reading.traffic is None
    assert "cannot be understood" in reading.error or "cut short" in reading.error


async def test_absent_haproxy_gives_no_figures(tmp_path: Path) -> None:
    """HAProxy may not have been started yet."""
    reading = await read_traffic(HAProxySocket(tmp_path / "absent.sock", 1.0), lambda: 1.0)
    assert (reading.at, reading.traffic) == (1.0, None)
    assert "cannot be reached: No such file or directory" in reading.error


@pytest.mark.usefixtures("real_clock")
async def test_event_loop_runs_while_a_long_answer_is_parsed(proxy: Proxy) -> None:
    """Ten thousand servers are parsed in slices."""
    proxy.answer = HEAD + "".join(f"nodes,web-{number},0,1,0,0,1,2,L7OK\n" for number in range(10_000)) + "\n"
    asked = asyncio.create_task(proxy.reader(deadline_s=60.0).latest())
    turns = 0
    while not asked.done():
        await asyncio.sleep(0)
        turns += 1
    assert turns > 10_000 / 1_000
    reading = asked.result()
    assert reading.traffic is not None
    assert len(reading.traffic.servers) == 10_000


async def test_closed_reader_cancels_its_request(proxy: Proxy) -> None:
    """The daemon does not wait for HAProxy when it stops."""
    reader = proxy.reader(deadline_s=60.0)
    proxy.answers.clear()
    caller = asyncio.create_task(reader.latest())
    await asyncio.sleep(0)
    await reader.close()
    assert isinstance((await asyncio.gather(caller, return_exceptions=True))[0], asyncio.CancelledError)
    proxy.answers.set()
    await reader.close()
