"""Each key of docs/reference/access.md in a real HAProxy. scenarios/test_access.py tries every way in."""

import gzip
import json
import re
import socket
import ssl
import threading
import time
from collections import Counter
from contextlib import closing, contextmanager, suppress
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from click.testing import CliRunner

from rosterd.cli.commands import app
from rosterd.config.editing.rule_files import MAX_PAGE_BYTES, ignored_heads
from rosterd.proxy.runtime_api.refusals import SHOW_REFUSED, refusals_in
from testbed.authority import authority
from testbed.balancer import HAPROXY_HOME
from testbed.loopback import free_address, free_port
from testbed.web_server import WebServer
from tests.support.rendering import extending
from tests.support.rules import SHA_512, SLOWEST_RATE, Edge, avoid_refill, credentials, response_on, served_by

PROXY = "127.0.0.9"
PAGE = b"<p>Some text that compresses well.</p>\n" * 2000
BCRYPT_OF_72_X = "$2y$04$QMQ3ijAHQeRjzdWdWZR22./ZJEhQi1oHhNIVr4w1S2/dyUpi/ah5m"
"""bcrypt reads only the first 72 bytes of a password."""

FRAGMENTS_OF_0_3 = {
    "access": """{% for service in rule_sets if service.basic_auth_file %}
    http-request deny deny_status 401 if {{ service.rules }} !{ http_auth({{ service.rules }}) }
{% endfor %}
""",
    "tables": """backend rosterd:refused
    stick-table type string len 80 size 50k store conn_cnt
backend rosterd:clients
    stick-table type string len 112 size 100k expire 1d store gpt0
{% for service in rule_sets if service.basic_auth_file %}
userlist {{ service.rules }}
{% for name, hash in service.basic_auth_file.users %}
    user {{ name }} password {{ hash }}
{% endfor %}
{% endfor %}
""",
}
"""The lines by which each of the two fragments depended on the other."""


@pytest.fixture(scope="module")
def webs():
    started = [WebServer.start() for _ in range(2)]
    yield started
    for each in started:
        each.kill()


@pytest.fixture
def edge(tmp_path):
    made = Edge(tmp_path)
    yield made
    made.haproxy.stop()


class _Site(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        if self.path == "/events":
            self.send_header("Content-Type", "text/event-stream")
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            self.wfile.write(b"9\r\ndata: 1\n\n\r\n")
            with suppress(ConnectionResetError):
                self.rfile.read(1)  # until the client has left
        elif "X-Go-To" in self.headers:
            self.send_header("Location", self.headers["X-Go-To"])
            self.send_header("Content-Length", "0")
            self.end_headers()
        else:
            self.send_header("Content-Type", "text/html; charset=utf-8")
            self.send_header("Content-Length", str(len(PAGE)))
            self.flush_headers = lambda: None  # head and body in one write, which fills HAProxy's buffer
            self.end_headers()
            self.wfile.write(b"".join(self._headers_buffer) + PAGE)
        self.close_connection = True

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass


@contextmanager
def site():
    with ThreadingHTTPServer((free_address(), 0), _Site) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        server.address, server.port = server.server_address
        yield server
        server.shutdown()


def test_password_of_each_kind_opens_and_can_be_kept_from_the_servers(edge, webs):
    rules = {"basic_auth_file": edge.users, "request_headers": {"Authorization": ""}}
    edge.start(served_by(webs[0], name="app", **rules))
    refused = edge.get()
    assert (refused.status, refused.headers["www-authenticate"]) == (401, 'Basic realm="app", charset="UTF-8"')
    for user in "ada", "bob":
        passed = edge.get("/", "a.test", credentials(user))
        assert (passed.status, b"uthorization" in passed.body) == (200, False)
    wrong = credentials(password="Secret"), credentials("eve"), credentials(password=""), "Authorization: Basic !"  # noqa: S106
    assert {edge.get("/", "a.test", each).status for each in wrong} == {401}
    assert refusals_in(edge.haproxy.ask(SHOW_REFUSED)) == {("app", "basic_auth"): 5}


def test_password_that_the_command_sets_opens(edge, webs):
    for user, password in ("ada", "first"), ("eve", "a: b\u00e4"), ("ada", "second"):
        assert CliRunner().invoke(app, ["passwd", str(edge.users), user], f"{password}\n").exit_code == 0
    written = edge.users.read_text()
    for user, password in ("ada", ""), ("ada", "two\nlines"), ("ada", "x" * 256), ("a:b", "secret"):
        assert CliRunner().invoke(app, ["passwd", str(edge.users), user], password).exit_code == 1
    assert edge.users.read_text() == written

    edge.start(served_by(webs[0], name="app", basic_auth_file=edge.users))
    logins = ("ada", "second"), ("eve", "a: b\u00e4"), ("bob", "secret"), ("ada", "first")
    assert [edge.get("/", "a.test", credentials(*each)).status for each in logins] == [200, 200, 200, 401]


def test_prefix_is_restored_in_redirects(edge):
    locations = {
        "/login?to=/x": "/app/login?to=/x",
        "/": "/app/",
        "/apple": "/app/apple",
        "http://a.test:8080/login": "http://a.test:8080/app/login",
        "https://a.test": "https://a.test/app/",
    }
    unchanged = "/app/login", "/app", "login", "//b.test/x", "https://a.test.example/x", "http://a.test:80/app/x"
    locations |= {each: each for each in unchanged}
    with site() as server:
        edge.start(
            served_by(server, name="app", paths=["/app"], strip_path=True, restore_prefix=True),
            served_by(server, name="api", paths=["/api"], strip_path=True),
        )
        found = {each: edge.get("/app/x", "a.test", f"X-Go-To: {each}").headers["Location"] for each in locations}
        assert found == locations
        assert edge.get("/api", "a.test", "X-Go-To: /login").headers["Location"] == "/login"

    moved = edge.get("/app"), edge.get("/app?a=/b"), edge.get("/app", method="DELETE")
    assert [(each.status, each.headers["Location"]) for each in moved] == [
        (301, "/app/"),
        (301, "/app/?a=/b"),
        (308, "/app/"),
    ]


def test_overlong_password_is_refused_although_its_hash_would_match(edge, webs):
    edge.users.write_text(f"ada:{BCRYPT_OF_72_X}\n")
    edge.start(served_by(webs[0], name="app", basic_auth_file=edge.users))
    statuses = [edge.get("/", "a.test", credentials(password="x" * length)).status for length in (255, 256, 500)]
    assert statuses == [200, 401, 401]


@pytest.mark.parametrize("limit", [{}, {"rate_limit_per_s": 1000}])
def test_client_that_guesses_passwords_has_to_wait_and_locks_nobody_out(edge, webs, limit):
    def status(user, password, source="127.0.0.1"):
        return edge.get("/", "a.test", credentials(user, password), source=source).status

    edge.start(served_by(webs[0], name="app", basic_auth_file=edge.users, **limit))
    assert {status("ada", "outdated") for _ in range(20)} == {401}
    assert status("ada", "secret") == 200
    guesses = Counter(status("bob", f"guess {number}") for number in range(60))
    assert guesses.keys() == {401, 429}
    assert 9 <= guesses[401] < 30
    assert status("ada", "secret") == status("bob", "secret", "127.0.0.2") == 200


def test_services_share_a_file_and_a_login_opens_no_other(edge, webs, tmp_path):
    def status(host):
        return edge.get("/", host, credentials()).status

    other = tmp_path / "Users"
    other.write_text(f"ada:{BCRYPT_OF_72_X}\n")
    files = {"a": edge.users, "b": other, "c": edge.users}
    edge.start(
        *(
            served_by(webs[0], name=name, hosts=[name], basic_auth_file=file, allow=["127.0.0.1", f"10.0.0.{number}"])
            for number, (name, file) in enumerate(files.items())
        )
    )
    assert list(map(status, "abcabc")) == [200, 401, 200] * 2
    assert edge.get("/", "c", credentials(), source="127.0.0.2").status == 403
    assert edge.haproxy.config.read_text().count(SHA_512) == 1


@pytest.mark.parametrize("fragment", ["access", "tables"])
def test_copy_of_a_released_fragment_works_beside_the_new_ones(edge, webs, fragment):
    outline = (HAPROXY_HOME / "template" / "shipped.cfg.j2").read_text()
    template = outline.replace(f'{{% include "rosterd:{fragment}" %}}\n', FRAGMENTS_OF_0_3[fragment])
    keys = {"basic_auth_file": edge.users}
    limited = served_by(webs[0], name="b", hosts=["b"], rate_limit_per_s=0.01, rate_limit_burst=2, **keys)
    edge.start(served_by(webs[0], name="app", **keys), limited, template=template)
    for host in "a.test", "b":
        assert [edge.get("/", host, credentials(user)).status for user in ("eve", "ada")] == [401, 200]


def test_no_cache_keeps_an_error_of_haproxy(edge, webs):
    def caching(*request):
        response = edge.get(*request)
        return response.status, [response.headers[name] for name in headers]

    headers = {"Cache-Control": "max-age=9999", "CDN-Cache-Control": "max-age=9999", "Expires": "never"}
    keys = {"response_headers": headers}
    hasty = served_by(webs[0], name="hasty", hosts=["hasty.test"], server_timeout_s=0.5, **keys)
    denies = extending(frontend="    http-request deny deny_status 410 if { path /gone }")
    edge.start(served_by(webs[0], name="app", **keys), hasty, template=denies, last_server_grace_s=0.1)
    never = ["no-store", None, None]
    webs[0].fail_some()
    of_server = [caching() for _ in range(3)]
    webs[0].fail_none()
    assert sorted(of_server) == [(status, [*headers.values()]) for status in (200, 200, 500)]
    assert [caching(path) for path in ("/die", "/gone")] == [(502, never), (410, never)]
    assert caching("/hold", "hasty.test") == (504, never)
    edge.haproxy.ask(f"set server app/{webs[0].address}:{webs[0].port} state maint")
    assert caching() == (503, never)


def test_maintenance_page_is_shared_and_served_without_its_http_head(edge, tmp_path):
    page = tmp_path / "503.http"
    page.write_bytes(b"HTTP/1.0 503 Service Unavailable\r\nContent-Type: text/html\r\n\r\n<p>Back at: nine</p>\r\n")
    keys = {"maintenance": True, "maintenance_file": page}
    edge.start({"name": "app", **keys}, {"name": "b", "hosts": ["b"], "allow": ["127.0.0.1"], **keys})
    assert edge.get().body == edge.get("/", "b").body == b"<p>Back at: nine</p>\n"
    assert edge.haproxy.config.read_text().count("Back at") == 1
    assert [str(page) in warning for warning in ignored_heads(edge.settings)] == [True]


def test_password_file_without_users_lets_nobody_in(edge, webs):
    edge.users.write_text("")
    edge.start(served_by(webs[0], name="app", basic_auth_file=edge.users))
    assert {edge.get("/", "a.test", each).status for each in (credentials(), credentials("", ""), "A: b")} == {401}


def test_rate_limit_allows_a_burst_for_each_client_and_service(edge, webs):
    def statuses(requests, client, host="a.test"):
        return Counter(edge.get("/", host, f"X-Forwarded-For: {client}", source=PROXY).status for _ in range(requests))

    services = (served_by(webs[0], name=name, hosts=[f"{name}.test"], rate_limit_per_s=SLOWEST_RATE) for name in "ab")
    edge.start(*services, trusted_proxies=[PROXY])
    avoid_refill()
    assert statuses(105, "2001:db8::1") == {200: 100, 429: 5}
    assert statuses(1, "2001:db8::ffff:2") == {429: 1}
    assert (
        statuses(1, "2001:db8:0:1::1") == statuses(1, "192.0.2.1") == statuses(1, "2001:db8::1", "b.test") == {200: 1}
    )
    assert edge.get("/", "a.test", "X-Forwarded-For: 2001:db8::1", source=PROXY).headers["retry-after"] == "100"


def test_rate_limit_counts_wrong_passwords_but_not_the_challenge(edge, webs):
    limit = {"rate_limit_per_s": SLOWEST_RATE, "rate_limit_burst": 2}
    edge.start(served_by(webs[0], name="app", basic_auth_file=edge.users, **limit))
    avoid_refill()
    sent = "A: b", "A: b", "A: b", credentials(), credentials("eve"), credentials()
    assert [edge.get("/", "a.test", each).status for each in sent] == [401, 401, 401, 200, 401, 429]


def test_client_that_keeps_trying_gets_its_rate(edge, webs):
    edge.start(served_by(webs[0], name="app", rate_limit_per_s=20, rate_limit_burst=3))
    began, passed = time.monotonic(), 0
    with edge.connect() as client:
        while passed < 13 and time.monotonic() < began + 30:
            edge.send(client)
            passed += response_on(client).status == 200
    assert passed == 13
    assert time.monotonic() - began > 9 / 20


@pytest.mark.parametrize(
    ("forwarded", "client"),
    [
        ([], PROXY),
        (["192.0.2.1"], "192.0.2.1"),
        (["203.0.113.9, 192.0.2.1, 10.1.1.1"], "192.0.2.1"),
        (["203.0.113.9", "192.0.2.1:5000,10.1.1.1", "10.2.2.2"], "192.0.2.1"),
        (["[2001:db8::1]:5000"], "2001:db8::1"),
        (["::ffff:192.0.2.1"], "192.0.2.1"),
        (["10.2.2.2, 10.1.1.1"], "10.2.2.2"),
        (["10.2.2.2, unknown"], "0.0.0.0"),  # noqa: S104
        (['10.2.2.2, ", 192.0.2.1'], "0.0.0.0"),  # noqa: S104
        (["192.0.2.1" + ", 10.1.1.1" * 4], "192.0.2.1"),
        (["192.0.2.1" + ", 10.1.1.1" * 5], "0.0.0.0"),  # noqa: S104
    ],
)
def test_client_is_the_last_address_that_is_no_trusted_proxy(behind_proxy, forwarded, client):
    headers = [f"X-Forwarded-For: {each}" for each in forwarded]
    assert behind_proxy.get("/", "a.test", *headers, source=PROXY).headers["client"] == client
    assert behind_proxy.get("/", "a.test", *headers, source="127.0.0.8").headers["client"] == "127.0.0.8"


@pytest.fixture(scope="module")
def behind_proxy(tmp_path_factory):
    made = Edge(tmp_path_factory.mktemp("edge"))
    echo = extending(frontend="    http-request return status 200 hdr client %[var(txn.client)]")
    made.start({"name": "app"}, template=echo, trusted_proxies=[PROXY, "10.0.0.0/8"])
    yield made
    made.haproxy.stop()


def test_sticky_source_follows_the_client_on_one_connection_of_a_proxy(edge, webs):
    def through_proxy(address):
        edge.send(client, "/", "a.test", f"X-Forwarded-For: {address}")
        response = response_on(client)
        assert f"peer: {PROXY}\r".encode() in response.body
        return response.server

    servers = [f"{web.address}:{web.port}" for web in webs]
    peer = extending(backend="    http-request set-header peer %[src]")
    edge.start({"name": "app", "static_servers": servers, "sticky": "source"}, template=peer, trusted_proxies=[PROXY])
    addresses = [f"127.0.7.{number}" for number in range(1, 41)]
    with edge.connect(PROXY) as client:
        found = list(map(through_proxy, addresses))
    assert found == [edge.get(source=address).server for address in addresses]
    assert set(found) == {web.address for web in webs}


def test_allow_of_a_tcp_service(edge, webs):
    def ask(source):
        with socket.create_connection(bind, 30, (source, 0)) as client:
            edge.send(client)
            return response_on(client).status

    bind = edge.haproxy.address, free_port(edge.haproxy.address)
    edge.start(served_by(webs[0], name="db", mode="tcp", bind=f"{bind[0]}:{bind[1]}", allow=["127.0.0.2"]))
    assert ask("127.0.0.2") == 200
    with pytest.raises(ConnectionError):
        ask("127.0.0.3")
    assert refusals_in(edge.haproxy.ask(SHOW_REFUSED)) == {("db", "allow"): 1}


def test_old_name_is_redirected_with_path_query_and_the_headers_of_its_service(edge, webs):
    def moved(*arguments, **options):
        response = edge.get(*arguments, **options)
        return response.status, response.headers["location"], response.headers["x-a"]

    keys = {"hosts": ["A.test", "b.test"], "redirect_from": ["WWW.a.test"], "response_headers": {"X-A": "1"}}
    others = served_by(webs[1], name="others", hosts=["*.a.test"])
    edge.start(served_by(webs[0], name="app", allow=["10.0.0.0/8"], **keys), others, trusted_proxies=[PROXY])
    assert moved("/x%20y?z=/1", "www.A.test.") == (301, "http://a.test/x%20y?z=/1", "1")
    assert moved("//evil.test/", "www.a.test:81", method="POST") == (308, "http://a.test:81//evil.test/", "1")
    assert moved("/", "www.a.test", "X-Forwarded-Proto: https", source=PROXY)[1] == "https://a.test/"
    assert edge.get("/", "x.a.test").server == edge.get("/.well-known/acme-challenge/a", "www.a.test").server


def test_header_values_stay_text(edge, webs):
    values = ["%[src] %ci 100% %%", "a  'b' \"c\" \\n \\", "# ${HOME} $1", "if", "}}{{ {% #@ x"]
    headers = {f"x-{number}": value for number, value in enumerate(values)}
    keys = {"request_headers": headers | {"Cookie": ""}, "response_headers": headers | {"x-backend-ip": ""}}
    edge.start(served_by(webs[0], name="app", allow=["127.0.0.1"], **keys), served_by(webs[0], name="b", hosts=["b"]))
    passed = edge.get("/", "a.test", "Cookie: a=b", "X-0: forged")
    received = dict(line.split(": ", 1) for line in passed.body.decode().split("\r\n")[1:-2])
    assert (headers.items() <= received.items(), "cookie" in received, passed.server) == (True, False, None)
    edge.haproxy.ask(f"set server app/{webs[0].address}:{webs[0].port} state maint")
    for response, status in (passed, 200), (edge.get(source="127.0.0.2"), 403), (edge.get(), 503):
        assert (response.status, [response.headers[name] for name in headers]) == (status, values)
    assert edge.get("/", "b").headers["x-0"] is None


def test_long_headers_fit_into_a_large_response_and_the_largest_maintenance_page(edge, tmp_path):
    page = tmp_path / "page.html"
    page.write_text("<p>Zurück um 9 'Uhr' # 100% \\n \"${A}\"\t\n\n".ljust(MAX_PAGE_BYTES - 1, "x"), encoding="utf-8")
    keys = {
        "response_headers": {"Content-Security-Policy": "x" * 3950, "Cache-Control": "max-age=60"},
        "maintenance_file": page,
    }
    with site() as server:
        edge.start(served_by(server, name="app", **keys), {"name": "b", "hosts": ["b"], "maintenance": True, **keys})
        assert {edge.get().body for _ in range(10)} == {PAGE}
    closed = edge.get("/", "b")
    assert (closed.status, closed.body, closed.headers["retry-after"]) == (503, page.read_bytes(), "60")
    assert len(closed.headers["content-security-policy"]) == 3950
    assert closed.headers["cache-control"] == "no-store"


def test_compression_holds_on_the_canary_and_spares_events(edge):
    with site() as server:
        canary = served_by(server, name="new", canary_of="app", canary_percent=100)
        edge.start(served_by(server, name="app", compress=True), canary, served_by(server, name="b", hosts=["b"]))
        packed = edge.get("/", "a.test", "Accept-Encoding: gzip")
        assert (gzip.decompress(packed.body), packed.headers["vary"]) == (PAGE, "Accept-Encoding")
        assert edge.get().body == edge.get("/", "b", "Accept-Encoding: gzip").body == PAGE
        with edge.connect() as client:
            edge.send(client, "/events", "a.test", "Accept-Encoding: gzip")
            assert b"data: 1\n" in iter(client.makefile("rb").readline, b"")


def test_rules_that_only_the_next_worker_knows_close_the_service(edge, webs):
    edge.start(served_by(webs[0], name="app"), served_by(webs[0], name="b", hosts=["b"], allow=["127.0.0.1"]))
    edge.haproxy.ask(f"add map {edge.settings.proxy.hosts_file} app:RULES rules:new")
    assert edge.get().status == 503


@pytest.mark.parametrize("form", ["text", "json"])
def test_access_log_has_the_client_or_else_the_peer(edge, tmp_path, form):
    def logged_client():
        line = log.recv(65536).decode().partition("]: ")[2]
        return json.loads(line)["client"] if form == "json" else line.partition(":")[0]

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
        log.bind(str(tmp_path / "log"))
        log.settimeout(30)
        keys = {"syslog_socket": str(tmp_path / "log"), "access_log_format": form, "trusted_proxies": [PROXY]}
        edge.start({"name": "app", "allow": ["10.0.0.0/8"]}, **keys)
        assert edge.get("/", "a.test", "X-Forwarded-For: 10.0.0.1, 192.0.2.1", source=PROXY).status == 403
        assert logged_client() == "192.0.2.1"
        assert edge.get("/", "a.test", "no header", source=PROXY).status == 400
        assert logged_client() == PROXY


def test_old_name_needs_one_redirect_from_http(edge, tmp_path):
    for name in "default.pem", "sites/a.pem":
        (tmp_path / "haproxy.cfg.tls" / name).parent.mkdir(exist_ok=True)
        (tmp_path / "haproxy.cfg.tls" / name).write_bytes(authority().issue("a.test").bundle)
    port = free_port(edge.haproxy.address)
    tls = {"certificates": tmp_path, "bind": f"{edge.haproxy.address}:{port}", "acme_challenge": "127.0.0.1:1"}
    tls["hsts_max_age_s"] = 60
    keys = {"hosts": ["a.test"], "redirect_from": ["www.a.test"], "allow": ["10.0.0.0/8"], "maintenance": True}
    edge.start({"name": "app", **keys}, sections={"tls": tls})
    assert edge.get("/x?y", "www.a.test").headers["location"] == "https://a.test/x?y"
    assert edge.get("/x", "www.a.test:81").headers["location"] == f"https://a.test:{port}/x"
    unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
    with closing(HTTPSConnection(edge.haproxy.address, port, context=unverified, timeout=60)) as client:
        client.request("GET", "/", headers={"Host": "www.a.test"})
        with client.getresponse() as response:
            assert (response.status, response.headers["strict-transport-security"]) == (301, "max-age=60")
    for host in "a.test", "www.a.test":
        edge.get("/.well-known/acme-challenge/token", host)
    assert re.search(r"(?m)^acme-challenge,BACKEND,(\d*,){5}2,", edge.haproxy.ask("show stat"))
