"""Which requests count for a degraded service, on a real HAProxy. The test takes the samples, so it waits for none."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from rosterd.admin.traffic import SLOT_S, TrafficHistory, TrafficRecorder
from rosterd.proxy.socket import HAProxySocket
from rosterd.steering.error_watch import ErrorWatch
from rosterd.telemetry.events import EventBuffer
from rosterd.telemetry.metrics import Metrics
from testbed.balancer import Balancer
from testbed.reports import EARLY

Sampler = Callable[[], tuple[int, int] | None]
"""Takes a sample, and returns the errors and the requests for which the service is degraded."""


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    with Balancer(tmp_path, {"services": [{"name": "nodes", "wait_for_server_s": 80, "max_waiting": 18}]}) as made:
        made.start()
        yield made


@pytest.fixture
def sample(balancer: Balancer) -> Sampler:
    recorder = TrafficRecorder(
        history=TrafficHistory(),
        error_watch=ErrorWatch(),
        events=EventBuffer("ab12"),
        report=lambda: replace(EARLY, running=balancer.running()),
        socket=HAProxySocket(balancer.haproxy.runtime_socket, 60),
        clock=count(0.0, SLOT_S).__next__,
        metrics=Metrics(),
    )

    def take() -> tuple[int, int] | None:
        asyncio.run(recorder.record())
        found = recorder.error_watch.degraded.get("nodes")
        return (found.errors, found.requests) if found else None

    return take


def wait_for_streams(balancer: Balancer, number: int) -> None:
    """HAProxy counts a response when its stream ends, which may be after the client has it."""
    balancer.until(lambda: balancer.haproxy.ask("show sess").count(" be=nodes ") == number, f"{number} streams")


def send(balancer: Balancer, number: int) -> None:
    for _ in range(number):
        balancer.get()
    wait_for_streams(balancer, 0)


def test_each_request_counts_once_across_an_outage_a_wait_and_a_reload(balancer: Balancer, sample: Sampler) -> None:
    with ThreadPoolExecutor(18) as pool:
        assert sample() is None
        waiting = [pool.submit(balancer.get) for _ in range(18)]
        balancer.wait_held(18)
        assert [balancer.get()[0] for _ in range(6)] == [503] * 6
        assert sample() is None, "a service without servers is reported as down"
        web = balancer.add_web()
        assert {each.result()[0] for each in waiting} == {200}
        balancer.wait_served(web)
        assert sample() is None, "the 503s belong to the outage"

        web.server.fail_some()
        balancer.haproxy.ask(f"set server nodes/{web.name} state maint")
        waiting = [pool.submit(balancer.get) for _ in range(18)]
        balancer.wait_held(18)
        balancer.haproxy.ask(f"set server nodes/{web.name} state ready")
        assert sorted(each.result()[0] for each in waiting) == [200] * 12 + [500] * 6
        wait_for_streams(balancer, 0)
        assert sample() == (6, 18)

    worker = balancer.known_worker
    balancer.write_settings({"proxy": {"client_timeout_s": 77}})
    balancer.wait_other_worker(worker)
    balancer.wait_old_workers()
    send(balancer, 120)
    assert sample() == (40, 120), "the new worker's counters are higher than the old one's, and still began at zero"
