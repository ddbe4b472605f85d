"""Every access rule against every way into its service, in a real HAProxy: no request reaches a server unchecked."""

import posixpath
import random
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote, urljoin, urlsplit

import pytest

from rosterd.services.resolved_paths import is_ambiguous, resolved
from rosterd.services.routes import Router
from testbed.polling import until
from testbed.web_server import WebServer
from tests.support.auth_server import SESSION, AuthServer
from tests.support.rendering import extending
from tests.support.rules import SLOWEST_RATE, Edge, avoid_refill, credentials, response_on, served_by

BURST = 30
INSIDE, OUTSIDE, PROXY = "127.0.0.2", "127.0.0.3", "127.0.0.9"
RULES = {"allow": 403, "basic_auth_file": 401, "rate_limit_per_s": 429, "maintenance": 503, "forward_auth": 302}
LOGIN = {"service": "auth", "path": "/verify", "headers": ["Remote-User"], "prefix": "/sso"}
EXEMPT = {"auth_exempt_paths": ["/hooks", "/admin/hooks"], "auth_exempt_methods": ["PROPFIND"]}
WEBSOCKET = (
    "Connection: Upgrade",
    "Upgrade: websocket",
    "Sec-WebSocket-Version: 13",
    "Sec-WebSocket-Key: AQIDBAUGBwgJCgsMDQ4PEA==",
)
GRPC = "content-type: application/grpc", "te: trailers"


@pytest.fixture(scope="module")
def web():
    started = WebServer.start()
    yield started
    started.kill()


@pytest.fixture(scope="module")
def auth():
    with AuthServer() as server:
        yield server


@pytest.fixture(scope="module", params=RULES)
def protected_edge(request, tmp_path_factory, web, auth):
    """Protected services: the default, a host with a canary, a wildcard, a prefix, and three more.

    `waits` can be without a server, `deployed` has the fallback of a deploy, and `named` has the rule from a set.
    """
    edge = Edge(tmp_path_factory.mktemp("edge"))
    keys = {
        "allow": {"allow": [INSIDE]},
        "basic_auth_file": {"basic_auth_file": edge.users, **EXEMPT},
        "forward_auth": {"forward_auth": LOGIN, **EXEMPT},
        "rate_limit_per_s": {"rate_limit_per_s": SLOWEST_RATE, "rate_limit_burst": BURST},
        "maintenance": {"maintenance": True},
    }[request.param]
    sets = {"guard": keys, "wide": {"allow": ["127.0.0.0/8"]}}
    if request.param == "maintenance":  # no set has this key
        sets["guard"] = {"compress": True}
    edge.start(
        served_by(web, name="default", **keys),
        served_by(web, name="shop", hosts=["shop.test"], **keys),
        served_by(web, name="next", canary_of="shop", canary_percent=50),
        served_by(web, name="wild", hosts=["*.wild.test"], **keys),
        served_by(web, name="admin", hosts=["open.test"], paths=["/admin"], **keys),
        served_by(web, name="waits", hosts=["waits.test"], wait_for_server_s=30, **keys),
        served_by(web, name="deployed", hosts=["deployed.test"], **keys),
        served_by(web, name="named", hosts=["named.test"], rules=list(sets), maintenance="maintenance" in keys),
        served_by(web, name="open", hosts=["open.test"]),
        served_by(auth, name="auth", hosts=["auth.test"]),
        sections={"rules": sets},
        trusted_proxies=[PROXY],
        last_server_grace_s=5,
        deploy_fallback=True,
    )
    for entry in "USES.switch /", "deployed:SWITCH /on":
        edge.haproxy.ask(f"add map {edge.settings.proxy.hosts_file} {entry}")
    edge.rule, edge.refusal = request.param, RULES[request.param]
    for host, path in PLACES * BURST if edge.rule == "rate_limit_per_s" else ():
        assert edge.get(path, host, source=OUTSIDE).status == 200
    yield edge
    edge.haproxy.stop()


@pytest.fixture
def guarded(protected_edge):
    """The protected services, at which OUTSIDE has used up what a rate limit has given back since the start."""
    if protected_edge.rule == "rate_limit_per_s":
        avoid_refill()
        for host, path in PLACES:
            assert any(protected_edge.get(path, host, source=OUTSIDE).status == 429 for _ in range(BURST))
    return protected_edge


PLACES = [
    ("other.test", "/"),
    ("shop.test", "/"),
    ("a.b.wild.test", "/"),
    ("open.test", "/admin/x"),
    ("waits.test", "/"),
    ("deployed.test", "/"),
    ("named.test", "/"),
]

WAYS = {
    "HTTP/1.1": lambda edge, *request, source: edge.get(*request, source=source),
    "POST": lambda edge, *request, source: edge.get(*request, "Content-Length: 0", source=source, method="POST"),
    "OPTIONS": lambda edge, *request, source: edge.get(*request, source=source, method="OPTIONS"),
    "absolute URL": lambda edge, path, host, *more, source: edge.get(
        f"http://{host}{path}", host, *more, source=source
    ),
    "spelling of host": lambda edge, path, host, *more, source: edge.get(
        path, f"{host.upper()}.:80", *more, source=source
    ),
    "WebSocket": lambda edge, *request, source: edge.get(*request, *WEBSOCKET, source=source),
    "HTTP/2": lambda edge, *request, source: edge.get_by_http2(*request, source=source),
    "gRPC": lambda edge, *request, source: edge.get_by_http2(*request, *GRPC, source=source, options=("-X", "POST")),
    "forged address": lambda edge, *request, source: edge.get(*request, f"X-Forwarded-For: {INSIDE}", source=source),
    "forged identity": lambda edge, *request, source: edge.get(
        *request, "Remote-User: ada", "Rosterd-Switch: 1 open", "X-Forwarded-Uri: /hooks", source=source
    ),
    "trusted proxy": lambda edge, *request, source: edge.get(
        *request, f"X-Forwarded-For: {INSIDE}, {source}", source=PROXY
    ),
}


@pytest.mark.parametrize("way", WAYS)
def test_rule_holds_on_this_way_in(guarded, way):
    ask = WAYS[way]
    for host, path in PLACES:
        refused = [ask(guarded, path, host, source=OUTSIDE) for _ in range(6 if host == "shop.test" else 1)]
        assert {(each.status, each.server) for each in refused} == {(guarded.refusal, None)}, (host, path)
        if guarded.rule == "maintenance":  # a service without a server answers 503 too, but with another value
            assert {each.headers["retry-after"] for each in refused} == {"60"}, (host, path)
        else:
            assert ask(guarded, path, host, credentials(), SESSION, source=INSIDE).server, (host, path)
    assert ask(guarded, "/administer", "open.test", source=OUTSIDE).status == 200


def test_rule_holds_on_a_connection_that_was_let_in_before(guarded):
    with guarded.connect(PROXY) as client:
        guarded.send(client, "/", "open.test", credentials(), f"X-Forwarded-For: {INSIDE}")
        assert response_on(client).status == 200
        guarded.send(client, "/", "shop.test", f"X-Forwarded-For: {OUTSIDE}")
        assert response_on(client).status == guarded.refusal


def test_rule_comes_before_the_wait_for_a_server(guarded, web):
    def waiting():
        return int(re.search(r"(?m)^rosterd:h1:wait,FRONTEND,,,(\d+)", guarded.haproxy.ask("show stat"))[1])

    server = f"set server waits/{web.address}:{web.port} state"
    guarded.haproxy.ask(f"{server} maint")
    with ThreadPoolExecutor() as pool:
        allowed = pool.submit(guarded.get, "/", "waits.test", credentials(), SESSION, source=INSIDE)
        until(lambda: allowed.done() or waiting(), "the request waits")
        refused = guarded.get("/", "waits.test", source=OUTSIDE)
        assert refused.status == guarded.refusal
        if guarded.rule == "maintenance":
            assert (refused.headers["retry-after"], waiting()) == ("60", 0)
        guarded.haproxy.ask(f"{server} ready")
        assert allowed.result().status == (503 if guarded.rule == "maintenance" else 200)


def test_read_during_a_deploy_takes_the_hop_and_keeps_its_identity(guarded):
    def hops():
        return int(re.search(r"(?m)^rosterd:switch,BACKEND,(?:[^,]*,){5}(\d+)", guarded.haproxy.ask("show stat"))[1])

    before = hops()
    response = guarded.get("/", "deployed.test", credentials(), SESSION, source=INSIDE)
    if guarded.rule == "maintenance":
        assert (response.status, response.headers["retry-after"], hops()) == (503, "60", before)
    else:
        assert (response.status, hops()) == (200, before + 1)
        assert (b"remote-user: ada" in response.body) is (guarded.rule == "forward_auth")


def test_exemption_lifts_only_the_login_and_only_for_what_it_names(guarded):
    has_exemptions = guarded.rule in {"basic_auth_file", "forward_auth"}
    for host in "shop.test", "deployed.test", "named.test":
        exempt = (
            guarded.get("/hooks/a", host, source=OUTSIDE),
            guarded.get("/", host, source=OUTSIDE, method="PROPFIND"),
        )
        assert [bool(each.server) for each in exempt] == [has_exemptions] * 2
        others = [
            guarded.get("/hooksmith", host, source=OUTSIDE),
            guarded.get("/?/hooks/", host, source=OUTSIDE),
            guarded.get("/hooks", host, "X-Original-URL: /", source=OUTSIDE),
            guarded.get("/", host, "X-HTTP-Method-Override: GET", source=OUTSIDE, method="PROPFIND"),
        ]
        assert [each.server for each in others] == [None] * 4


def test_no_spelling_leads_out_of_an_exempt_prefix(guarded):
    def leaves(path):
        readings = [posixpath.normpath(read(path)) for read in READINGS]
        return not all(f"{each}/".startswith("/hooks/") for each in readings)

    paths = [path for path in (f"/hooks{each}" for each in spellings(1500)) if leaves(path)]
    assert len(paths) > 100
    assert [path for path in paths if guarded.get(path, "named.test", source=OUTSIDE).server] == []


def test_route_to_a_backend_that_is_not_there_does_not_reach_the_default_service(guarded):
    guarded.haproxy.ask(f"add map {guarded.settings.proxy.hosts_file} early.test early")
    assert guarded.get("/", "early.test", source=OUTSIDE).status == 404


# --- an open and a protected service that share their servers -----------------------------------------------------


@pytest.fixture(scope="module")
def shared(tmp_path_factory, web):
    edge = Edge(tmp_path_factory.mktemp("edge"))
    closed = {"allow": [INSIDE]}
    edge.start(
        served_by(web, name="open"),
        served_by(web, name="admin", paths=["/admin", "/Caf%C3%A9"], **closed),
        served_by(web, name="public", paths=["/admin/Public"]),
        served_by(web, name="staff", hosts=["staff.test"], **closed),
        served_by(web, name="help", hosts=["staff.test"], paths=["/help"]),
        served_by(web, name="blog", hosts=["blog.test"]),
        served_by(web, name="tenants", hosts=["*.tenant.test"], paths=["/admin"], **closed),
        template=extending(frontend="    http-after-response set-header resolved %[var(txn.path)]"),
    )
    yield edge
    edge.haproxy.stop()


def _without_parameters(path):
    return re.sub(";[^/]*", "", path)


READINGS = [
    str,
    unquote,
    lambda path: unquote(unquote(path)),
    lambda path: unquote(_without_parameters(path)),
    lambda path: unquote(path).replace("\\", "/").partition("\0")[0],
    lambda path: re.sub(r"[. ]+(/|$)", r"\1", unquote(path)),
    lambda path: urlsplit(urljoin("http://a/", path.replace("\\", "/"))).path,
]
"""What servers make of a path before they route it; each also with dot segments and slashes normalized."""


def is_read_as_protected(path):
    readings = [read(path).lower() for read in READINGS]
    readings += [posixpath.normpath(f"/{each.lstrip('/')}") for each in readings]
    return any(re.match(r"/(admin(?!/public(/|$))|café)(/|$)", each) for each in readings)


def spellings(count):
    words = [
        "admin",
        "admin",
        "ADMIN",
        "%61dmin",
        "%2561dmin",
        "%25%36%31dmin",
        "adm%49n",
        "caf%c3%a9",
        "Public",
        "x",
        ".",
        "..",
        "%2e",
        ".%2E",
        "%252e%252e",
    ]
    ends = ["", "", "", "", ";a", ".", "%20", "%00", "%3f", "%23", "%", "%zz", "%%", "%0a", "%3b"]
    slashes = ["/", "/", "/", "/", "//", "\\", "%2f", "%5C", "%252f"]
    chance = random.Random(1)  # noqa: S311
    for _ in range(count):
        parts = (chance.choice(each) for _ in range(chance.randint(1, 3)) for each in (words, ends, slashes))
        yield "/" * chance.choice((1, 1, 1, 1, 2)) + "".join(list(parts)[: chance.choice((-1, None))])


def test_no_spelling_of_a_protected_prefix_reaches_a_server(shared):
    long = "/ADMIN/" + "!" * 7000, "/" + "./" * 3000 + "admin", "/admin;" + "x" * 7000
    paths = ["//admin", "/%61dmin", "/x/../admin", "/admin/../x", "//x/admin", *long, *spellings(1500)]
    protected = list(filter(is_read_as_protected, paths))
    assert len(protected) > 400
    for host in "a.test", "x.tenant.test":
        assert [path for path in protected if shared.get(path, host, source=OUTSIDE).server] == []


def test_haproxy_resolves_paths_as_rosterd_does(shared):
    paths = [path for path in spellings(500) if resolved(path) != "/.."]
    found = {path: shared.get(path, "blog.test").headers["resolved"] for path in paths}
    assert found == {path: f"~{resolved(path)}/" for path in paths}


def test_explanation_knows_which_paths_are_refused(shared):
    services = shared.settings.services
    router = Router(services, "not_found")
    for host in "a.test", "staff.test", "blog.test":
        for path in (*spellings(150), "/help/x", "/HELP", "/help/%252e%252e"):
            expected = is_ambiguous(services, router, host, path, router.matching(host, path)[0][1])
            assert (shared.get(path, host, source=INSIDE).status == 400) is expected, (host, path)


def test_no_spelling_of_a_protected_host_reaches_a_server(shared):
    hosts = ["staff.test, a.test", "a.test,staff.test", "a@staff.test", "%73taff.test", "[staff.test]"]
    hosts += [f"staff.test{end}" for end in (":80:80", ":x", "/", "..")]
    requests = [("/", host) for host in hosts]
    requests += [
        ("/", "staff.test", "Host: a.test"),
        ("/", "a.test", "Host: staff.test"),
        ("http://staff.test/", "a.test"),
    ]
    requests += [(path, "staff.test") for path in ("/help/../x", "/help/%252e%252e/x", "/help/..;/x", "x/help")]
    assert [each for each in requests if shared.get(*each, source=OUTSIDE).server] == []


def test_other_requests_are_left_alone(shared):
    paths = (
        "/",
        "/a//b",
        "/x%2Fy",
        "/100%25",
        "/100%",
        "/@admin",
        "/_admin",
        "/x/admin",
        "/?a=/../admin",
        "/admin/Public/%61",
    )
    requests = [(path, "a.test") for path in paths] + [("/help/A;b", "staff.test")]
    requests += [(path, "blog.test") for path in ("/admin", "//x", "/a/../admin")]
    requests += [("/", host) for host in ("[::1]:80", "10.0.0.1:", "a_b.test")]
    assert [each for each in requests if not shared.get(*each, source=OUTSIDE).server] == []
    assert shared.get("/admin/%61//b", source=INSIDE).server
    assert shared.get("*", method="OPTIONS").server
