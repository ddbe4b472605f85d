"""Held servers without a health check: which ones the daemon connects to, and what becomes of a dead one."""

import asyncio
from dataclasses import replace

import pytest

from rosterd.members.table import EMPTY, advance
from rosterd.policy import decide
from rosterd.reconcile.checks import connect_checks
from rosterd.settings import ServiceSettings
from tests.support.deciding import LIMITS, VIEW, names, web
from tests.support.loop import SETTINGS, TEMPLATE, blueprint, loop_beside_haproxy
from tests.support.loop_clock import hurried
from tests.support.waiting import until


class Connections:
    """Stands in for the daemon's check. Each attempt waits for its result."""

    def __init__(self):
        self.results = asyncio.Queue()
        self.tried = []

    async def __call__(self, server, service):
        self.tried.append((server.name, service.check.type))
        return await self.results.get()

    async def end_with(self, *results):
        """Return when the attempt after these has begun."""
        number = len(self.tried) + len(results)
        for result in results:
            self.results.put_nowait(result)
        await until(lambda: len(self.tried) == number)


async def checks_for(tmp_path, options, connections, defaults="mode http", own=""):
    """Return the checks of a loop in which web-1 has failed, and whose lines have these options."""
    template = TEMPLATE.replace("weight }}", f"weight }}}} {options}").replace(
        "service.name }}", f"service.name }}}}\n{own}"
    )
    template = template.replace("{% for service", f"defaults\n{defaults}\n{{% for service")
    async with loop_beside_haproxy(tmp_path) as loop:
        loop.rollout.propose(blueprint(SETTINGS, template=template))
        for status in ("alive", "failed"):
            loop.members(web(1, status), web(2), web(3))
            await loop.turns(3, step_s=1.0)
        loop.parts.connect_checks.close()
        checks = connect_checks.ConnectChecks(connections, lambda: None)
        checks.update_from(loop.decisions[-1][0])
        await asyncio.sleep(0)
        return checks


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch):
    monkeypatch.setattr(connect_checks, "INTERVAL_S", 0.0)
    monkeypatch.setattr(asyncio, "open_connection", lambda *_, **__: asyncio.Event().wait())


@pytest.mark.parametrize(
    ("options", "is_tried"),
    [("", True), ("check no-check", True), ("check", False), ("track other/one", False), ("source 10.0.0.9", False)],
)
async def test_only_a_held_server_without_a_check_is_tried(tmp_path, options, is_tried):
    checks = await checks_for(tmp_path, options, connections := Connections())
    checks.close()
    assert connections.tried == [("web-1", "connect")] * is_tried


@pytest.mark.parametrize("place", ["defaults", "own"])
@pytest.mark.parametrize("lines", ["source 10.0.0.9", ".if defined(A)\nsource 10.0.0.9\n.endif"])
async def test_server_that_haproxy_reaches_from_another_address_is_not_tried(tmp_path, place, lines):
    checks = await checks_for(tmp_path, "", connections := Connections(), **{place: lines})
    checks.close()
    assert connections.tried == []


@pytest.mark.parametrize("mode", ["", "mode tcp", 'mode "$MODE"'])
async def test_first_connection_to_a_tcp_server_is_the_last(tmp_path, mode):
    checks = await checks_for(tmp_path, "", connections := Connections(), defaults=mode)
    await connections.end_with(False, False)
    assert checks.unreachable == {("nodes", "web-1")}
    connections.results.put_nowait(item=True)
    with hurried():
        await asyncio.sleep(60)
    assert (len(connections.tried), checks.unreachable) == (3, set())
    checks.close()


async def test_two_failures_in_a_row_count_until_a_connection_succeeds(tmp_path):
    checks = await checks_for(tmp_path, "", connections := Connections())
    await connections.end_with(False, True, False)
    assert checks.unreachable == set()
    await connections.end_with(False)
    assert checks.unreachable == {("nodes", "web-1")}
    await connections.end_with(True)
    assert checks.unreachable == set()
    checks.close()


@pytest.mark.parametrize(
    ("failed", "dead", "min_servers", "health_score", "kept"),
    [
        pytest.param([1], [], 1, 0, [1, 2, 3], id="gossip alone has lost it"),
        pytest.param([1], [1], 1, 0, [2, 3], id="dead"),
        pytest.param([1], [1], 3, 0, [2, 3], id="a minimum does not keep it beside others"),
        pytest.param([1, 2], [1], 1, 0, [2, 3], id="under the guard, beside an alive member"),
        pytest.param([1, 2, 3], [1], 1, 0, [1, 2, 3], id="no member is alive"),
        pytest.param([1], [1], 1, LIMITS.guard_health_score, [1, 2, 3], id="the agent is unwell"),
    ],
)
def test_dead_server_goes_unless_the_balancer_may_be_cut_off(failed, dead, min_servers, health_score, kept):
    services, numbers = [ServiceSettings(name="nodes", min_servers=min_servers)], (1, 2, 3)
    table, _ = advance(EMPTY, [web(each) for each in numbers], 0.0, served=())
    served = decide(table, services, VIEW, LIMITS, 0.0).lines
    records = [web(each, "failed" if each in failed else "alive") for each in numbers]
    table, _ = advance(table, records, 1.0, served=served["nodes"])
    view = replace(
        VIEW,
        served=served,
        answering={("nodes", name): True for name in served["nodes"]},
        unreachable=frozenset(("nodes", f"web-{each}") for each in dead),
        health_score=health_score,
    )
    assert names(decide(table, services, view, LIMITS, 3.0)) == [f"web-{each}" for each in kept]
