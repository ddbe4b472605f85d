"""What a Docker host makes of labels, and that the balancers do what its registrar announces."""

import json
from dataclasses import replace

import pytest

from rosterd.services.unused_tags import TagCheck
from rosterd.settings import ServiceSettings
from rosterd_node.hosts import listing
from rosterd_node.hosts.inventory import Inventory, Run
from rosterd_node.registrar import findings
from rosterd_node.registrar.admission import listable_tags, objections
from rosterd_node.registrar.containers import Container
from testbed.members import record, table_of


def shop(*labels, **fields):
    pairs = (each.split("=") for each in ("rosterd.hosts=a.test", *labels))
    return Container("id", "shop", dict(pairs), mark="run/id", **fields)


def is_closed(container):
    check = TagCheck(has_blocks=True)
    members = table_of(record("shop", **listable_tags(container, [80])))
    check.follow(members, [ServiceSettings(name="shop", match={"role": "shop"})])
    return bool(check.errors({}))


NEAR_MISSES = {
    "rosterd.rules=": """
        rosterd.rules.staff=true rosterd.middlewares=auth rosterd.rule=staff rosterd.Rules=staff rosterd.rulez=staff
        rosterd.http.routers.shop.middlewares=auth rosterd.auth.basic=yes rosterd.admn.auth=yes rostred.rules=staff
        ROSTERD_RULES=staff rosterd-rules=staff rosterdrules=staff com.rosterd.rules=staff roster.basic_auth=users
    """,
    "rosterd.allow=": """
        rosterd.alow=office rosterd.allov=10.0.0.0/8 rosterd.allow.0=10.0.0.1 rosterd.ipallowlist.sourcerange=::1
        Rosterd.allow=10.0.0.0/8,::1 rosterd/allow=::1 rostered.admin.allow=::1 rosterd_alow=::1
        rosterd.service.allow=::1
    """,
}


def test_near_miss_of_a_protection_closes_the_site_and_names_the_right_label():
    for right, labels in NEAR_MISSES.items():
        for label in labels.split():
            (reason,) = objections(shop(label), [80])
            assert right in reason, label
            assert is_closed(shop(label)), label


def test_other_labels_close_nothing():
    for label in (
        "rosterd.roles=a",
        "rosterd.service.auth=yes",
        "rosterd.cors.allow.origin=a.test",
        "rosterd.auth=false",
        "rosterd.port.auth=81",
        "rosterd.auth.hosts=b.test",
        "org.rosterd.release=7",
        "router.rules=a",
        "traefik.http.routers.shop.middlewares=auth",
    ):
        assert not objections(shop(label), [80]), label
        assert not is_closed(shop(label)), label


def test_refusal_does_not_show_a_password():
    reasons = objections(shop("rosterd.basicauth=me:$2y$secret"), [80])
    assert reasons
    assert "secret" not in str(reasons)


def test_labels_of_a_deploy_are_known():
    assert not list(findings.of_labels(shop("rosterd.try=/a,/b", "rosterd.fallback=false"), [80]))


@pytest.mark.parametrize(("mode", "words"), [("host", "static_servers"), ("service:vpn", "rosterd.port")])
def test_advice_fits_the_network_mode(mode, words):
    (reason,) = objections(shop(network_mode=mode), [80])
    assert words in reason


def run_of(container, name="shop-1"):
    return Run(name, name, "172.18.0.2", "veth", listable_tags(container, [80]))


def report(inventory, *runs):
    return inventory.take_report(runs, {run.id: True for run in runs}, lambda _: True)


def test_long_labels_are_listed_where_they_cost_no_balancer_the_list():
    names = ",".join(f"{number}.{'a' * 60}.example.org" for number in range(100))
    inventory, large = Inventory(listing.PORTS[0]), run_of(shop(f"rosterd.hosts={names}"))
    assert report(inventory, run_of(shop()), *(replace(large, id=str(each), name=str(each)) for each in range(150)))
    content = listing.encode(inventory.listing())
    assert listing.decode(content)["0"]["hosts"] == names


def test_containers_that_a_host_of_the_last_release_lists_apart_are_read():
    small, large = {"port": "61001"}, {"port": "61002", "hosts": "a" * 600}
    content = json.dumps({"containers": {"small": small}, "large": {"large": large}}).encode()
    assert listing.decode(content) == {"small": small, "large": large}


def test_renamed_container_keeps_its_member_and_its_successor_the_age_of_the_site():
    inventory, first = Inventory(listing.PORTS[0]), run_of(shop(created_at=5))
    report(inventory, first)
    report(inventory, replace(first, name="renamed"))
    assert list(inventory.listing()) == ["shop-1"]
    inventory = Inventory.from_json(inventory.as_json())
    report(inventory, run_of(shop(created_at=9), "shop-2"))
    assert inventory.listing()["shop-2"][listing.SINCE] == "5"


def test_problems_are_optional_and_printable():
    encoded = listing.encode({}, problems=[listing.Problem("a\nb", "c")])
    assert listing.problems_in(encoded) == (listing.Problem("a b", "c"),)
    assert listing.problems_in(b'{"containers": {}}') == listing.problems_in(b'{"problems": [1, {"text": 2}]}') == ()
