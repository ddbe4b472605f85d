"""Protections, redirects and further sites that members declare, on real balancers under traffic."""

from contextlib import ExitStack
from dataclasses import dataclass, field

from rosterd.recording.recorder import frames_of
from rosterd.recording.replay import replayed
from testbed.authority import authority
from testbed.balancer import Balancer
from testbed.web_server import WebServer
from tests.support.deploying import Run, Site, ask, visitors
from tests.support.release_server import ReleaseServer

SETS = {
    "office": {"allow": ["10.0.0.0/8"]},
    "local": {"allow": ["127.0.0.0/8"], "response_headers": {"X-Set": "local"}},
    "frames": {"response_headers": {"X-Frame-Options": "DENY"}},
}
PROXY = {"last_server_grace_s": 0.5, "deploy_fallback": True}
SETTINGS = {"services": [], "declared": [{"hosts": ["*"]}], "rules": SETS, "proxy": PROXY}
SHORT_WAIT = "--wait=15"
SHOP = {"role": "shop", "hosts": "shop"}


def wait_status(balancer, status, host, path="/"):
    balancer.until(lambda: balancer.get(host, path)[0] == status, f"{status} for {host}{path}")


def test_no_request_reaches_a_member_without_its_sets(tmp_path):
    with Balancer(tmp_path, SETTINGS) as balancer:
        balancer.start()
        site = Site(balancer, SHOP)
        site.start("1")
        wait_status(balancer, 200, "shop")
        with visitors([balancer], ["GET /"], rate=50) as answers:
            # Compression changes the backend, so its reload brings the entries of the map too.
            site.start("2", rules="local", compress="true")
            balancer.until(lambda: answers[-1].version == "2", "the new member")
            site.remove(min(site.containers))
            run = Run(site, "3", tags={"rules": "office"}, options=[SHORT_WAIT])
            assert (run.finish(), "conflict" in run.messages) == (1, True), run.messages
            run = Run(site, "4", tags={"rules": "frames"}, options=["--watch=1"])
            assert run.finish() == 0, run.messages
            balancer.until(lambda: "x-set" not in answers[-1].headers, "the old set to go")
        assert {each.status for each in answers} == {200}
        assert {each.version for each in answers} == {"1", "2", "4"}
        assert all("x-set" in each.headers for each in answers if each.version == "2")
        assert all("x-frame-options" in each.headers for each in answers if each.version == "4")


def test_missing_set_closes_a_site_and_a_known_one_is_remembered(tmp_path):
    with Balancer(tmp_path, SETTINGS | {"rules": {"frames": SETS["frames"]}}) as balancer:
        balancer.start()
        shop = balancer.add_web(role="shop", hosts="shop.test", rules="office", redirect_from="www.shop.test")
        wait_status(balancer, 503, "shop.test")
        balancer.until(lambda: "[rules.office]" in balancer.daemon.command("balancers").stdout, "the set to be named")
        assert (balancer.daemon.command("balancers").returncode, balancer.get("shop.test")[0]) == (1, 503)

        balancer.write_settings({"rules": {"office": SETS["office"]}})
        wait_status(balancer, 403, "shop.test")
        status, _, headers = balancer.get("www.shop.test", "/a?b")
        assert (status, headers["location"]) == (301, "http://shop.test/a?b")
        balancer.until(lambda: balancer.daemon.command("balancers").returncode == 0, "the set to be known")
        balancer.leave(shop)
        balancer.daemon.wait_event("service.vacated", service="shop")
        balancer.restart_daemon()
        balancer.wait_converged()
        assert balancer.get("shop.test")[0] == 403
        assert balancer.daemon.command("forget", "WWW.shop.test").returncode == 0
        wait_status(balancer, 404, "shop.test")


@dataclass
class TwoPorts(Site):
    """Each container has a second server, which plays `VERSION-admin` and gets the `statuses`."""

    admins: list[ReleaseServer] = field(default_factory=list)

    def start(self, version, statuses=None, **tags):
        server, number = ReleaseServer.start(), next(self._numbers)
        admin = ReleaseServer.start(server.address)
        self.admins.append(admin)
        server.play(version, {})
        admin.play(f"{version}-admin", statuses or {})
        own = {"node": f"app-{number}", "admin.port": str(admin.port)}
        node = self.containers[f"{number:012}"] = self.balancer.add_web_agent(server, tags=self.tags | own | tags)
        return node


def test_deploy_drain_and_maintenance_cover_a_second_site(tmp_path):
    with Balancer(tmp_path, SETTINGS) as balancer, ExitStack() as stack:
        balancer.start()
        site = TwoPorts(balancer, SHOP | {"admin.hosts": "shop,admin.test", "admin.paths": "/admin"})
        stack.callback(lambda: [each.kill() for each in site.admins])
        site.start("1")
        balancer.until(lambda: ask(balancer, "GET /admin").version == "1-admin", "the second site")
        wait_status(balancer, 200, "shop")
        with visitors([balancer], ["GET /", "GET /admin"]) as answers:
            run = Run(site, "bad", {"GET /admin": 500}, ["--watch=20"])
            # The rule of error rates decides first if HAProxy is read between a 500 and its fallback.
            assert (run.finish(), "rescued by the old version (GET /admin)" in run.messages) == (1, True), run.messages
            run = Run(site, "typo", tags={"other.hosts": "a..test"}, options=[SHORT_WAIT])
            assert (run.finish(), "other.hosts" in run.messages) == (1, True), run.messages
            run = Run(site, "2", {"CHECK /": 500}, ["--watch=1"], {"admin.check": "/up"})
            assert run.finish() == 0, run.messages
            balancer.until(lambda: {each.version for each in answers[-4:]} == {"2", "2-admin"}, "both sites")
            site.start("3", **{"admin.check": "/up"})
            balancer.until(lambda: {"3", "3-admin"} <= {each.version for each in answers[-8:]}, "a second container")
            run.started[0].agent.command("tags", "-set", "state=drain")
            balancer.until(lambda: {each.version for each in answers[-8:]} == {"3", "3-admin"}, "the drain")
        assert {each.status for each in answers} == {200}

        assert balancer.daemon.command("maint", "--service", "admin.test").returncode == 0
        assert (balancer.get("shop", "/admin")[0], balancer.get("shop")[0]) == (503, 200)
        assert balancer.daemon.command("ready", "--service", "shop.admin").returncode == 0
        assert balancer.get("shop", "/admin")[0] == 200

        second_port = {"name": "metrics", "match": {"role": "shop"}, "hosts": ["metrics.test"], "port": 9100}
        balancer.write_settings({"services": [second_port]})
        balancer.until(lambda: "rosterd.metrics.port=9100" in balancer.daemon.log, "the edit to be rejected")
        done = balancer.daemon.command("check")
        assert (done.returncode != 0, "rosterd.metrics.port=9100" in done.stderr) == (True, True), done.stderr
        assert ask(balancer, "GET /").version == "3"

        balancer.daemon.end()
        for options in ((), ("--anonymous",)):
            recording = balancer.daemon.command("record", *options, "-").stdout
            assert replayed(frames_of(recording.splitlines(), "-")).differences == ()


def test_app_that_speaks_only_https_and_fails_the_default_check(tmp_path):
    (tmp_path / "app.pem").write_bytes(authority().issue("other.test").bundle)
    with Balancer(tmp_path, SETTINGS) as balancer:
        balancer.start()
        balancer.add_web_agent(WebServer.start(pem=tmp_path / "app.pem"), tags=SHOP | {"server_tls": "unverified"})
        tags = {"role": "blog", "hosts": "blog", "check.type": "connect", "server_timeout_s": "300"}
        Site(balancer, tags).start("1", {"CHECK /": 500})
        wait_status(balancer, 200, "shop")
        wait_status(balancer, 200, "blog")
        assert "timeout server 300" in balancer.haproxy.config.read_text()
