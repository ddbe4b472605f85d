"""Very many lines in the agent's log wake the client rarely, and hide no change of a member."""

import asyncio
import random
import selectors
from collections.abc import Callable
from functools import partial

import pytest

from rosterd.serf.subscription import SerfTiming, Subscription
from testbed.serf_fake import FakeAgent, FakeMember
from tests.contract.serf_wires import RecordingListener

LINES = 5_000
LINE_S = 0.001


class CountingSelector(selectors.DefaultSelector):
    """Counts the sockets that have become readable or writable."""

    ready = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        """Wait as usual."""
        found = super().select(timeout)
        self.ready += len(found)
        return found


class SteppedLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock the test sets."""

    now = 1000.0

    def time(self) -> float:
        """Return the time in seconds."""
        return self.now

    async def steps_until(self, condition: Callable[[], object]) -> None:
        """Advance the clock until a condition holds."""
        while not condition():
            self.now += LINE_S
            await asyncio.sleep(0)


async def _reads_in_storm(selector: CountingSelector, line: str) -> int:
    """Return the number of reads that a thousand lines a second cause within some seconds."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SteppedLoop)
    agent, listener = FakeAgent(), RecordingListener()
    agent.members["web-1"] = FakeMember("web-1", "127.77.0.1")
    await agent.start()
    rng = random.Random(1)  # noqa: S311  a seeded test
    client = Subscription(address=agent.rpc_address, auth_key=None, timing=SerfTiming(), listener=listener, rng=rng)
    task = asyncio.create_task(client.run())
    await loop.steps_until(lambda: listener.latest)
    before = selector.ready
    for _ in range(LINES):
        agent.write_log(line)
        loop.now += LINE_S
        await asyncio.sleep(0)
    reads = selector.ready - before
    agent.put(FakeMember("last", "127.77.0.9"))
    await loop.steps_until(lambda: listener.record("last"))
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    await agent.close()
    assert listener.errors == []
    return reads


@pytest.mark.parametrize("line", ["[DEBUG] memberlist: Stream connection", "[INFO] serf: EventMemberUpdate: web-1"])
def test_many_log_lines_cause_few_reads(line: str) -> None:
    """This holds for lines about members, and for others."""
    selector = CountingSelector()
    with asyncio.Runner(loop_factory=partial(SteppedLoop, selector)) as runner:
        reads = runner.run(_reads_in_storm(selector, line))
    assert reads < LINES / 5
