"""Host names of services change without a reload, on a real balancer under traffic."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from testbed import forked_rosterd
from testbed.balancer import Balancer

DEEP = "*.a.b.c.example.org"


def services(*shop_hosts: str, **others: list[str]) -> list[dict[str, Any]]:
    """Return the settings of the first service, the shop with these hosts, and others with the shop's servers."""
    named = {"shop": list(shop_hosts), **others}
    return [
        {"name": "nodes"},
        *({"name": name, "match": {"role": "shop"}, "hosts": hosts} for name, hosts in named.items()),
    ]


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    """A balancer with two services."""
    with Balancer(tmp_path) as made:
        made.settings["services"] = services("shop.example.org")
        made.write_settings()
        made.start()
        yield made


def set_hosts(balancer: Balancer, *hosts: str) -> None:
    """Give the shop these hosts."""
    balancer.settings["services"] = services(*hosts)
    balancer.write_settings()


def test_hosts_change_without_a_reload(balancer: Balancer) -> None:
    """Names and wildcards are added and removed. The map file has them too, so a restarted HAProxy has the same."""
    node, shop = balancer.add_web(), balancer.add_web(role="shop")
    balancer.wait_served(node)
    balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the shop")
    worker = balancer.running().pid
    with balancer.traffic():
        set_hosts(balancer, "New.example.org", "*.example.com", "*.eu.example.com")
        balancer.until(lambda: balancer.answering(host="new.example.org:80") == {shop.address}, "the new name")
        assert balancer.answering(host="shop.example.org") == {node.address}
        assert balancer.answering(host="a.b.example.com.") == {shop.address}  # with the dot that ends an absolute name
        assert balancer.answering(host="example.com") == {node.address}
    assert balancer.running().pid == worker
    balancer.wait_converged()
    event = next(event for event in balancer.daemon.events("servers.changed") if "host" in event["changes"][0])
    assert event["changes"] == [
        "health checks of shop use host new.example.org",
        "host new.example.org leads to shop",
        "host *.example.com leads to shop",
        "host *.eu.example.com leads to shop",
        "host shop.example.org removed",
    ]
    names = ["new.example.org", "example.com:*", "eu.example.com:*"]
    map_file = balancer.haproxy.config.with_name(f"{balancer.haproxy.config.name}.hosts")
    lines = ["shop:CHECK new.example.org", "USES.hosts /", "USES.hosts.2 /", "USES.hosts.3 /"]
    lines += (f"{name} shop" for name in names)
    assert map_file.read_text(encoding="utf-8").splitlines() == lines

    balancer.kill_haproxy()
    balancer.start_haproxy()
    balancer.until(lambda: balancer.answering(host="new.example.org") == {shop.address}, "the name after a restart")
    balancer.wait_converged()


def test_daemon_that_starts_after_an_edit_changes_what_differs(balancer: Balancer) -> None:
    """The daemon compares the settings with the names that HAProxy has."""
    shop = balancer.add_web(role="shop")
    balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the shop")
    balancer.wait_converged()
    worker = balancer.running().pid
    balancer.daemon.end()
    set_hosts(balancer, "shop.example.org", "new.example.org")
    balancer.daemon.start()
    balancer.until(lambda: balancer.answering(host="new.example.org") == {shop.address}, "the new name")
    balancer.wait_converged()
    assert balancer.running().pid == worker
    balancer.daemon.end()
    set_hosts(balancer, "shop.example.org")
    balancer.daemon.start()
    balancer.until(lambda: balancer.answering(host="new.example.org") == set(), "the removal of the name")


def test_plan_names_the_changes_of_the_map(balancer: Balancer, tmp_path: Path) -> None:
    """An edit can be tried beside the daemon, with a settings file of another name."""
    balancer.wait_converged()
    before = balancer.daemon.settings_file.read_text(encoding="utf-8")
    edited = tmp_path / "edited.toml"
    edited.write_text(before.replace('"shop.example.org"', '"new.example.org"'), encoding="utf-8")
    command = ["plan", "--json", "--settings", str(edited)]
    environ = {**os.environ, **balancer.daemon.environ}
    planned = json.loads(forked_rosterd.run(command, environ, "", 60).stdout)
    path = f"{balancer.haproxy.config}.hosts"
    assert planned["commands"] == [
        f"set map {path} shop:CHECK new.example.org",
        f"add map {path} new.example.org shop",
        f"del map {path} shop.example.org",
    ]


def test_new_service_and_a_deep_wildcard_are_a_reload(balancer: Balancer) -> None:
    """Both need other lines in the configuration, which have the new names."""
    shop = balancer.add_web(role="shop")
    balancer.until(lambda: balancer.answering(host="shop.example.org") == {shop.address}, "the shop")
    balancer.settings["services"] = services("shop.example.org", other=["other.example.org", DEEP])
    balancer.write_settings()
    for host in ("other.example.org", "x.a.b.c.example.org"):
        balancer.until(lambda host=host: balancer.answering(host=host) == {shop.address}, host)  # type: ignore[misc]
    balancer.wait_converged()
    assert balancer.daemon.events("proxy.reloaded")
