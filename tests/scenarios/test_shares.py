"""The share of each server in the traffic, with a real HAProxy and real requests."""

import time
from collections import Counter
from pathlib import Path

from rosterd.model import RunningServer
from testbed.balancer import Balancer, WebNode

ZONES = {"services": [{"name": "nodes", "prefer": "zone", "retries": 30}]}
"""One request may have to find every server of the zone down."""


def start_in(balancer: Balancer, zone: str) -> None:
    """Start a balancer whose agent has this zone."""
    balancer.start()
    balancer.agent.set_tags(role="balancer", zone=zone)


def weight(balancer: Balancer, web: WebNode) -> int:
    """Return a server's weight in HAProxy."""
    server = balancer.running_server(web.name)
    return server.weight if server else 0


def servers_of(balancer: Balancer) -> list[RunningServer]:
    """Return the servers in HAProxy."""
    return [*balancer.running_servers()]


def test_no_request_fails_when_the_preferred_zone_fails(tmp_path: Path) -> None:
    """The balancer's own zone has nearly all traffic, and the other zone takes all of it after the crash."""
    with Balancer(tmp_path, ZONES) as balancer:
        start_in(balancer, "eu-1")
        near = [balancer.add_web(zone="eu-1") for _ in range(4)]
        far = [balancer.add_web(zone="eu-2") for _ in range(4)]
        balancer.wait_served(*near)
        balancer.until(lambda: [weight(balancer, web) for web in far] == [1] * 4, "a trace for the other zone")
        balancer.wait_converged()
        plan = balancer.daemon.command("plan")
        assert (plan.returncode, plan.stdout) == (0, "nothing\n"), plan.stderr
        pid = balancer.running().pid
        with balancer.traffic(400) as load:
            balancer.until(lambda: len(load.samples) > 800, "requests")
            served = Counter(sample.backend in {web.address for web in near} for sample in load.samples)
            assert served[True] / served.total() > 0.97
            lost_at = time.monotonic()
            for web in near:
                web.crash()
            event = balancer.daemon.wait_event("zone.spilled_over")  # this may come before all of them are down
            assert event["zone"] == "eu-1"
            balancer.until(lambda: {weight(balancer, web) for web in far} == {200}, "full weights elsewhere")
            balancer.until(lambda: load.samples[-1].sent > lost_at + 2.0, "requests after the loss")
        late = [sample for sample in load.samples if sample.sent > lost_at]
        assert {sample.backend for sample in late[len(late) // 2 :]} == {web.address for web in far}
        assert balancer.running().pid == pid


def test_traffic_spills_over_to_zones_in_the_order_of_the_settings(tmp_path: Path) -> None:
    """The last zone gets more than a trace of the traffic only after a server of the second zone has failed too."""
    service = {"name": "nodes", "prefer": "zone", "spill_priority": ["eu-2", "us-1"], "retries": 30}
    with Balancer(tmp_path, {"services": [service]}) as balancer:
        start_in(balancer, "eu-1")
        own, near, far = ([balancer.add_web(zone=zone) for _ in range(2)] for zone in ("eu-1", "eu-2", "us-1"))
        balancer.wait_served(*own)
        balancer.until(lambda: sum(each.up and each.checked for each in servers_of(balancer)) == 6, "all servers")
        balancer.until(
            lambda: [sum(weight(balancer, web) for web in zone) for zone in (near, far)] == [2, 1],
            "weight 1 for as many servers as 1 % of the requests allows, the nearest first",
        )
        with balancer.traffic(200) as load:
            for web in own:
                web.crash()
            balancer.until(
                lambda: [weight(balancer, web) for web in near] == [200, 200], "full weights in the next zone"
            )
            spilled_at = time.monotonic()
            balancer.until(lambda: load.samples[-1].sent > spilled_at + 2.0, "requests after the loss")
            assert [weight(balancer, web) for web in far] == [1, 1]
            there = Counter(
                each.backend in {web.address for web in near} for each in load.samples if each.sent > spilled_at
            )
            assert there[True] / there.total() > 0.97
            plan = balancer.daemon.command("plan")
            assert (plan.returncode, plan.stdout) == (0, "nothing\n"), plan.stderr
            near[0].crash()
            balancer.until(lambda: all(weight(balancer, web) > 1 for web in far), "traffic to the last zone")
        assert "prefers eu-1, then eu-2, then us-1" in balancer.daemon.command("status").stdout
        assert (
            "us-1: takes spillover from eu-1, which is 0% healthy"
            in balancer.daemon.command("explain", far[0].name).stdout
        )


def test_panic_mode_serves_all_servers_if_all_checks_fail_at_once(tmp_path: Path) -> None:
    """The servers themselves work. They are checked again when the checks pass."""
    service = {"name": "nodes", "panic_ratio": 0.5, "check": {"path": "/check"}}
    with Balancer(tmp_path, {"services": [service]}) as balancer:
        balancer.start()
        webs = [balancer.add_web() for _ in range(4)]
        balancer.wait_served(*webs)
        with balancer.traffic(200):
            for web in webs:
                web.server.break_checks()
            balancer.daemon.wait_event("service.panic_started", service="nodes")
            balancer.until(lambda: all(each.up for each in servers_of(balancer)), "all servers to be up")
            balancer.write_settings({"proxy": {"client_timeout_s": 50}})
            balancer.daemon.wait_event("proxy.reloaded")
            for web in webs:
                web.server.mend_checks()
            balancer.daemon.wait_event("service.panic_ended", service="nodes")
            balancer.until(
                lambda: not any(each.check_off for each in servers_of(balancer)), "the checks of all servers"
            )
        assert all(each.up for each in servers_of(balancer))
        assert balancer.daemon.events("proxy.drifted") == []


def test_panic_mode_of_a_single_server_ends_without_a_failed_request(tmp_path: Path) -> None:
    """HAProxy's check is not enabled before it passes, since the service would have no server otherwise."""
    service = {"name": "nodes", "panic_ratio": 0.5, "check": {"path": "/check"}}
    with Balancer(tmp_path, {"services": [service]}) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        web.server.break_checks()
        balancer.daemon.wait_event("service.panic_started", service="nodes")
        balancer.until(
            lambda: all(each.up and each.check_off for each in servers_of(balancer)),
            "the server to be up without a check",
        )
        with balancer.traffic(100) as load:
            balancer.until(lambda: len(load.samples) > 600, "requests for longer than a trial takes")
            assert balancer.daemon.events("service.panic_ended") == []
            web.server.mend_checks()
            balancer.daemon.wait_event("service.panic_ended", service="nodes")
        assert [(each.up, each.check_off, each.check_failure) for each in servers_of(balancer)] == [(True, False, "")]


def test_slow_start_raises_the_weight_of_a_new_server_step_by_step(tmp_path: Path) -> None:
    """Without the setting the server would get a third of all requests at once."""
    with Balancer(tmp_path, {"services": [{"name": "nodes", "slow_start_s": 5}]}) as balancer:
        balancer.start()
        warm = [balancer.add_web() for _ in range(2)]
        balancer.wait_served(*warm)
        balancer.until(lambda: [weight(balancer, web) for web in warm] == [100, 100], "all weights")
        with balancer.traffic(200) as load:
            mark = balancer.daemon.mark()
            new = balancer.add_web()
            balancer.until(lambda: weight(balancer, new) == 100, "the whole weight")
        given = [command for event in balancer.daemon.events("servers.changed", mark) for command in event["commands"]]
        weights = [int(text.rpartition(" ")[2]) for text in given if f"set server nodes/{new.name} weight" in text]
        assert weights[:2] == [0, 10]  # the weight rises when the check has passed
        assert weights == sorted(set(weights))
        first = next(number for number, sample in enumerate(load.samples) if sample.backend == new.address)
        share = sum(sample.backend == new.address for sample in load.samples[first : first + 60]) / 60
        assert share < 0.15
