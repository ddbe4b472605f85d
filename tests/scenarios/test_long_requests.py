"""Long requests over reloads, with a real HAProxy: each service has its own time limit for them."""

from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from testbed.balancer import Balancer, Json
from testbed.loopback import free_address
from tests.support.long_server import LongRequest, LongServer

RELOADS = 10
LIVE = "live.example.org"


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    """A balancer with a limit of two seconds after a reload, and of ten minutes for the service `live`."""
    services = [
        {"name": "nodes", "match": {"role": "backend"}},
        {"name": "live", "match": {"role": "backend"}, "hosts": [LIVE], "hard_stop_after_s": 600},
    ]
    reload = {"max_old_workers": RELOADS + 1, "min_interval_s": 0.0}
    with Balancer(tmp_path, {"proxy": {"hard_stop_after_s": 2}, "reload": reload, "services": services}) as made:
        made.start()
        made.wait_served(made.add_web_agent(LongServer.start(free_address())))
        yield made


def reload(balancer: Balancer, number: int) -> None:
    """Make an edit that reloads HAProxy."""
    mark = balancer.daemon.mark()
    balancer.write_settings({"proxy": {"keep_alive_timeout_s": 11 + number}})
    balancer.daemon.wait_event("proxy.reloaded", mark)


def old_workers(balancer: Balancer) -> list[Json]:
    """Return the old workers in the status."""
    return list(balancer.daemon.status()["haproxy"]["old_workers"])


def test_long_requests_survive_ten_reloads_within_the_limit_of_their_service(balancer: Balancer) -> None:
    where = balancer.haproxy.address, balancer.haproxy.port
    with (
        LongRequest.websocket(*where, LIVE) as websocket,
        LongRequest(*where, LIVE) as download,
        LongRequest(*where, "other.example.org") as short,
    ):
        for number in range(RELOADS):
            reload(balancer, number)
            assert websocket.is_open(f"after reload {number}")
            assert download.is_open()
        balancer.until(lambda: not short.is_open(), "the end of the request with a limit of two seconds")
        (cut,) = balancer.daemon.events("old_worker.sessions_cut")
        assert (cut["service"], cut["sessions"]) == ("nodes", 1)

        (holder,) = balancer.until(partial(only_old_worker, balancer), "one old worker")
        assert (holder["pid"], holder["connections"], holder["sessions"]) == (cut["pid"], 2, 2)
        held_by = {(each["service"], each["client"]) for each in holder["oldest_sessions"]}
        assert held_by == {("live", websocket.client), ("live", download.client)}
        assert f"to live/{holder['oldest_sessions'][0]['server']} for" in balancer.daemon.command("status").stdout
        assert websocket.is_open()
        assert download.is_open()
    balancer.until(lambda: not old_workers(balancer), "the old worker to end with its last connection")


def only_old_worker(balancer: Balancer) -> list[Json]:
    """Return the old workers if there is exactly one."""
    found = old_workers(balancer)
    return found if len(found) == 1 else []


def test_reload_at_the_limit_ends_the_oldest_worker_alone(balancer: Balancer) -> None:
    balancer.settings["reload"] |= {"max_old_workers": 2, "on_worker_limit": "end_oldest"}
    where = balancer.haproxy.address, balancer.haproxy.port
    with ExitStack() as stack:
        websockets = []
        for number in range(3):
            assert all(each.is_open() for each in websockets)
            balancer.wait_converged()
            websockets.append(stack.enter_context(LongRequest.websocket(*where, LIVE)))
            reload(balancer, number)
        balancer.until(lambda: len(balancer.haproxy.workers()) == 3, "the end of the oldest worker")
        assert [each.is_open() for each in websockets] == [False, True, True]
        assert len(balancer.daemon.events("old_worker.ended")) == 1
        assert "mworker-max-reloads" not in balancer.haproxy.config.read_text(encoding="utf-8")

        websockets[2].close()  # below the limit, the number of reloads ends no worker
        for number in range(3, 6):
            balancer.until(lambda: len(balancer.haproxy.workers()) == 2, "one old worker")
            reload(balancer, number)
        assert websockets[1].is_open()
    assert balancer.daemon.events("reload.postponed") == []
    assert len(balancer.daemon.events("proxy.reloaded")) == 6


def test_member_that_left_loses_its_connections_in_an_old_worker(tmp_path: Path) -> None:
    with Balancer(tmp_path, {"proxy": {"hard_stop_after_s": 600, "drain_timeout_s": 1}}) as balancer:
        balancer.start()
        webs = [balancer.add_web_agent(LongServer.start(free_address())) for _ in range(2)]
        balancer.wait_served(*webs)
        where = balancer.haproxy.address, balancer.haproxy.port
        with LongRequest.websocket(*where, LIVE) as first, LongRequest.websocket(*where, LIVE) as second:
            reload(balancer, 1)
            webs[0].agent.interrupt()
            assert balancer.daemon.wait_event("old_worker.sessions_cut", within=30)["sessions"] == 1
            assert first.is_open() is not second.is_open()


def test_reload_waits_for_old_workers_while_memory_is_short(balancer: Balancer) -> None:
    balancer.settings["reload"]["min_free_memory_ratio"] = 1.0
    where = balancer.haproxy.address, balancer.haproxy.port
    with LongRequest.websocket(*where, LIVE) as websocket:
        reload(balancer, 1)
        mark = balancer.daemon.mark()
        balancer.write_settings({"proxy": {"keep_alive_timeout_s": 20}})
        assert balancer.daemon.wait_event("reload.postponed", mark)["free_memory_ratio"] < 1
        assert websocket.is_open()
    balancer.daemon.wait_event("proxy.reloaded", mark)
