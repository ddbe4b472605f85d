"""No change of servers waits for `haproxy -c`, and nothing else reaches HAProxy without it."""

import pytest

from testbed.members import record
from tests.support.loop import SETTINGS, blueprint, loop_beside_haproxy
from tests.support.waiting import until

WEB_1, WEB_2 = record("web-1", "10.0.0.1"), record("web-2", "10.0.0.2")
GONE = record("web-2", "10.0.0.2", status="left")
DEBOUNCE_S = SETTINGS.reload.debounce_s
MAX_PASSES = 8


@pytest.fixture
async def loop(tmp_path):
    """A loop with two servers, which waits for no check."""
    async with loop_beside_haproxy(tmp_path, patience_s=0) as made:
        made.members(WEB_1, WEB_2)
        await made.turns(MAX_PASSES, 10.0)
        assert servers(made).keys() == {"web-1", "web-2"}
        made.check.checked.clear()
        yield made


def servers(loop):
    return loop.parts.haproxy.running.backends["nodes"]


async def passes(loop, number=MAX_PASSES):
    """Make passes beside a check that does not end."""
    for _ in range(number):
        loop.now += 0.05
        await loop.parts.reconciler.reconcile()


async def begin_slow_validation(loop, revision):
    loop.check.gate.clear()
    loop.rollout.propose(revision)
    await passes(loop, 1)
    loop.now += DEBOUNCE_S
    await passes(loop, 1)
    await until(lambda: loop.check.is_under_way)


async def end_validation(loop):
    loop.parts.wakeup.clear()
    loop.check.gate.set()
    await until(loop.parts.wakeup.is_set)


def with_weight(weight):
    services = tuple(each.model_copy(update={"weight": weight}) for each in SETTINGS.services)
    return blueprint(SETTINGS.model_copy(update={"services": services}))


async def test_server_leaves_during_the_validation_and_the_reload_needs_no_other(loop):
    reloads = loop.parts.reloads.succeeded
    await begin_slow_validation(loop, blueprint(SETTINGS, "frontend traffic\n"))
    loop.members(WEB_1, GONE)
    await passes(loop)
    assert servers(loop).keys() == {"web-1"}
    assert "traffic" not in loop.file.read()
    loop.now += 10.0
    await passes(loop, 1)
    assert loop.parts.runner.seconds_to_next_pass() > 0, "the loop does not spin"
    await end_validation(loop)
    await passes(loop, 1)
    assert loop.parts.reloads.succeeded == reloads + 1
    assert "traffic" in loop.file.read()
    assert "web-2" not in loop.file.read()
    assert len(loop.check.checked) == 1


async def test_edit_that_needs_no_reload_sends_nothing_before_its_validation_and_holds_no_leave_up(loop):
    reloads = loop.parts.reloads.succeeded
    edit = with_weight(7)
    await begin_slow_validation(loop, edit)
    loop.members(WEB_1, GONE)
    await passes(loop)
    assert {name: each.weight for name, each in servers(loop).items()} == {"web-1": 100}
    assert loop.rollout.candidate == edit
    await end_validation(loop)
    await passes(loop)
    assert {name: each.weight for name, each in servers(loop).items()} == {"web-1": 7}
    assert (loop.rollout.last_good, loop.parts.reloads.succeeded) == (edit, reloads)


async def test_refused_edit_is_judged_without_a_check_in_the_pass(loop):
    await begin_slow_validation(loop, blueprint(SETTINGS, "frontend bogus\n"))
    await end_validation(loop)
    await passes(loop, 1)
    assert loop.rollout.rejected is not None
    assert len(loop.check.checked) == 1
    assert "bogus" not in loop.file.read()


async def test_edit_that_follows_does_not_inherit_the_validation(loop):
    await begin_slow_validation(loop, blueprint(SETTINGS, "frontend traffic\n"))
    loop.rollout.propose(blueprint(SETTINGS, "frontend bogus\n"))
    await passes(loop, 1)
    loop.now += DEBOUNCE_S
    await end_validation(loop)
    await loop.turns(3)
    assert loop.rollout.rejected is not None
    assert "frontend" not in loop.file.read()
