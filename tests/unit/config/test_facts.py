"""The facts of a service come from the rendered file, and from the settings where the file does not tell."""

from dataclasses import asdict

import pytest

from rosterd.config.templates.service_facts import as_checked, assumed_facts
from rosterd.model import Backend
from rosterd.services.liveness import only_connecting
from rosterd.settings import Settings
from tests.support.rendering import EXTENDS, blueprint_of, compile_template, extending
from tests.support.weights import server

COOKIE = "cookie S insert"


def own(*lines, options="check", defaults=("mode http",), after="", head="", **keys):
    """Return the revision of an operator's file with these lines in the backend of the service `web`."""
    loop = f"{{% for server in services.web.servers %}}\n{{{{ server.line }}}} {options}\n{{% endfor %}}"
    text = "\n".join(("global", head, "defaults", *defaults, "backend web", *lines, loop, after, ""))
    return revision_of(text, {"name": "web", **keys}, {"name": "other"})


def revision_of(text, *services, **settings):
    return blueprint_of(Settings.model_validate({"services": services, **settings}), compile_template(text, "test"))


def values(revision):
    facts = asdict(revision.facts["web"])
    return facts | facts.pop("check")


@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"balance": "leastconn", "server_maxconn": 7, "hosts": ["a.test"]},
        {"sticky": "source"},
        {"check": {"type": "connect", "port": 81, "interval_s": 0.3, "fast_interval_s": 0.05, "fall": 5}},
        {"check": {"method": "HEAD", "path": "/up", "host": "b.test", "status": "200,204", "timeout_s": 3}},
        {"mode": "tcp", "bind": ":5432", "check": {"send": "PING", "expect": "PONG"}},
        {"protocol": "h2", "server_tls": {"verify": False}},
    ],
)
@pytest.mark.parametrize("declared", [[], [{"hosts": ["*.example.org"]}]])
def test_shipped_template_has_the_facts_of_the_settings(keys, declared):
    revision = revision_of(EXTENDS, {"name": "web", **keys}, declared=declared)
    assert revision.facts["web"] == assumed_facts(revision.services[0])


def test_own_lines_of_the_shipped_template_for_deploys_do_not_count():
    facts = revision_of(EXTENDS, {"name": "web", "sticky": "cookie"}).facts["web"]
    assert (facts.persistence, facts.ignores_down) == ("cookie", "")


def test_later_change_of_a_service_changes_its_facts():
    revision = revision_of(EXTENDS, {"name": "web"})
    assert values(revision.with_services(only_connecting(revision.table, {"web"})))["name"] == "TCP check"


@pytest.mark.parametrize(
    ("lines", "options", "expected"),
    [
        ((), "check", {"mode": "http", "balance": "", "name": "TCP check", "interval_s": 2, "timeout_s": None}),
        (("mode tcp", "option redis-check"), "check", {"mode": "tcp", "name": "Redis check", "expects": ""}),
        (("option httpchk",), "check port 8081 inter 10s", {"name": "OPTIONS /", "port": 8081, "fast_interval_s": 10}),
        (("default-server inter 500 fall 1 maxconn 9",), "check fall 4", {"interval_s": 0.5, "fall": 4, "maxconn": 9}),
        (("option httpchk /up", "timeout check 1m"), "slowstart 30s", {"timeout_s": 60, "slowstart_s": 30}),
        (("option httpchk GET / HTTP/1.1\\r\\nHost:\\ a.test",), "check", {"host": "a.test", "expects": "200-399"}),
        (
            ("option httpchk", "http-check connect port 9000", "http-check send meth GET uri /up hdr Host a.test"),
            "check port 81",
            {"name": "GET /up", "port": 9000, "host": "a.test"},
        ),
        (("option httpchk", "http-check expect status 200"), "check", {"expects": "200"}),
        (("option httpchk", "http-check expect min-recv 2 ! string down"), "check", {"expects": "! string down"}),
        (("option httpchk", "option tcp-check", "tcp-check connect port 26379"), "check", {"port": 26379}),
        (("balance source",), "check", {"balance": "source", "takes_weights": False}),
        (("balance static-rr", "hash-type consistent"), "check", {"takes_weights": False}),
        (("balance hdr(host)", "hash-type consistent"), "check", {"balance": "hdr(host)", "takes_weights": True}),
        (("balance random(3)",), "check", {"takes_weights": True, "check_follows_settings": False, "is_paced": False}),
    ],
)
def test_file_decides(lines, options, expected):
    found = values(own(*lines, options=options, balance="leastconn", check={"port": 70, "interval_s": 7}))
    assert {key: found[key] for key in expected} == expected


@pytest.mark.parametrize(
    ("lines", "name"),
    [
        ((), "GET /up"),
        (("http-check send hdr Host a.test",), "OPTIONS /"),
        (("http-check expect status 200",), "HTTP check that sends no request"),
        (("http-check disable-on-404",), "GET /up"),
    ],
)
def test_section_with_a_check_rule_inherits_none(lines, name):
    assert values(own(*lines, defaults=("mode http", "option httpchk GET /up")))["name"] == name


@pytest.mark.parametrize(
    ("lines", "options", "expected"),
    [
        ((".if defined(X)", "balance source", ".endif"), "check", {"balance": "leastconn", "takes_weights": True}),
        (('balance "$X"', 'mode "${Y}"'), "check", {"balance": "leastconn", "mode": "http"}),
        ((".if defined(X)", "balance source", ".endif", "balance first"), "check", {"balance": "first"}),
        ((), 'check port "$X" inter "$Y" fall 9', {"port": 70, "interval_s": 7, "fall": 9}),
        ((), 'check "${OPTIONS[*]}"', {"port": 70, "interval_s": 7}),
        ((".if defined(X)", "default-server inter 1s", ".endif"), "check", {"interval_s": 7}),
        ((".if defined(X)", "option redis-check", ".endif"), "check", {"name": "GET /"}),
        ((), "check inter {{ loop.index }}s", {"interval_s": 7, "port": None}),
    ],
)
def test_settings_stand_in_where_the_file_does_not_tell(lines, options, expected):
    found = values(own(*lines, options=options, balance="leastconn", check={"port": 70, "interval_s": 7}))
    assert {key: found[key] for key in expected} == expected


TRACKER = "backend ro\n{% for server in services.web.servers %}\nserver ro-{{ loop.index }} 192.0.2.9:1 "


@pytest.mark.parametrize(
    ("lines", "keys", "by_maintenance"),
    [
        ((COOKIE,), {}, True),
        (("stick on src",), {}, True),
        (("use-server %[req.hdr(x)] if TRUE",), {}, True),
        ((COOKIE, "no option persist"), {"defaults": ("mode http", "option persist")}, True),
        ((), {}, False),
        (("balance source",), {}, False),
        (("stick on src",), {"defaults": ()}, False),
        (("stick on src", 'mode "$MODE"'), {}, False),
        ((COOKIE,), {"defaults": ("mode http", "option persist")}, False),
        ((COOKIE, "force-persist if { src 192.0.2.1 }"), {}, False),
        ((COOKIE, ".if defined(X)", "option persist", ".endif"), {}, False),
        ((COOKIE, "default-server on-marked-down shutdown-sessions"), {}, False),
        ((COOKIE,), {"options": '"${OPTIONS[*]}"'}, False),
        ((COOKIE,), {"after": TRACKER + "track web/{{ server.name }}\n{% endfor %}"}, False),
        ((COOKIE,), {"after": TRACKER + "track other/{{ server.name }}\n{% endfor %}"}, True),
    ],
)
def test_leaver_goes_into_maintenance_only_where_that_helps_and_is_safe(lines, keys, by_maintenance):
    assert own(*lines, **keys).facts["web"].leaves_by_maintenance is by_maintenance


@pytest.mark.parametrize("keys", [{"slow_start_s": 9}, {"error_limit": 0.2}, {"prefer": "zone"}])
def test_weights_stay_with_a_static_algorithm(keys):
    assert not own("balance source", **keys).is_adjusted
    assert own("balance source", "hash-type consistent", **keys).own_weights == {"web"}
    assert own("balance source", panic_ratio=0.5, **keys).is_adjusted


@pytest.mark.parametrize(
    ("options", "factor"),
    [
        ("check inter 2s", 1),
        ("check inter {{ services.web.check.interval_s | int }}s", 2),
        ("check inter {{ 3 * services.web.check.interval_s | int }}s", 2),
    ],
)
def test_only_an_interval_from_the_settings_is_stretched(options, factor):
    many = Backend("web", (server("web-1", ""),) * 600, check_interval_factor=2)
    backends = many, Backend("other", ())
    assert own(options=options).paced(backends, backends)[0].check_interval_factor == factor


def test_own_interval_in_the_shipped_template_is_not_stretched():
    assert revision_of(extending(backend="default-server inter 10s"), {"name": "web"}).unpaced == {"web"}


@pytest.mark.parametrize(
    ("line", "stops"),
    [
        ("hard-stop-after {{ proxy.hard_stop_after_s | int }}s", {"plain": 3600, "short": 5}),
        ('hard-stop-after "$LIMIT"', {"plain": 3600, "short": 5}),
        ("hard-stop-after 1h", {"short": 5}),
        ("", {"short": 5}),
    ],
)
def test_one_services_longer_limit_cuts_no_other_service_of_a_file_with_its_own(line, stops):
    services = {"name": "plain"}, {"name": "short", "hard_stop_after_s": 5}, {"name": "long", "hard_stop_after_s": 7200}
    assert revision_of(f"global\n{line}\nbackend plain\n", *services).earlier_stops() == stops


def test_daemons_own_check_is_that_of_the_file():
    revision = own("option httpchk HEAD /up", "http-check expect status 204", options="check port 8081")
    check = as_checked(revision.services[0], revision.facts["web"]).check
    assert (check.method, check.path, check.port, check.status, check.host) == ("HEAD", "/up", 8081, "204", None)


@pytest.mark.parametrize(("name", "is_read"), [("web", True), ("other", False)])
def test_backend_that_a_rule_reads(name, is_read):
    revision = own(after=f"frontend www\nbind :80\nmonitor fail if {{ nbsrv({name}) lt 1 }}")
    assert revision.facts["web"].is_read_by_rule is is_read
