"""A site that its owner believes closed is not open: not by a tag, not under another block, not on one balancer."""

import urllib.request

from testbed.balancer import ADMIN_PORT, Balancer
from tests.support.rules import BCRYPT

SHOP, OFFICE = "shop.apps.test", "10.0.0.0/8"


def with_settings(directory, **settings):
    directory.mkdir(exist_ok=True)
    balancer = Balancer(directory)
    balancer.settings |= settings
    balancer.write_settings()
    return balancer


def wait_status(balancer, status, host, path="/"):
    balancer.until(lambda: balancer.get(host, path)[0] == status, f"{status} for {host}{path}")


def test_host_is_served_only_with_the_rules_of_its_block(tmp_path):
    blocks = [{"hosts": ["*.apps.test"]}, {"hosts": ["*.office.test"], "allow": [OFFICE]}]
    with with_settings(tmp_path, declared=blocks, services=[]) as balancer:
        balancer.start()
        shop = balancer.add_web(role="shop", hosts=SHOP)
        balancer.add_web(role="wiki", hosts="wiki.office.test")
        wait_status(balancer, 200, SHOP)
        wait_status(balancer, 403, "wiki.office.test")
        shop.agent.command("tags", "-set", "hosts=wiki.office.test")
        balancer.daemon.wait_event("declaration.refused", members=[shop.name])
        second = balancer.add_web(role="shop", hosts="free.office.test")
        balancer.daemon.wait_event("declaration.refused", members=[second.name])
        for _ in range(2):
            balancer.wait_converged()
            assert (balancer.get("free.office.test")[0], balancer.answering(host=SHOP)) == (404, {shop.address})
            balancer.restart_daemon()
        shop.agent.command("tags", "-set", "hosts=free.office.test")
        wait_status(balancer, 403, "free.office.test")
        wait_status(balancer, 404, SHOP)


def test_member_that_asks_for_a_protection_serves_only_with_it(tmp_path):
    block = {"hosts": ["*.apps.test"]}
    with with_settings(tmp_path, declared=[block], services=[]) as balancer:
        balancer.start()
        shop = balancer.add_web(role="shop", hosts=SHOP, path="/api")
        admin = balancer.add_web(role="admin", hosts=SHOP, paths="/admin")
        balancer.until(lambda: balancer.get(SHOP, "/admin")[2].get("x-backend-ip") == admin.address, "the open path")
        wait_status(balancer, 200, SHOP)
        balancer.wait_converged()
        balancer.daemon.only_event("tag.unused", tag="path", members=[shop.name])
        for command in ("status",), ("explain", shop.name), ("explain", f"http://{SHOP}/"):
            done = balancer.daemon.command(*command)
            assert (done.returncode, "if paths is meant" in done.stdout) == (0, True), done.stdout

        admin.agent.command("tags", "-set", f"allow_from={OFFICE}")
        wait_status(balancer, 503, SHOP, "/admin")
        balancer.restart_daemon()
        balancer.wait_converged()
        assert (balancer.get(SHOP, "/admin")[0], balancer.get(SHOP)[0]) == (503, 200)
        for command in ("status",), ("explain", admin.name), ("explain", f"http://{SHOP}/admin"):
            done = balancer.daemon.command(*command)
            assert (done.returncode, "'allow_from' protects nothing" in done.stdout) == (1, True), done.stdout
        assert balancer.daemon.command("plan").stdout.startswith("nothing")

        balancer.write_settings({"declared": [block | {"allow": [OFFICE]}]})
        balancer.until(lambda: balancer.daemon.server(admin.name, "admin").get("up"), "the member to serve")
        wait_status(balancer, 403, SHOP, "/admin")


def test_password_on_one_balancer_is_named_among_more_services_than_a_response_holds(tmp_path):
    (tmp_path / "users").write_text(f"ada:{BCRYPT}\n")
    others = [{"name": f"app-{n}", "hosts": [f"{n}.test"], "allow": [OFFICE]} for n in range(50)]
    is_open = {"name": "shop", "hosts": [SHOP]}
    closed = is_open | {"basic_auth_file": str(tmp_path / "users")}
    with (
        with_settings(tmp_path / "one", services=[*others, closed]) as one,
        with_settings(tmp_path / "two", services=[*others, is_open]) as two,
    ):
        two.agent.join = (one.agent.gossip,)
        one.start()
        two.start()
        for balancer in (one, two):  # nobody has asked them to compare
            balancer.until(lambda each=balancer: differing(each) == [["shop"]], "the status to name the service")
        done = two.daemon.command("balancers")
        assert (done.returncode, "in the rules of shop" in done.stdout) == (1, True), done.stdout
        assert "in the rules of shop" in two.daemon.command("status").stdout
        with urllib.request.urlopen(f"http://{one.address}:{ADMIN_PORT}/metrics", timeout=30) as response:
            assert 'rosterd_service_rules_differ{service="shop"} 1.0' in response.read().decode()

        two.write_settings({"services": [*others, closed]})
        two.until(lambda: two.daemon.get("/v1/balancers").get("agree"), "the balancers to agree")
        two.until(lambda: differing(two) == [], "the status to follow")


def differing(balancer):
    return [each["services"] for each in balancer.daemon.status()["rule_differences"]]
