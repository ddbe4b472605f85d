"""Forward authentication and exemptions in a real HAProxy. scenarios/test_access.py tries every way in."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from rosterd.proxy.runtime_api.refusals import SHOW_REFUSED, refusals_in
from testbed.polling import until
from testbed.web_server import WebServer
from tests.support.auth_server import LOGIN_PAGE, SESSION, AuthServer
from tests.support.rendering import extending
from tests.support.rules import Edge, credentials, response_on, served_by

FORGED = "Remote-User: eve", "remote_user: eve", "Remote.Groups: eve"
LOGIN = {
    "service": "auth",
    "path": "/verify?group=a",
    "headers": ["Remote-User", "Remote-Groups"],
    "prefix": "/sso",
    "timeout_s": 60,
}
CACHING = """
    http-request set-var(txn.line_0) req.fhdr(line-0)
    http-request set-var(txn.line_1) req.fhdr(line-1)
    http-response add-header Cache-Control %[var(txn.line_0)] if { var(txn.line_0) -m found }
    http-response add-header Cache-Control %[var(txn.line_1)] if { var(txn.line_1) -m found }
    http-response set-header CDN-Cache-Control max-age=99
    http-response set-header Expires tomorrow
"""
"""Lets a request choose the cache headers of its server's response."""


@pytest.fixture(scope="module")
def web():
    started = WebServer.start()
    yield started
    started.kill()


@pytest.fixture(scope="module")
def auth():
    with AuthServer() as server:
        yield server


@pytest.fixture(scope="module")
def edge(tmp_path_factory, web, auth):
    made = Edge(tmp_path_factory.mktemp("edge"))
    sso = {"forward_auth": LOGIN, "auth_exempt_paths": ["/hooks"], "auth_exempt_methods": ["OPTIONS"]}
    made.start(
        served_by(web, name="app", hosts=["a.test"], rules=["sso"], response_headers={"Cache-Control": "max-age=60"}),
        served_by(web, name="both", hosts=["both.test"], rules=["sso"], basic_auth_file=made.users),
        served_by(web, name="api", hosts=["api.test"], forward_auth={**LOGIN, "headers": ["Authorization"]}),
        served_by(web, name="hasty", hosts=["hasty.test"], forward_auth={**LOGIN, "timeout_s": 0.5}),
        served_by(web, name="orphan", hosts=["orphan.test"], forward_auth={**LOGIN, "service": "undeclared"}),
        served_by(web, name="open", hosts=["open.test"]),
        served_by(auth, name="auth", hosts=["auth.test"], retry_on="none"),
        template=extending(backend=CACHING),
        sections={"rules": {"sso": sso}, "declared": [{"hosts": ["*.apps.test"]}]},
        last_server_grace_s=25,
        maxconn=20,
    )
    yield made
    made.haproxy.stop()


def test_server_gets_the_identity_of_the_auth_server_alone(edge):
    seen = edge.get("/", "a.test", SESSION, *FORGED).body.decode()

    assert "remote-user: ada\r\n" in seen
    assert "remote-groups: a, b\r\n" in seen
    assert "eve" not in seen
    assert "x-other" not in seen


@pytest.mark.parametrize(("path", "host"), [("/hooks/x", "a.test"), ("/", "open.test")])
def test_forged_identity_is_removed_where_no_login_is_needed(edge, path, host):
    response = edge.get(path, host, *FORGED)

    assert response.server
    assert b"eve" not in response.body


def test_auth_server_learns_the_request_from_haproxy_and_not_from_the_client(edge, auth):
    lies = [f"{name}: lie" for name in ("X-Forwarded-Uri", "x_forwarded_host", "X-Original-URL", "Rosterd-Auth")]
    with edge.connect("127.0.0.7") as client:
        edge.send(client, "/a%20b?c=d", "A.Test.:8080", SESSION, "X-Two: 1", "X-Two: 2", *lies, method="DELETE")
        assert response_on(client).server

    path, headers = auth.questions[-1]
    told = [headers[f"X-Forwarded-{name}"] for name in ("Method", "Proto", "Host", "Uri", "For")]
    assert (path, told) == ("/verify?group=a", ["DELETE", "http", "a.test:8080", "/a%20b?c=d", "127.0.0.7"])
    assert headers.get_all("X-Two") == ["1", "2"]
    assert "lie" not in str(headers)


def test_refusal_reaches_the_client_whole_and_is_not_cached(edge):
    redirect, page = edge.get(), edge.get("/", "a.test", "Cookie: session=page")

    assert (redirect.status, redirect.headers["Location"]) == (302, "/login?rd=1")
    assert redirect.headers.get_all("Set-Cookie") == ["a=1", "b=2"]
    assert redirect.headers.get_all("Cache-Control") == ["no-store"]
    assert (page.status, page.body) == (403, LOGIN_PAGE)
    assert refusals_in(edge.haproxy.ask(SHOW_REFUSED))["app", "forward_auth"] >= 2


def test_refusal_of_head_has_no_body(edge):
    with edge.connect() as client:
        edge.send(client, "/", "a.test", "Connection: close", method="HEAD")
        head, _, body = client.makefile("rb").read().partition(b"\r\n\r\n")
    assert (head.split()[1], body) == (b"302", b"")


def test_renewed_session_reaches_the_client_and_no_shared_cache(edge):
    response = edge.get("/", "a.test", "Cookie: session=renewed")

    assert response.server
    assert response.headers.get_all("Set-Cookie") == ["a=1", "b=2"]
    assert response.headers["Cache-Control"] == "private, max-age=60"
    assert edge.get("/", "a.test", SESSION).headers["Cache-Control"] == "max-age=60"


@pytest.mark.parametrize(
    ("lines", "kept"),
    [
        ([], set()),
        (["Public, max-age=9, s-maxage=99, immutable"], {"max-age=9", "immutable"}),
        (["max-age=9", "public"], {"max-age=9"}),
        (['private="a, b", max-age=9'], {"max-age=9"}),
        (["no-store"], {"no-store"}),
    ],
)
def test_browser_caches_a_response_that_renews_the_session(edge, lines, kept):
    wanted = (f"Line-{number}: {line}" for number, line in enumerate(lines))
    headers = edge.get("/", "api.test", "Cookie: session=renewed", *wanted).headers

    assert set(",".join(headers.get_all("Cache-Control")).replace(" ", "").split(",")) == {"private", *kept}
    assert (headers["CDN-Cache-Control"], headers["Expires"]) == (None, "tomorrow")


def test_body_is_kept_from_the_auth_server(edge, auth):
    with edge.connect() as client:
        edge.send(client, "/", "a.test", "Content-Length: 100000", method="POST")
        client.sendall(b"x" * 100_000)
        assert response_on(client).status == 302
    assert auth.questions[-1][1].get("Content-Length", "0") == "0"


@pytest.mark.parametrize("session", ["broken", "dies", "hangs"])
def test_failure_of_the_auth_server_refuses_the_request(edge, auth, session):
    response = edge.get("/", "hasty.test" if session == "hangs" else "a.test", f"Cookie: session={session}")

    assert (response.status, response.server) == (503, None)
    assert sum(headers["Cookie"] == "session=hangs" for _, headers in auth.questions) <= 1


def test_auth_server_that_nobody_has_declared_refuses_every_request(edge):
    assert edge.get("/", "orphan.test", SESSION).status == 503
    assert edge.get("/sso/start", "orphan.test", SESSION).server is None


def test_request_waits_for_an_auth_server_that_restarts(edge, auth):
    server = f"set server auth/{auth.address}:{auth.port} state"
    edge.haproxy.ask(f"{server} maint")
    with ThreadPoolExecutor() as pool:
        response = pool.submit(edge.get, "/", "a.test", SESSION)
        until(lambda: "key=auth " in edge.haproxy.ask("show table rosterd:waiting"), "the request waits")
        edge.haproxy.ask(f"{server} ready")
        assert response.result().server


def test_identity_that_does_not_fit_fails_the_request(edge):
    assert edge.get("/", "a.test", "Cookie: session=huge", "X-Fill: " + "x" * 12_000).server is None


def test_token_replaces_the_clients_own_also_in_a_large_request(edge, auth):
    response = edge.get("/", "api.test", "Cookie: session=token", "Authorization: mine", "X-Fill: " + "x" * 13_000)

    assert b"authorization: Bearer " + b"t" * 3500 in response.body
    assert b"mine" not in response.body + edge.get("/", "api.test", SESSION, "Authorization: mine").body
    assert auth.questions[-1][1]["Authorization"] == "mine"
    assert b"mine" in edge.get("/", "open.test", "Authorization: mine").body


def test_many_headers_are_served_or_refused(edge):
    statuses = {edge.get("/", "a.test", SESSION, *["X-A: 1"] * count).status for count in range(80, 100)}

    assert {200, 431} <= statuses <= {200, 400, 431, 500}


def test_login_works_while_clients_have_all_connections(edge):
    with ExitStack() as stack:
        clients = [stack.enter_context(edge.connect()) for _ in range(20)]
        for client in clients:
            edge.send(client, "/", "a.test", SESSION)
        assert [response_on(client).status for client in clients] == [200] * 20


def test_prefix_leads_to_the_auth_server(edge, auth):
    assert edge.get("/sso/callback?code=1", "a.test", "X-Forwarded-Host: lie").status == 302
    path, headers = auth.questions[-1]
    assert (path, headers["X-Forwarded-Host"]) == ("/sso/callback?code=1", "a.test")


@pytest.mark.parametrize("step", ["../", "%2e%2e/", "..%2f", ".%2E%5c", "%252e%252e/", "..;/", "%%/../../"])
def test_dot_segment_is_refused_whatever_the_auth_server_would_say(edge, step):
    for prefix in "/public", "/hooks", "/sso":
        path = f"{prefix}/{step}admin/"
        assert [edge.get(path, host, SESSION).status for host in ("a.test", "api.test", "open.test")] == [400, 400, 200]


def test_other_dots_pass(edge):
    for path in "/compare/a..b", "/..data", "/.well-known/x", "/a%2Fb//c", "/100%25", "/?next=/../a":
        assert edge.get(path, "a.test", SESSION).server, path
    assert edge.get("*", method="OPTIONS").server


def test_password_and_login_are_both_needed_and_no_set_exempts_from_the_password(edge):
    assert edge.get("/", "both.test", credentials()).status == 302
    assert edge.get("/", "both.test", SESSION).status == 401
    assert edge.get("/hooks", "both.test").status == 401
    assert edge.get("/", "both.test", SESSION, credentials()).server


def test_internal_frontend_leads_only_to_the_endpoint_of_an_auth_server(edge):
    def status(service, path):
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(f"\0{edge.settings.proxy.wait_socket.removeprefix('abns@')}.auth".ljust(108, "\0"))
            edge.send(client, path, "a.test", f"Rosterd-Auth: {service}/{2**60}", "X-Forwarded-Host: a.test")
            return response_on(client).status

    assert [status("auth", LOGIN["path"]), status("auth", "/admin"), status("app", LOGIN["path"])] == [302, 503, 503]
