"""Answers shared by several clients. An answer is never older than the request for it."""

import asyncio
import time

from rosterd.admin.cache import cached_response


class State:
    """A state with a version, and the number of answers made from it."""

    def __init__(self) -> None:
        self.version = 0
        self.made = 0
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self.shared = cached_response(self.wait_until_allowed, self.make, lambda: self.version, time.monotonic)

    async def wait_until_allowed(self) -> None:
        """Wait until the test allows an answer."""
        await self.may_answer.wait()

    async def make(self, _: None) -> int:
        """Return the version."""
        self.made += 1
        return self.version


async def test_clients_share_the_answer_for_an_unchanged_state() -> None:
    state = State()
    assert set(await asyncio.gather(*(state.shared.latest() for _ in range(100)))) == {0}
    assert state.made == 1


async def test_answer_is_not_older_than_its_request() -> None:
    state = State()
    assert await state.shared.latest() == 0
    for version in range(1, 4):
        state.version = version
        assert await state.shared.latest() == version


async def test_answer_begun_before_a_change_is_not_given_to_a_later_client() -> None:
    state = State()
    state.may_answer.clear()
    first = asyncio.create_task(state.shared.latest())
    await asyncio.sleep(0)
    state.version = 1
    second = asyncio.create_task(state.shared.latest())
    await asyncio.sleep(0)
    state.version = 2
    third = asyncio.create_task(state.shared.latest())
    await asyncio.sleep(0)
    state.may_answer.set()
    assert await third == 2
    assert await second >= 1
    await first
    assert state.made <= 2


async def test_number_of_answers_is_limited_while_the_state_changes() -> None:
    """A state that changes all the time is answered at most ten times a second."""
    state = State()
    began_at = time.monotonic()
    for version in range(5):
        state.version = version
        await asyncio.gather(*(state.shared.latest() for _ in range(20)))
    assert time.monotonic() - began_at >= 0.4
    assert state.made == 5


async def test_client_that_disconnects_does_not_cancel_the_answer_of_others() -> None:
    state = State()
    state.may_answer.clear()
    goes, stays = (asyncio.create_task(state.shared.latest()) for _ in range(2))
    await asyncio.sleep(0)
    goes.cancel()
    state.may_answer.set()
    assert await stays == 0
