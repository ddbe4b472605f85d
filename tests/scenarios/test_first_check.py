"""A new server gets its first health check however slow HAProxy is, and is added only once."""

import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from rosterd.proxy.runtime_api.worker import OBSERVE, parse_observation
from rosterd.reconcile.plan.probes import LARGE_BACKEND
from testbed.balancer import Balancer
from testbed.polling import until
from testbed.slow_process import slowed
from tests.support.rendering import extending
from tools.bench.played_agent import web_name
from tools.bench.played_cluster import played_cluster

AN_HOUR = {"interval_s": 3600}
"""A skipped check would not come within any test."""

SHIPPED = extending()
OWN_OPTION = extending(server_options="maxqueue 1000")
"""It leaves each first check to HAProxy."""


@pytest.mark.parametrize(
    ("members", "template"),
    [
        pytest.param(1000, SHIPPED, id="medium"),
        pytest.param(LARGE_BACKEND, SHIPPED, id="large"),
        pytest.param(LARGE_BACKEND, OWN_OPTION, id="large with probes"),
    ],
)
def test_joins_need_no_second_addition_while_haproxy_has_a_fifth_of_a_core(tmp_path_factory, members, template) -> None:
    with played_cluster(tmp_path_factory.mktemp("s"), members) as cluster, ExitStack() as stack:
        cluster.daemon.template.write_text(template, encoding="utf-8")
        cluster.daemon.add_settings("max_servers = 5000\n[services.check]\ninterval_s = 3600\n")
        cluster.daemon.start_both()
        (worker,) = cluster.haproxy.workers()
        stack.enter_context(slowed(worker, share=0.2))

        def running():
            return parse_observation(cluster.haproxy.ask(OBSERVE))

        def serves(address: str) -> bool:
            server = running().backends["nodes"].get(web_name(address))
            return server is not None and server.serves

        addresses = cluster.new_web_servers(15)
        for address in addresses:
            cluster.agent.join(address)
            until(lambda address=address: serves(address), f"{address} to serve")
        until(lambda: not running().probes, "the probes to be removed")
        log = (cluster.haproxy.config.parent / "rosterd.log").read_text(encoding="utf-8")
        assert [log.count(f"add server nodes/{web_name(address)} ") for address in addresses] == [1] * 15
        assert cluster.haproxy.workers() == {worker}


@pytest.mark.parametrize("is_healthy", [True, False])
def test_probe_decides_for_a_server_whose_first_check_was_skipped(tmp_path: Path, is_healthy) -> None:
    """The test adds the server itself, so slowly that the check is certain to be skipped."""
    with Balancer(tmp_path, {"services": [{"name": "nodes", "check": AN_HOUR}]}) as balancer:
        balancer.start()
        other, web = balancer.add_web(), balancer.add_web()
        balancer.wait_served(other, web)
        sent = [line for event in balancer.daemon.events("servers.changed") for line in event["commands"]]
        addition = next(line for line in sent if line.startswith(f"add server nodes/{web.name} "))
        balancer.daemon.end()
        label, ask = f"nodes/{web.name}", balancer.haproxy.ask
        ask(f"disable server {label}")
        until(lambda: "deleted" in ask(f"del server {label}"), "the server to be deleted")
        if not is_healthy:
            web.server.kill()
        ask(addition)
        time.sleep(0.5)
        ask(f"enable server {label}; set server {label} health stopping; enable health {label}")
        mark = balancer.daemon.mark()
        balancer.daemon.start()
        if is_healthy:
            balancer.wait_served(web)
            assert not balancer.running().probes
        else:
            balancer.until(lambda: "L4CON" in ask("show stat -1 4 -1"), "the probe to fail")
            assert balancer.running_server(web.name).is_untried
            (service,) = balancer.daemon.status()["services"]
            assert {server["name"] for server in service["servers"]} == {other.name, web.name}
        assert balancer.daemon.events("proxy.reloaded", mark) == []
