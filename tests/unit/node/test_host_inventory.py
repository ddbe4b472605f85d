"""A host's ports, drains and peers, and the list that it makes of them."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from rosterd_node.hosts import listing, peers
from rosterd_node.hosts.inventory import Forward, Inventory, Run
from rosterd_node.hosts.listing import MAX_CONTAINERS, PORTS, ListError
from rosterd_node.member.membership import Member


def run(container: str, start: int = 1, **tags: str) -> Run:
    name = f"{container}-{start}"
    return Run(container, name, "172.18.0.2", f"veth-{name}", {"node": container, "port": "8000", **tags})


def report(inventory: Inventory, *runs: Run, stopped: tuple[str, ...] = (), busy: tuple[int, ...] = ()) -> list[Run]:
    containers = dict.fromkeys(stopped, False) | {each.id: True for each in runs}
    return inventory.take_report(runs, containers, lambda port: port not in busy)


def ports(inventory: Inventory) -> dict[str, int]:
    return {name: int(tags["port"]) for name, tags in listing.decode(listing.encode(inventory.listing())).items()}


def restarted(inventory: Inventory) -> Inventory:
    return Inventory.from_json(json.loads(json.dumps(inventory.as_json())))


def test_successor_at_the_same_address_gets_another_port_also_after_a_restart() -> None:
    inventory = Inventory(61000)
    report(inventory, run("shop"))
    report(inventory)
    inventory = restarted(inventory)
    report(inventory, run("blog"))
    assert inventory.forwards() == [Forward(61001, "172.18.0.2", 8000, "veth-blog-1")]


def test_stopped_container_is_not_listed_and_keeps_its_port_through_a_whole_rotation() -> None:
    inventory = Inventory(PORTS[0])
    report(inventory, run("shop"))
    inventory.next_port = PORTS[-1]
    report(inventory, run("a"), run("b"), stopped=("shop",), busy=(PORTS[1],))
    assert ports(inventory) == {"a-1": PORTS[-1], "b-1": PORTS[2]}
    report(inventory, run("shop", 2))
    assert ports(inventory) == {"shop-2": PORTS[0]}


def test_each_port_in_the_tags_is_forwarded() -> None:
    inventory = Inventory(61000)
    report(inventory, run("shop", **{"port.metrics": "9100", "port.web": "8000"}))
    tags = inventory.listing()["shop-1"]
    assert (tags["port"], tags["port.web"], tags["port.metrics"]) == ("61000", "61000", "61001")
    assert [(each.host_port, each.port) for each in inventory.forwards()] == [(61000, 8000), (61001, 9100)]


def test_run_ends_with_its_interface_and_not_with_a_report_that_lacks_it() -> None:
    inventory = Inventory(61000)
    report(inventory, run("shop"), run("blog"))
    inventory.take_report([], {"shop": True, "blog": True}, lambda _: True)
    inventory.drop_ended({"veth-blog-1"})
    assert ports(inventory) == {"blog-1": 61001}


def test_stopping_container_is_not_listed_while_its_port_stays_open() -> None:
    inventory = Inventory(61000)
    report(inventory, replace(run("shop"), is_stopping=True))
    assert (ports(inventory), len(inventory.forwards())) == ({}, 1)


def test_container_is_listed_from_its_first_good_healthcheck_on() -> None:
    inventory, unfit = Inventory(61000), replace(run("shop"), is_fit=False, is_unhealthy=True)
    report(inventory, unfit)
    assert inventory.listing() == {}
    report(inventory, run("shop"))
    report(inventory, unfit)
    assert inventory.listing()["shop-1"]["registrar.health"] == "unhealthy"


def test_state_outlives_reports_and_restarts_of_the_agent_and_ends_with_the_run() -> None:
    inventory, shop = Inventory(61000), run("shop", state="maint")
    report(inventory, shop)
    inventory.set_state("shop-1", "ready", [])
    inventory.set_state("shop-1", "drain", ["api"])
    inventory = restarted(inventory)
    report(inventory, shop)
    assert {key: value for key, value in inventory.listing()["shop-1"].items() if "state" in key} == {
        "state.api": "drain"
    }
    report(inventory, run("shop", 2))
    assert inventory.states == {"shop-2": {}}


def test_full_host_refuses_the_newest_containers() -> None:
    inventory, runs = Inventory(61000), [run(f"app{number}") for number in range(MAX_CONTAINERS)]
    report(inventory, *runs)
    assert report(inventory, run("late"), *runs) == [run("late")]
    assert len(ports(inventory)) == MAX_CONTAINERS


@pytest.mark.parametrize(
    "containers",
    [
        [],
        {"a": "tags"},
        {"a": {}},
        {"a": {"port": "22"}},
        {"a": {"port": 61000}},
        {"a": {"port": "61000", "port.ssh": "22"}},
        {"a": {"port": "61000", " port": "22"}},
        {"a": {"port": "61000", "role": " balancer"}},
        {"a": {"port": "61000", "note": "\ud800"}},
        {"a\n": {"port": "61000"}},
        {"a": {"port": "61000", "note": "x" * 8193}},
        {"a": {"port": "61000", **{f"tag{number}": "" for number in range(64)}}},
        {f"a{number}": {"port": "61000"} for number in range(MAX_CONTAINERS + 1)},
    ],
    ids=lambda containers: ascii(containers)[:50],
)
def test_list_beyond_the_limits_is_refused(containers: object) -> None:
    with pytest.raises(ListError):
        listing.decode(json.dumps({"containers": containers}).encode())


@pytest.mark.parametrize("content", [b"", b"[]", b"{}", b"\xff", b"[" * 100_000, b" " * 2**21], ids=len)
def test_response_that_is_no_list_is_refused(content: bytes) -> None:
    with pytest.raises(ListError):
        listing.decode(content)


def member(endpoint: str, status: str, **tags: str) -> Member:
    return Member(f"{endpoint} {status}", endpoint, status, tags)


def test_balancer_is_admitted_until_long_after_serf_has_forgotten_it() -> None:
    known = peers.Peers({}, 0.0)
    known.see([member("10.0.0.1:7947", "failed", role="balancer"), member("[::1]:7946", "alive", role="balancer")], 5.0)
    known.see([], peers.KEPT_S)
    assert known.addresses(peers.BALANCER) == {"10.0.0.1"}
    known.see([], peers.KEPT_S + 5.0)
    assert known.addresses(peers.BALANCER) == set()


def test_balancer_that_has_left_is_admitted_only_while_it_may_restart() -> None:
    known, left = peers.Peers({"10.0.0.1:7947": peers.BALANCER}, 0.0), member("10.0.0.1:7947", "left", role="balancer")
    known.see([left, member("10.0.0.2:7947", "left", role="balancer")], 100.0)
    assert known.addresses(peers.BALANCER) == {"10.0.0.1"}
    known.see([left], 100.0 + peers.RESTART_S)
    assert known.addresses(peers.BALANCER) == set()
    known.see([member("10.0.0.1:7947", "alive", role="balancer"), left], 200.0)
    assert known.addresses(peers.BALANCER) == {"10.0.0.1"}


def test_balancer_is_not_admitted_once_another_member_has_its_endpoint() -> None:
    known = peers.Peers({"10.0.0.1:7946": peers.BALANCER}, 0.0)
    known.see([member("10.0.0.1:7946", "alive", role="web"), member("10.0.0.1:7946", "left", role="balancer")], 1.0)
    assert known.kinds == {}


def test_host_that_remembers_a_peer_elsewhere_is_not_alone() -> None:
    at_home = {"10.0.0.1:7946": peers.HOST, "10.0.0.1:7947": peers.BALANCER}
    assert peers.Peers(at_home, 0.0).are_all_at("10.0.0.1")
    assert not peers.Peers(at_home | {"10.0.0.2:7946": peers.HOST}, 0.0).are_all_at("10.0.0.1")


def test_host_whose_agent_has_restarted_or_left_has_not_failed() -> None:
    statuses = {"10.0.0.1": ("failed", "alive"), "10.0.0.2": ("left",), "10.0.0.3": ("failed",)}
    tags = {listing.LIST_PORT: "7948"}
    members = [member(f"{address}:7946", each, **tags) for address, found in statuses.items() for each in found]
    assert peers.failed_hosts(members) == {"10.0.0.3"}


def test_port_of_a_further_site_is_forwarded_and_checked() -> None:
    inventory, site = Inventory(61000), {"role": "shop", "hosts": "shop.test", "admin.hosts": "admin.test"}
    report(inventory, run("shop", **site, **{"admin.port": "9000", "metrics.port": "9100"}))
    tags = inventory.listing()["shop-1"]
    assert (tags["port"], tags["admin.port"], tags["metrics.port"]) == ("61000", "61001", "9100")
    assert [(each.host_port, each.port) for each in inventory.forwards()] == [(61000, 8000), (61001, 9000)]
    with pytest.raises(ListError):
        listing.checked({"shop-1": {**tags, "admin.port": "22"}})


def test_port_of_a_retired_container_is_closed() -> None:
    inventory = Inventory(61000)
    report(inventory, run("a" * 64), run("b" * 64))
    assert [forward.host_port for forward in inventory.forwards({"a" * 12})] == [61001]


def test_latest_retired_containers_are_kept_once() -> None:
    assert listing.with_retired(["a", "b", "c"], ["a", "d", "d"], limit=3) == ("c", "a", "d")


@pytest.mark.parametrize("fields", [{}, {"retired": 1}, {"retired": ["", None, [], "shop"]}])
def test_older_or_malformed_list_retires_nothing(fields) -> None:
    assert listing.retired_in(json.dumps(fields).encode()) == ()
