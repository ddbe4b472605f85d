"""The edits that `rosterd apply` refuses or takes back, and those that it has to let pass, while requests flow."""

import json
import shutil
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

import pytest

from demo.traffic.load import LoadPlan
from testbed.authority import authority
from testbed.load import load_in_a_thread
from testbed.web_server import WebServer
from tests.support.applying import GOOD_CHECK, TEMPLATE, WRONG_CHECK, apply, edited
from tests.support.own_file import backend

SETTINGS, MAP, PEM = "rosterd.toml", "hosts.map", "tls/site.pem"
HOSTS = ("www.test", "api.test", "old.test")
AUTHORITY = authority()
CHECK = "check inter 200ms"
HELD = "would pass its health check"

FILE = f"""\
defaults
    mode http
    option idle-close-on-response
    timeout connect 1s
    timeout client 5s
    timeout server 5s
frontend www
    bind {{{{ proxy.http_bind }}}}
    bind @LB:8000
    bind @LB:8443 ssl crt @ETC/tls/
    http-request deny if {{ src -f @ETC/banned.lst }}
    use_backend %[req.hdr(host),field(1,:),lower,map(@ETC/{MAP})]
    default_backend nodes
frontend unused
    bind @LB:8404
{backend("nodes", "option httpchk GET /check", GOOD_CHECK, options=CHECK)}\
{backend("api", options=CHECK)}\
backend old
    server one @APP:8080
# end
"""
OLD = "backend old\n    server one @APP:8080\n"
CHECKED_OLD = "backend {}\n    option httpchk GET /check\n    {}\n    server one @APP:8080 " + CHECK + "\n"
RULES = "    use_backend"
EMPTY_SERVICE = [
    (SETTINGS, "services = [", 'services = [{ name = "shop", match = { role = "shop" } }, '),
    (TEMPLATE, "# end", backend("shop", options=CHECK)),
]
TO_EMPTY_SERVICE = (MAP, "old.test old", "old.test shop")
RENAME = (MAP, "old.test old", "old.test legacy")


class Row(NamedTuple):
    """A step is a file with a text and its replacement, or with its content. `given` steps come before the edit."""

    steps: list
    then: object
    given: list = []  # noqa: RUF012  never changed
    expect: str = ""


def rule(line):
    return TEMPLATE, RULES, f"    {line}\n{RULES}"


BAD = {
    "typo in a map": Row([(MAP, "api.test api", "api.test apj")], ("apj", "no backend has")),
    "typo in a port": Row([(TEMPLATE, ":8000", ":8001")], ("www", "8000 becomes 8001")),
    "expired certificate": Row([(PEM, AUTHORITY.issue("www.test", (-9, -1)).bundle)], (PEM, "expired")),
    "wrong check": Row([(TEMPLATE, GOOD_CHECK, WRONG_CHECK)], ("nodes", HELD)),
    "rename with a wrong check": Row(
        [RENAME, (TEMPLATE, OLD, CHECKED_OLD.format("legacy", WRONG_CHECK))], ("legacy", HELD)
    ),
    "wrong port of a service": Row([(SETTINGS, "port = 8080", "port = 8089")], ("api", HELD)),
    "route to an empty service": Row([TO_EMPTY_SERVICE], ("shop", "has no server"), given=EMPTY_SERVICE),
    "wrong port without checks": Row([(TEMPLATE, "@APP:8080", "@APP:8089")], ("old", HELD)),
    "inverted ban": Row([(TEMPLATE, "deny if", "deny unless")], ("URL", "status 403"), expect="http://www.test:8000/"),
    "certificate of another site": Row(
        [(PEM, AUTHORITY.issue("other.test").bundle)], ("URL", "not valid"), expect="https://www.test:8443/"
    ),
}
"""`then` is the name for `--allow-down`, and the cause."""

MOVED = {
    "wrong address": Row(
        [(TEMPLATE, OLD, CHECKED_OLD.format("old", GOOD_CHECK).replace("@APP", "@LB"))], ("old", "served before")
    ),
    "wrong address without checks": Row([(TEMPLATE, "@APP:8080", "@LB:8080")], ("old", "accepts a connection")),
}
"""The daemon lets these in, since a move may be meant to fence a machine."""

GOOD = {
    "ban": Row([("banned.lst", b"127.0.0.0/8\n")], 403),
    "redirect": Row([rule("http-request redirect scheme https")], 302, expect="http://www.test:8000/ü?a=b"),
    "maintenance by a rule": Row([rule("http-request return status 503")], 503),
    "maintenance by a backend without servers": Row(
        [(MAP, "old.test old", "old.test closed"), (TEMPLATE, "# end", "backend closed")], 503
    ),
    "removed site": Row([(MAP, "old.test old\n", ""), (TEMPLATE, OLD, ""), (TEMPLATE, "default_backend", "#")], 503),
    "removed backend that the map still names": Row([(TEMPLATE, OLD, "")], 200),
    "removed port": Row([(TEMPLATE, "bind @LB:8000", "")], 200),
    "further port, and another for an unused frontend": Row(
        [(TEMPLATE, ":8000", ":8000,@LB:8001"), (TEMPLATE, ":8404", ":8405")], 200
    ),
    "renewed certificate": Row([(PEM, AUTHORITY.issue("www.test").bundle)], 200, expect="https://www.test:8443/"),
    "authorities of which the first has expired": Row(
        [("clients.pem", AUTHORITY.issue_authority("Old", (-9, -1)).pem + AUTHORITY.pem)], 200
    ),
    "rename": Row([RENAME, (TEMPLATE, OLD, CHECKED_OLD.format("legacy", GOOD_CHECK))], 200),
    "witness that is down": Row(
        [(TEMPLATE, "# end", CHECKED_OLD.format("closed", WRONG_CHECK)), rule("acl open nbsrv(closed) eq 0")], 200
    ),
    "service before its machines and clients": Row(
        [*EMPTY_SERVICE, (MAP, "old.test", "shop.test shop\nold.test")], 200
    ),
    "edit beside a service that is down": Row(
        [(TEMPLATE, "server 5s", "server 6s")],
        503,
        given=[*EMPTY_SERVICE, TO_EMPTY_SERVICE],
        expect="http://old.test:8000",
    ),
    "other port of a service": Row([(SETTINGS, "port = 8080", "port = 8081")], 200),
    "other port without checks": Row([(TEMPLATE, "@APP:8080", "@APP:8081")], 200),
}
"""`then` is the status that `old.test` has afterwards."""


class Fleet:
    def __init__(self, site, app):
        self.site = site
        self.balancer = site.balancer
        self.places = {"@LB": site.balancer.address, "@ETC": str(site.etc), "@APP": app}
        api = '{ name = "api", match = { role = "api" }, port = 8080 }, '
        self.first = [
            (SETTINGS, (site.public / SETTINGS).read_text().replace("services = [", f"services = [{api}").encode()),
            (TEMPLATE, self.filled(FILE).encode()),
            (MAP, b"# host backend\napi.test api\nold.test old\n"),
            ("banned.lst", b"192.0.2.1\n"),
            (PEM, AUTHORITY.issue("www.test").bundle),
        ]

    def filled(self, text):
        for mark, place in self.places.items():
            text = text.replace(mark, place)
        return text

    def edit(self, steps):
        for name, *change in steps:
            if len(change) == 2:
                self.site.replace(name, *map(self.filled, change))
            else:
                (self.site.public / name).write_bytes(change[0])

    @contextmanager
    def serving(self, given):
        """Load the first files with these steps, and send requests to each host."""
        shutil.rmtree(self.site.public)
        (self.site.public / "tls").mkdir(parents=True)
        self.edit([*self.first, *given])
        self.site.load_directly()
        self.balancer.until(lambda: self.statuses()[:2] == [200, 200], "the services")
        with ExitStack() as stack:
            for host in HOSTS:
                stack.enter_context(load_in_a_thread(LoadPlan(self.balancer.address, 8000, rate=10, host=host)))
            self.statuses()
            yield

    def statuses(self):
        return [self.balancer.get(host)[0] for host in HOSTS]

    def apply(self, row, *options):
        return apply(self.site, *(("--expect", row.expect) if row.expect else ()), *options)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("verdicts")
    (folder / "authority.pem").write_bytes(AUTHORITY.pem)
    with edited(folder) as site, ExitStack() as stack:
        site.balancer.daemon.environ = {"SSL_CERT_FILE": str(folder / "authority.pem")}
        address = site.balancer.add_agent(b"app", {b"role": b"api"}).address
        for port in 8080, 8081:
            stack.callback(WebServer.start(address, port).kill)
        yield Fleet(site, address)


@pytest.mark.parametrize("name", BAD | MOVED)
def test_bad_edit_does_not_stay(fleet, name):
    row = (BAD | MOVED)[name]
    allowing, cause = row.expect or row.then[0], row.then[1]
    with fleet.serving(row.given):
        before = fleet.site.installed()
        fleet.edit(row.steps)
        # An edit without a reload leaves counters and results of checks, by which it could pass the next time.
        for _ in range(2 if "service" in name else 1):
            error = fleet.apply(row)["error"] or "it has passed"
            assert cause in error
            assert f"add --allow-down {allowing} if" in error
            assert fleet.site.installed() == before
            assert fleet.statuses() == [200, 200, 200]


@pytest.mark.parametrize("name", GOOD)
def test_good_edit_stays(fleet, name):
    row = GOOD[name]
    with fleet.serving(row.given):
        fleet.edit(row.steps)
        outcome = fleet.apply(row)
        assert (outcome["error"], outcome["changed"]) == (None, True)
        fleet.balancer.wait_converged()
        assert fleet.statuses()[2] == row.then


@pytest.mark.parametrize("name", [name for name, row in BAD.items() if row.then[1] == HELD])
def test_saved_edit_with_a_wrong_check_is_never_loaded(fleet, name):
    balancer = fleet.balancer
    with fleet.serving([]):
        before = balancer.haproxy.config.read_text()
        fleet.edit([step for step in BAD[name].steps if step is not RENAME])
        with pytest.raises(AssertionError, match=HELD):
            fleet.site.load_directly()
        assert (fleet.statuses(), balancer.haproxy.config.read_text()) == ([200, 200, 200], before)


def test_allow_down_lifts_each_refusal(fleet):
    rows = [BAD[name] for name in BAD if name not in ("rename with a wrong check", "expired certificate")]
    names = [row.expect or row.then[0] for row in rows]
    with fleet.serving(EMPTY_SERVICE):
        fleet.edit([step for row in (*rows, BAD["expired certificate"]) for step in row.steps])
        options = [f"--allow-down={name}" for name in (*names, PEM)]
        assert apply(fleet.site, *options, *(f"--expect={row.expect}" for row in rows if row.expect))["changed"]


def test_requests_that_wait_in_the_shipped_template_count_as_turned_away(fleet):
    with fleet.serving([]):
        hosts = 'hosts = ["api.test", "old.test"], '
        fleet.edit([(TEMPLATE, fleet.balancer.template.read_bytes()), (SETTINGS, "port = 8080", f"{hosts}port = 8080")])
        fleet.site.load_directly()
        fleet.edit([(SETTINGS, ', "old.test"', ""), EMPTY_SERVICE[0]])
        fleet.edit([(SETTINGS, 'name = "shop", ', 'name = "shop", hosts = ["old.test"], ')])
        plan = LoadPlan(fleet.balancer.address, fleet.balancer.haproxy.port, rate=10, host="old.test")
        with load_in_a_thread(plan):
            assert "--allow-down shop" in json.dumps(apply(fleet.site))
        assert fleet.balancer.get("old.test")[0] == 200
