"""What the observer finds beside a fake HAProxy."""

from pathlib import Path

import pytest

from rosterd.model import AdminState, Wait
from rosterd.reconcile.observe.poll_schedule import ABSENT_POLL_S
from testbed.members import record
from tests.support.loop import SETTINGS, loop_beside_haproxy

INTERVAL_S = 5.0


@pytest.mark.parametrize("awaited", [(), (Wait("nodes", "web-1", "it drains"),)])
async def test_absent_haproxy_is_read_again_soon(tmp_path: Path, awaited: tuple[Wait, ...]) -> None:
    """This also holds if the look that found it absent was one at some servers only."""
    async with loop_beside_haproxy(tmp_path, SETTINGS, min_servers=1) as loop:
        loop.members(record("web-1"))
        await loop.turns(2)
        observer, next_look = loop.parts.observer, loop.parts.polls
        next_look.request_now(loop.now)
        assert (await observer.poll(INTERVAL_S)).running is not None
        await loop.haproxy.stop()
        loop.now += 1.0
        assert (next_look.servers_after(loop.parts.haproxy.running, (), awaited) is None) == (not awaited)
        assert (await observer.poll(INTERVAL_S)).running is None
        assert next_look.due_at == loop.now + ABSENT_POLL_S


async def test_new_worker_gets_the_manual_states_of_desired_servers_alone(tmp_path: Path) -> None:
    async with loop_beside_haproxy(tmp_path, SETTINGS) as loop:
        loop.members(record("web-1"), record("web-2", "10.0.0.2"))
        await loop.turns(6)
        for name in ("web-1", "web-2"):
            loop.haproxy.execute(f"set server nodes/{name} state drain")
        await loop.turns(1)
        assert len(loop.parts.manual._worker.all) == 2
        loop.haproxy.restart()
        loop.members(record("web-1"), record("web-2", "10.0.0.2", role="other"))
        await loop.turns(3)
        assert loop.parts.manual._worker.all == {("nodes", "web-1"): AdminState.DRAIN}
