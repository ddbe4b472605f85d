"""A routine poll of many servers holds up no change."""

import asyncio
from contextlib import asynccontextmanager

from rosterd.model import AdminState
from rosterd.proxy.runtime_api.worker import OBSERVE
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.observe.poll_schedule import MAX_PUT_OFFS
from rosterd.reconcile.observe.yielding_read import YieldingRead
from testbed.members import record
from tests.support.loop import DEADLINE_S, SETTINGS, loop_beside_haproxy

POLL_S = 5.0
RARE_POLLS = SETTINGS.model_copy(update={"proxy": SETTINGS.proxy.model_copy(update={"observe_interval_s": POLL_S})})
ONE, TWO = record("web-1"), record("web-2", "10.0.0.2")


class SlowLists:
    """Holds back the answers to full polls while `gate` is closed."""

    def __init__(self):
        self.gate, self.asked = asyncio.Event(), asyncio.Event()
        self.gate.set()

    def connect(self, _haproxy, path):
        lists = self

        class Socket(HAProxySocket):
            async def ask(self, line):
                answer = await super().ask(line)
                if line.startswith(OBSERVE):
                    lists.asked.set()
                    await lists.gate.wait()
                return answer

        return Socket(path, DEADLINE_S)

    async def begin_poll(self, loop):
        """Return the pass that waits for its routine poll."""
        self.gate.clear()
        self.asked.clear()
        turn = asyncio.create_task(loop.turns(1, POLL_S))
        await self.asked.wait()
        return turn


@asynccontextmanager
async def serving(tmp_path, *members, min_servers=1):
    lists = SlowLists()
    async with loop_beside_haproxy(tmp_path, RARE_POLLS, min_servers=min_servers, connect=lists.connect) as loop:
        loop.members(*members)
        await loop.turns(8, POLL_S)
        assert len(loop.haproxy.weights()) == len(members)
        try:
            yield loop, lists
        finally:
            lists.gate.set()


async def has_ended(task):
    done, _ = await asyncio.wait({task}, timeout=0.1)
    return bool(done)


async def test_join_does_not_wait_for_the_list_which_is_then_dropped(tmp_path):
    async with serving(tmp_path, ONE) as (loop, lists):
        turn = await lists.begin_poll(loop)
        loop.members(ONE, TWO)
        async with asyncio.timeout(DEADLINE_S):
            await turn
            await loop.turns(3, 0.001)
        assert loop.haproxy.weights().keys() == {"web-1", "web-2"}
        lists.gate.set()
        await loop.turns(1, 0.001)
        assert loop.parts.haproxy.running.backends["nodes"].keys() == {"web-1", "web-2"}


async def test_poll_that_gave_way_follows_soon(tmp_path):
    async with serving(tmp_path, ONE, TWO) as (loop, lists):
        turn = await lists.begin_poll(loop)
        loop.parts.wakeup.set()
        await turn
        loop.haproxy.execute("set server nodes/web-1 state drain")
        lists.gate.set()
        await loop.turns(1, 0.1)
        assert loop.parts.haproxy.running.backends["nodes"]["web-1"].state is AdminState.DRAIN


async def test_server_is_not_deleted_while_haproxy_lists_the_servers(tmp_path):
    async with serving(tmp_path, ONE, TWO) as (loop, lists):
        turn = await lists.begin_poll(loop)
        loop.members(ONE, record("web-2", "10.0.0.2", role="other"))
        await turn
        removal = asyncio.create_task(loop.turns(4, 0.001))
        assert not await has_ended(removal)
        assert loop.haproxy.weights() == {"web-1": 100, "web-2": 0}
        assert " web-2 " in loop.haproxy.answer(loop.haproxy.runtime_socket, "show servers state")
        lists.gate.set()
        await removal
        assert " web-2 " not in loop.haproxy.answer(loop.haproxy.runtime_socket, "show servers state")


async def test_steady_changes_do_not_put_a_poll_off_for_ever(tmp_path):
    async with serving(tmp_path, ONE) as (loop, lists):
        for _ in range(MAX_PUT_OFFS):
            turn = await lists.begin_poll(loop)
            loop.parts.wakeup.set()
            await turn
        turn = await lists.begin_poll(loop)
        loop.parts.wakeup.set()
        assert not await has_ended(turn)
        lists.gate.set()
        await turn


async def test_poll_that_was_asked_for_does_not_give_way(tmp_path):
    async with serving(tmp_path, ONE) as (loop, lists):
        loop.parts.polls.request_now(loop.now)
        turn = await lists.begin_poll(loop)
        loop.parts.wakeup.set()
        assert not await has_ended(turn)
        lists.gate.set()
        await turn


async def test_poll_of_few_servers_does_not_give_way(tmp_path):
    async with serving(tmp_path, ONE, min_servers=100) as (loop, lists):
        turn = await lists.begin_poll(loop)
        loop.parts.wakeup.set()
        assert not await has_ended(turn)
        lists.gate.set()
        await turn


async def test_routine_poll_finds_that_haproxy_is_gone(tmp_path):
    async with serving(tmp_path, ONE) as (loop, _):
        await loop.haproxy.stop()
        await loop.turns(1, POLL_S)
        assert loop.parts.haproxy.running is None


async def test_long_list_gives_way_while_it_is_parsed_and_is_whole_the_next_time(tmp_path):
    async with serving(tmp_path, ONE) as (loop, _):
        head, row = loop.haproxy.answer(loop.haproxy.runtime_socket, OBSERVE).rstrip("\n").rsplit("\n", 1)
    names = [f"web-{number}" for number in range(5_000)]
    text = "\n".join((head, *(row.replace("web-1", name) for name in names), "\n"))
    wakeup, answered = asyncio.Event(), asyncio.Event()

    class Runtime:
        async def ask(self, _line):
            answered.set()
            return text

    read = YieldingRead(Runtime(), wakeup)
    poll = asyncio.create_task(read.observe(OBSERVE))
    await answered.wait()
    for _ in range(5):
        await asyncio.sleep(0)
    wakeup.set()
    assert await poll is None
    wakeup.clear()
    assert list((await read.observe(OBSERVE)).order["nodes"]) == names
