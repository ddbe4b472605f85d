"""`rosterd check` reviews an operator's own file in one run, without a daemon or a running HAProxy."""

import os
import re

import pytest
from click.testing import CliRunner

from rosterd.cli import app
from rosterd.config.review.repeated_writes import GUARD
from testbed.haproxy_process import BINARY, version_under_test
from testbed.loopback import free_address
from tests.support.rendering import extending

FILE = """\
global
    GLOBAL
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
frontend www
    bind ADDRESS:8080
    FRONTEND
    default_backend web
backend web
    BACKEND
{% for server in services["web"].servers %}
    {{ server.line }} check OPTIONS
{% endfor %}
"""
HARMS = "[unequal-weights]", "[tag-without-default]", "[lost-log]"
"""These are errors here, without last good files. scenarios/test_new_harms.py tries that."""
OLD = "server old1 192.0.2.51:3000 check"
BY_SOURCE = "balance source\nhash-type consistent"
STATS = "listen stats\nbind ADDRESS:8404\nstats enable\n"
SLOTS = 'tags = { slots = "[0-9]+", queue = "[0-9]+" }'
CUTTING = "cookie {{ server.node }} on-marked-down shutdown-sessions"


@pytest.fixture
def check(tmp_path):
    """Other tests may listen on the same ports, so the file has an address of its own."""

    def run(template=FILE, keys="", options=(), **places):
        address = free_address()
        template = template.replace("ADDRESS", address)
        for place in "GLOBAL", "FRONTEND", "BACKEND", "OPTIONS":
            template = template.replace(place, places.get(place, ""))
        file, settings = tmp_path / "t.j2", tmp_path / "rosterd.toml"
        file.write_text(template)
        settings.write_text(
            '[policy]\nnetworks = ["192.0.2.0/24"]\n[admin]\nlisten = "127.0.0.1:1"\n'
            f'[proxy]\nbinary = "{BINARY}"\ntemplate_file = "{file}"\n'
            f'http_bind = "{address}:8000"\nstats_bind = "{address}:1936"\n'
            f'master_socket = "{tmp_path}/master.sock"\n[[services]]\nname = "web"\n{keys}\n'
        )
        return CliRunner().invoke(app, ["check", *options, "--settings", str(settings)])

    return run


@pytest.fixture
def warnings(check, tmp_path):
    def of_template(code=0, **case):
        result = check(**case)
        start = re.escape(str(tmp_path / "t.j2"))
        found = re.findall(rf"(?m)^rosterd: (warning|error): {start}(.*)", result.stderr)
        errors = [line for level, line in found if level == "error"]
        assert all(line.endswith(HARMS) for line in errors), errors
        assert result.exit_code == (1 if errors else code), result.output
        return [line for _, line in found]

    return of_template


@pytest.mark.parametrize(
    "case",
    [
        {},
        {"GLOBAL": "zero-warning"},
        {"GLOBAL": "daemon\nhard-stop-after 30s", "BACKEND": "balance leastconn"},
        {"BACKEND": f"{OLD} id 1\nserver old2 192.0.2.52:3000 check id 4", "keys": "weight = 1"},
        {"template": FILE.replace("mode http", "mode http\nretry-on 503").replace("BACKEND", GUARD) + STATS},
        {"BACKEND": f"default-server weight 100 send-proxy\n{OLD}\nserver sorry 192.0.2.52:80 backup no-send-proxy"},
        {"BACKEND": f"{OLD} ssl verify none sni str(a)", "OPTIONS": "ssl verify none sni str(b)", "keys": "weight = 1"},
        {"BACKEND": f"{OLD} send-proxy\nserver old2 192.0.2.52:3001", "keys": "weight = 1"},
        {"BACKEND": "server old1 192.0.2.51 check port 80", "OPTIONS": "port 80", "keys": "weight = 1\nport = 8080"},
        {"BACKEND": OLD, "keys": "weight = 1"},
        {"BACKEND": f"{OLD} weight 100", "keys": "weight = 1\nslow_start_s = 5"},
        {
            "OPTIONS": 'maxconn {{ server.tags.slots or "5" }} {% if server.tags.queue %}'
            "maxqueue {{ server.tags.queue }}{% endif %} rise 5",
            "keys": SLOTS,
        },
        {"OPTIONS": 'maxconn {{ {"": 5, "1": 9}[server.tags.slots] }}', "keys": SLOTS},
        {
            "BACKEND": f"default-server send-proxy-v2\n{OLD} proxy-v2-options ssl\n"
            "server old2 192.0.2.52:3000 check ssl verify none",
            "keys": "weight = 1",
        },
        {"template": FILE + "backend old\nserver a localhost:80\nserver b unix@/run/b\nserver c ipv6@fe::a:80\n"},
        {"template": FILE + "backend old\ndefault-server init-addr none\nserver-template a 2 a.invalid:80\n"},
        {"BACKEND": f"default-server weight 100\n{OLD}\nserver sorry 192.0.2.52:80 weight 1 backup"},
        {
            "FRONTEND": '{% include "rosterd:json-log" %}',
            "keys": "[[services]]\nname = 'db'\nmode = 'tcp'",
            "template": FILE + 'listen db\nbind ADDRESS:5432\nmode tcp\n{% include "rosterd:json-tcp-log" %}\n'
            "{% for server in services.db.servers %}\n{{ server.line }} check\n{% endfor %}\n",
        },
        {
            "template": extending(frontend="http-request deny if METH_TRACE"),
            "keys": "wait_for_server_s = 5\nstatic_servers = ['192.0.2.9:80']",
        },
    ],
)
def test_file_that_is_right_gets_no_warning(warnings, case):
    assert warnings(**case) == []


@pytest.mark.parametrize(
    ("case", "words"),
    [
        ({"BACKEND": OLD}, ["weight 100", "old1 has 1", "`weight = 1`"]),
        ({"BACKEND": f"{OLD} cookie backup"}, ["old1 has 1"]),
        ({"BACKEND": f"default-server backup\n{OLD} no-backup", "OPTIONS": "no-backup"}, ["old1 has 1"]),
        ({"BACKEND": OLD, "keys": "weight = 1\nslow_start_s = 5"}, ["slow_start_s", "write `weight 100` on"]),
        ({"BACKEND": OLD, "keys": "error_limit = 0.5"}, ["error_limit", "write `weight 100` on"]),
        ({"BACKEND": f"{OLD} weight 100", "keys": 'prefer = "zone"'}, ["prefer", "write `weight 200` on"]),
        ({"OPTIONS": "maxconn {{ server.tags.slots }} check", "keys": SLOTS}, [":15:", "takes `check`", "slots or"]),
        ({"BACKEND": "cookie S insert"}, [":13:", "cookie {{ server.node }}"]),
        ({"BACKEND": "cookie S insert", "OPTIONS": "cookie s1"}, [":13:", "same value"]),
        ({"BACKEND": "retry-on all-retryable-errors"}, [":8:", "frontend www", "disable-l7-retry"]),
        ({"GLOBAL": "description ours"}, [":2:", "show-desc"]),
        ({"GLOBAL": "log /nowhere/log local0"}, [":2:", "proxy.syslog_socket"]),
        ({"FRONTEND": '{% include "rosterd:json-log" %}\noption httplog'}, ["option httplog"]),
        ({"BACKEND": f"{OLD}\nuse-server old1 if METH_POST"}, [":14:", "use-server old1"]),
        ({"BACKEND": OLD, "template": FILE.replace(" check ", " ")}, ["differs", "lacks `check`"]),
        ({"BACKEND": f"{OLD} ssl verify none send-proxy-v2"}, [":12:", "lacks `ssl`, `send-proxy-v2`"]),
        ({"BACKEND": f"{OLD} send-proxy\nserver old2 192.0.2.52:3000 check send-proxy-v2"}, ["no PROXY header"]),
        ({"BACKEND": f"{OLD} port 9200", "OPTIONS": "port 9201"}, ["lacks `port 9200`"]),
        ({"BACKEND": OLD, "OPTIONS": "send-proxy"}, ["has `send-proxy`"]),
        ({"BACKEND": f"default-server proto h2 send-proxy\n{OLD} no-send-proxy"}, ["has `send-proxy`,", "none"]),
        ({"BACKEND": "server old1 192.0.2.51"}, ["client's connection", "port 3000"]),
        ({"BACKEND": "server old1 192.0.2.51:+1", "keys": "port = 8080"}, ["client's connection"]),
        ({"BACKEND": OLD, "keys": "port = 80"}, ["`port = 3000`"]),
        ({"BACKEND": "cookie S insert", "OPTIONS": CUTTING, "keys": 'sticky = "cookie"'}, ["drain cuts"]),
        (
            {"BACKEND": f"{OLD}\nserver old2 192.0.2.52:80 backup", "template": FILE.replace("http", "tcp")},
            ["beside old1"],
        ),
        ({"OPTIONS": "backup"}, ["reload", "`backup`"]),
        ({"BACKEND": "acl own src {{ services.web.servers | join(' ', 'address') }}"}, [":13:", "reloads", "`acl`"]),
        ({"keys": 'sticky = "cookie"'}, ["ignores services.sticky"]),
    ],
)
def test_finding_is_a_warning_with_its_place(warnings, case, words):
    found = warnings(**case)
    assert any(all(word in line for word in words) for line in found), found


IDLE = "option idle-close-on-response"
UNCHECKED = FILE.replace("check OPTIONS", "OPTIONS")
BY_NAME = "server-template slot 2 localhost:80"


@pytest.mark.parametrize(
    ("kind", "noted", "right"),
    [
        (
            "moving-slots",
            [{"BACKEND": f"{BY_NAME} init-addr libc,none"}, {"BACKEND": f"default-server init-addr none\n{BY_NAME}"}],
            [{"BACKEND": BY_NAME}, {"BACKEND": f'{BY_NAME} init-addr "${{ROSTERD_INIT_ADDR-last,libc,none}}"'}],
        ),
        (
            "idle-without-timeout",
            [{"FRONTEND": IDLE}, {"template": FILE.replace("mode http", f"mode http\n{IDLE}") + STATS}],
            [{"FRONTEND": f"{IDLE}\ntimeout http-keep-alive 10s"}, {"FRONTEND": f"{IDLE}\nno {IDLE}"}],
        ),
        (
            "unchecked-members",
            [{"template": UNCHECKED, "BACKEND": "option httpchk"}],
            [{"template": UNCHECKED}, {"template": UNCHECKED, "BACKEND": "option httpchk\ndefault-server check"}],
        ),
    ],
)
def test_note_is_given_once_and_not_for_a_file_that_is_right(check, kind, noted, right):
    found = [check(**case).stdout.count(f"[{kind}]") for case in (*noted, *right)]
    assert found == [1] * len(noted) + [0] * len(right)


def test_each_option_that_can_lose_its_value_is_named_once(warnings):
    """Jinja's `default` does not help, since a missing tag is empty."""
    options = "maxconn {{ server.tags.slots }} maxqueue {{ server.tags.queue | default(5) }}"
    queue, slots = warnings(OPTIONS=options, keys=SLOTS)
    assert "`maxqueue` loses its value" in queue
    assert "takes `maxqueue`" in slots


def test_option_behind_a_lost_value_is_not_said_to_be_missing(warnings):
    template = FILE.replace("check OPTIONS", "maxconn {{ server.tags.slots }} check")
    (found,) = warnings(template=template, BACKEND=f"{OLD} weight 100", keys=SLOTS)
    assert "loses its value" in found


def test_lost_value_before_disabled_is_no_error(warnings):
    line = '{{ server.line | replace(" disabled", "") }} maxconn {{ server.tags.slots }} '
    line += '{{ "disabled" if server.state.value == "maint" }}'
    (found,) = warnings(template=FILE.replace("{{ server.line }}", line), keys=SLOTS)
    assert "loses its value" in found


@pytest.mark.parametrize(("weight", "warns"), [(1, True), (100, False)])
def test_static_servers_are_compared_with_the_scaled_weight(check, weight, warns):
    keys = f"weight = {weight}\nslow_start_s = 5\nstatic_servers = ['192.0.2.9:80']\nmatch = {{ role = 'web' }}"
    result = check(template=extending(frontend="http-request deny if METH_TRACE"), keys=keys)
    assert (result.exit_code, "`weight = 100`" in result.stderr) == (0, warns)
    assert "those lines" not in result.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="`haproxy -c` finds it for any other user")
def test_file_that_only_root_can_read_is_named(warnings, tmp_path):
    (tmp_path / "private").mkdir(0o700)
    (tmp_path / "private" / "a.lst").touch(0o644)
    (found,) = warnings(FRONTEND=f"acl a path -f {tmp_path}/private/a.lst\nacl b path -f /etc/passwd")
    assert found.startswith(":10:")


def test_sticky_is_not_ignored_by_a_file_with_its_own_cookie(warnings):
    found = warnings(BACKEND="cookie S insert", OPTIONS="cookie {{ server.node }}", keys='sticky = "cookie"')
    assert [line for line in found if "reload" not in line] == []


def test_shutting_down_sessions_costs_only_a_leave_without_sticky(warnings):
    (found,) = (line for line in warnings(BACKEND="cookie S insert", OPTIONS=CUTTING) if "reload" not in line)
    assert found.endswith("[leave-fails-requests]")


def test_sessions_may_be_shut_down_where_no_client_sticks(warnings):
    assert warnings(OPTIONS="on-marked-down shutdown-sessions") == []


def test_advice_for_a_hash_fits_the_version_and_ends_the_warning(warnings):
    (found,) = warnings(BACKEND=BY_SOURCE)
    advised = found.split("`")[1]
    if version_under_test() >= (3, 0):
        assert "hash-key" in advised
        assert warnings(BACKEND=f"{BY_SOURCE}\n{advised}") == []
    else:
        assert warnings(BACKEND=BY_SOURCE, keys=advised) == []


def test_shipped_sticky_source_is_advised_only_where_it_moves_clients(warnings):
    found = warnings(template=extending(), keys='sticky = "source"')
    assert ["hash-key" in line for line in found] == [True] * (version_under_test() in ((3, 0), (3, 1)))


def test_each_cause_of_reloads_is_named_with_what_they_cut(warnings):
    found = warnings(GLOBAL="hard-stop-after 30s", BACKEND="balance source", OPTIONS="tcp-ut 5s non-stick")
    reloads = [line for line in found if "reload" in line]
    for line, word in zip(reloads, ["hash-type consistent", "tcp-ut", "non-stick", "hard-stop-after 30s"], strict=True):
        assert word in line


@pytest.mark.parametrize(("options", "code"), [("", 0), ("weight 5", 4), ("nonsense", 6)])
def test_each_line_that_prevents_a_start_is_named_also_beside_an_error(warnings, options, code):
    lines = (
        "uid  20000",
        "gid\t20000",
        "stats socket /nowhere/a.sock",
        "stats socket /tmp/a.sock uid 20000",
        "pidfile /a",
    )
    found = warnings(GLOBAL="\n".join(lines), FRONTEND="bind 192.0.2.77:8080", OPTIONS=options, code=code)
    assert [int(line.split(":")[1]) for line in found] == [2, 3, 4, 5, 6, 14]


@pytest.mark.parametrize(
    ("case", "can_start"),
    [
        ({"BACKEND": OLD, "keys": "weight = 100"}, True),
        ({"GLOBAL": "uid 20000"}, False),
        ({"template": extending(), "keys": "mode = 'tcp'\nbind = '192.0.2.77:5432'"}, False),
    ],
)
def test_strict_fails_only_if_haproxy_could_not_start(check, case, can_start):
    result = check(options=["--strict"], **case)
    assert (result.exit_code, "are valid" in result.stdout) == (0 if can_start else 6, can_start), result.output


def test_file_that_cannot_start_is_not_called_valid(check):
    result = check(GLOBAL="uid 20000")
    assert (result.exit_code, "are valid" in result.output) == (0, False)
    assert "will not start" in result.output.splitlines()[-1]


@pytest.mark.parametrize("mode", ["http", "tcp"])
def test_shipped_template_refuses_a_service_that_no_client_can_reach(warnings, mode):
    assert warnings(template=extending(), keys=f'[[services]]\nname = "b"\nmode = "{mode}"', code=3) == []


def test_further_line_of_a_loop_is_no_old_line(warnings):
    further = "\n    server {{ server.name }}-b {{ server.address }}:3001 check send-proxy weight 1"
    cause, _effect = warnings(OPTIONS=further)
    assert "a drain does not reach it" in cause


def test_unknown_algorithm_gets_only_haproxys_own_error(check):
    result = check(BACKEND="balance sideways", keys='balance = "leastconn"\nerror_limit = 0.2')
    place, error, _ = result.output.splitlines()
    assert (result.exit_code, "t.j2:" in place, "balance only supports" in error) == (6, True, True), result.output


@pytest.mark.parametrize(
    ("options", "finding"), [("", "[reload-empties-table]"), ("non-stick", "[join-empties-table]")]
)
def test_table_that_cannot_get_peers_is_a_warning_only_if_a_join_reloads(check, options, finding):
    sticking = "stick-table type ip size 1k\nstick on src"
    assert finding in check(GLOBAL="unix-bind prefix /var/lib/haproxy", BACKEND=sticking, OPTIONS=options).output
    assert finding not in check(BACKEND=sticking, OPTIONS=options).output


@pytest.mark.parametrize(
    ("lines", "is_open"),
    [
        ("peer local {{ proxy.wait_socket }}.peers", True),
        ("bind abns@tables\nserver local", True),
        ("bind {{ proxy.runtime_socket }}.peers mode 600\nserver local", False),
    ],
)
def test_peers_on_an_abstract_socket_are_a_warning(check, lines, is_open):
    sticking = f"stick-table type ip size 1k peers reload\nstick on src\npeers reload\n{lines}"
    result = check(template=f"{FILE}\nbackend sticky\n{sticking}\n", GLOBAL="localpeer local")
    assert (result.exit_code, "[open-peers]" in result.output) == (0, is_open), result.output
