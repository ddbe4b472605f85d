"""Sites that members declare, on real balancers under traffic."""

from urllib.parse import quote

import pytest

from rosterd.recording.recorder import frames_of
from rosterd.recording.replay import replayed
from testbed.balancer import Balancer

SHOP, BLOG = "shop.apps.test", "blog.apps.test"
BLOCK = {"hosts": ["*.apps.test"]}


def started(directory, **settings):
    directory.mkdir(exist_ok=True)
    balancer = Balancer(directory)
    balancer.settings |= {"declared": [BLOCK], "services": [{"name": "nodes"}], **settings}
    balancer.settings["proxy"]["last_server_grace_s"] = 0.5
    balancer.write_settings()
    return balancer


@pytest.fixture
def balancer(tmp_path):
    with started(tmp_path) as made:
        made.start()
        yield made


def wait_site(balancer, host, *webs, path="/"):
    def answering():
        return {balancer.get(host, path)[2].get("x-backend-ip") for _ in range(6)}

    balancer.until(lambda: answering() == {web.address for web in webs}, f"{host} to be served")


def explained(balancer, name):
    return balancer.daemon.get(f"/v1/explain?node={quote(name, safe='')}")


def assert_replays(balancer):
    balancer.daemon.end()
    for options in ((), ("--anonymous",)):
        recording = balancer.daemon.command("record", *options, "-").stdout
        assert ("shop" in recording) is not bool(options)
        assert replayed(frames_of(recording.splitlines(), "-")).differences == ()


def test_site_comes_changes_and_goes_without_a_failed_request_of_another(balancer):
    node = balancer.add_web()
    balancer.wait_served(node)
    with balancer.traffic():
        assert balancer.get(SHOP)[0] == 404
        shop = balancer.add_web(role="shop", hosts=SHOP)
        api = balancer.add_web(role="api", hosts=SHOP, paths="/api", strip_path="true")
        wait_site(balancer, SHOP, shop)
        wait_site(balancer, SHOP, api, path="/api/x")
        assert balancer.get(SHOP, "/api/x")[1].startswith("GET /x ")
        balancer.wait_converged()  # a new worker serves before the daemon has read it
        sources = {each["name"]: each["source"] for each in balancer.daemon.status()["services"]}
        assert sources == {"nodes": "settings", "api": "declared", "shop": "declared"}
        assert explained(balancer, f"http://{SHOP}/api")["reaches"] == ["api"]

        worker = balancer.running().pid
        newer = balancer.add_web(role="shop", hosts=f"{BLOG},{SHOP}")
        wait_site(balancer, BLOG, shop, newer)
        assert balancer.running().pid == worker
        balancer.wait_converged()
        assert balancer.daemon.command("plan").returncode == 0
        members = balancer.daemon.command("members", "--json").stdout
        assert f"#@ {BLOG} shop" in balancer.daemon.command("render", "--members", "-", stdin=members).stdout

        assert balancer.daemon.command("forget", "api").returncode == 1
        balancer.leave(api)
        api.close()
        balancer.daemon.wait_event("service.vacated", service="api")
        assert balancer.get(SHOP, "/api/x")[0] == 503
        balancer.restart_daemon()
        balancer.wait_converged()
        assert balancer.get(SHOP, "/api/x")[0] == 503
        assert balancer.daemon.command("forget", "api").returncode == 0
        wait_site(balancer, SHOP, shop, newer, path="/api/x")
    assert_replays(balancer)


def test_bad_tag_and_rejected_edit_hold_up_no_site(balancer):
    shop = balancer.add_web(role="shop", hosts=SHOP)
    wait_site(balancer, SHOP, shop)
    typo = balancer.add_web(role="shop", hosts="shop.aps.test")
    balancer.daemon.wait_event("declaration.refused", members=[typo.name])
    assert "shop.aps.test" in explained(balancer, typo.name)["reason"]
    assert balancer.daemon.command("status", "--check").returncode != 0

    balancer.settings["declared"] = [BLOCK | {"server_tls": {"ca_file": "/nowhere.pem"}}]
    balancer.write_settings()
    balancer.daemon.wait_event("config.candidate_rejected")
    blog = balancer.add_web(role="blog", hosts=BLOG)
    wait_site(balancer, BLOG, blog)
    balancer.write_settings({"proxy": {"no_such_key": 1}})
    assert "keeps it" in balancer.daemon.command("forget", "blog").stdout
    wait_site(balancer, SHOP, shop)

    balancer.settings["declared"] = [BLOCK | {"sticky": "cookie"}]
    balancer.write_settings()
    balancer.until(lambda: "rosterd-blog=" in balancer.get(BLOG)[2].get("set-cookie", ""), "the block's new key")
    assert_replays(balancer)


def test_deploy_fails_on_a_check_that_only_its_own_tags_declare(balancer):
    wait_site(balancer, SHOP, balancer.add_web(role="shop", hosts=SHOP))
    for path, passes in (("/check", True), ("/die", False)):
        new = balancer.add_web(role="shop", hosts=SHOP, check=path)
        balancer.until(lambda new=new: balancer.daemon.server(new.name, "shop").get("up"), "the old check to pass")
        response = balancer.agent.command("query", "-timeout=2s", "rosterd-server-use", new.name)
        assert '"not_back":' in response
        assert ("health check that its tags declare" not in response) is passes


def test_owner_outlives_a_reboot_and_a_new_balancer_disagrees_visibly(tmp_path):
    with started(tmp_path / "one", services=[]) as one, started(tmp_path / "two", services=[]) as two:
        one.start()
        assert one.get(SHOP)[0] == 404
        shop = one.add_web(role="shop", hosts=SHOP)
        wait_site(one, SHOP, shop)
        rival = one.add_web(role="blog", hosts=f"{BLOG},{SHOP}")
        wait_site(one, BLOG, rival)
        one.daemon.end()
        one.kill_haproxy()
        one.daemon.start()
        one.start_haproxy()
        one.wait_converged()
        wait_site(one, SHOP, shop)
        assert [row["members"] for row in one.daemon.status()["declaration_errors"]] == [[rival.name]]

        two.agent.start()
        two.agent.command("join", one.agent.gossip)
        two.daemon.start()
        two.start_haproxy()
        wait_site(two, SHOP, rival)
        one.until(lambda: "declared routes" in one.daemon.command("balancers").stdout, "the disagreement")
        rival.agent.command("tags", "-set", f"hosts={BLOG}")
        wait_site(two, SHOP, shop)
        one.until(lambda: one.daemon.get("/v1/balancers").get("agree"), "the balancers to agree")


def test_name_reaches_only_the_containers_that_declare_it_and_can_serve_it(balancer):
    balancer.add_web(role="job", hosts=SHOP, port="1")
    balancer.daemon.wait_event("service.declared")
    live = balancer.add_web(role="shop", hosts=SHOP, registrar="one/1")
    wait_site(balancer, SHOP, live)
    other = balancer.add_web(role="shop", hosts=BLOG, registrar="two/1")
    wait_site(balancer, BLOG, other)
    wait_site(balancer, SHOP, live)
    balancer.restart_daemon()
    balancer.wait_converged()
    assert {each["name"] for each in balancer.daemon.status()["services"]} == {"nodes", "shop", "shop-on-two"}
    assert balancer.daemon.command("plan").returncode == 0
    assert_replays(balancer)


def test_replica_with_fewer_names_gets_no_request_for_the_others(balancer):
    both = balancer.add_web(role="shop", hosts=f"{BLOG},{SHOP}", registrar="one/1")
    wait_site(balancer, BLOG, both)
    replica = balancer.add_web(role="shop", hosts=SHOP, registrar="two/1")

    def replica_serves():
        serves = replica.address in {balancer.get(SHOP)[2].get("x-backend-ip") for _ in range(4)}
        assert {balancer.get(BLOG)[2].get("x-backend-ip") for _ in range(4)} == {both.address}
        return serves

    balancer.until(replica_serves, "the replica to serve")


def test_site_changes_its_whole_name_without_a_reload_and_a_new_daemon_mends_the_map(tmp_path):
    with started(tmp_path, declared=[{"hosts": [SHOP, BLOG]}]) as balancer:
        balancer.start()
        shop = balancer.add_web(role="shop", hosts=SHOP)
        wait_site(balancer, SHOP, shop)
        balancer.wait_converged()
        worker = balancer.running().pid
        shop.agent.set_tags(hosts=f"{SHOP},{BLOG}")
        wait_site(balancer, BLOG, shop)
        shop.agent.set_tags(hosts=BLOG)
        balancer.until(lambda: balancer.get(SHOP)[0] == 404, "the first name to be reserved again")
        balancer.wait_converged()

        balancer.daemon.end()
        for name, service in ((SHOP, "shop"), (BLOG, "rosterd:no-route")):  # as 0.10.0 has left them
            balancer.haproxy.ask(f"set map {balancer.haproxy.config}.hosts {name} {service}")
        balancer.daemon.start()
        wait_site(balancer, BLOG, shop)
        assert (balancer.get(SHOP)[0], balancer.running().pid) == (404, worker)


def test_forget_ends_a_site_whose_only_machine_has_crashed(tmp_path):
    with started(tmp_path) as balancer:
        balancer.write_settings({"policy": {"stable_addresses": True, "hold_s": 600.0}})
        balancer.start()
        web = balancer.add_web(role="shop", hosts=SHOP)
        wait_site(balancer, SHOP, web)
        web.crash()
        balancer.daemon.wait_event("member.failed", member=web.name)
        balancer.daemon.wait_event("server.down", server=web.name)
        assert balancer.daemon.command("forget", "shop").returncode == 0
        balancer.daemon.wait_event("service.forgotten", service="shop")


def test_staging_takes_the_role_of_production_only_after_forget(tmp_path):
    with started(tmp_path, declared=[{"hosts": [SHOP], "match": {"env": "production"}}, {"hosts": ["*"]}]) as balancer:

        def take_away(web):
            mark = balancer.daemon.mark()
            balancer.leave(web)
            web.close()
            balancer.daemon.wait_event("service.vacated", mark, service="shop")

        balancer.start()
        production = balancer.add_web(role="shop", hosts=SHOP, env="production")
        wait_site(balancer, SHOP, production)
        staging = balancer.add_web(role="shop", hosts=BLOG, env="staging")
        balancer.daemon.wait_event("declaration.refused", members=[staging.name])
        take_away(production)
        assert "rosterd forget shop" in balancer.daemon.command("explain", staging.name).stdout
        production = balancer.add_web(role="shop", hosts=SHOP, env="production")
        wait_site(balancer, SHOP, production)
        assert balancer.answering(host=BLOG).isdisjoint((production.address, staging.address))

        take_away(production)
        assert balancer.daemon.command("forget", "shop").returncode == 0
        wait_site(balancer, BLOG, staging)
