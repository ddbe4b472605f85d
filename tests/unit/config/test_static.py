"""The steps that make a template's output a file for a plain HAProxy."""

from dataclasses import replace

import pytest

from rosterd.config.static.daemon_lines import needs_of_daemon, without_daemon_lines
from rosterd.config.static.folders import with_plain_paths
from rosterd.config.static.process import process_warnings
from rosterd.config.static.servers import servers_without_traffic, with_full_weights, with_manual_states
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.model import AdminState, Backend, RunningServer
from rosterd.settings import ProxySettings, ServiceSettings

PROXY = ProxySettings()
SEEN = RunningServer("a1", 1, None, 80, 1, AdminState.READY, up=True, checked=True)


@pytest.mark.parametrize(
    ("line", "old", "new", "is_copied"),
    [
        ("bind :443 ssl crt PATH", "/etc/rosterd/local/a.pem", "/etc/haproxy/a.pem", True),
        ("use_backend %[path,map(PATH,web)]", "/etc/rosterd/local.map", "/etc/haproxy/local.map", True),
        ('crt-base "${CERTS-PATH}"', "/etc/rosterd", "/etc/haproxy", True),
        ("external-check command PATH", "/var/lib/rosterd/ping", "/var/lib/haproxy/ping", True),
        ("stats socket unix@PATH mode 660", "/run/rosterd/admin.sock", "/run/haproxy/admin.sock", False),
        ("server a PATH", "/var/run/rosterd/a.sock", "/run/haproxy/a.sock", False),
        ("log PATH len 12000 local0", "/run/node/syslog.sock", "/dev/log", False),
    ],
)
def test_path_leaves_rosterds_folders_and_is_named(line, old, new, is_copied):
    text, (warning,) = with_plain_paths(line.replace("PATH", old))
    assert text == line.replace("PATH", new)
    assert (old in warning, new in warning, warning.startswith("copy")) == (True, True, is_copied)


@pytest.mark.parametrize("line", ["crt-base /srv/etc/rosterd", "bind /run/node-app/a.sock", "daemon # /etc/rosterd/a"])
def test_other_path_stays(line):
    assert with_plain_paths(line) == (line, [])


@pytest.mark.parametrize("path", [PROXY.hosts_file, PROXY.tls_dir / "sites", PROXY.wait_script, PROXY.auth_script])
def test_file_of_the_daemon_is_a_need_unless_in_a_comment(path):
    assert len(list(needs_of_daemon(f'keyword "{path}"', PROXY))) == 1
    assert not list(needs_of_daemon(f"keyword # {path}", PROXY))


def test_only_the_daemons_lines_go():
    text = "global\ndescription {}\nserver-state-file {}\nstats-file {}\ndefaults\nload-server-state-from-file global\n"
    of_daemon = text.format("rosterd:01", PROXY.server_state_file, PROXY.counters_file)
    own = text.format("ours", "/srv/state", "/srv/counters")
    assert without_daemon_lines(of_daemon, PROXY).text == "global\ndefaults\n"
    assert without_daemon_lines(own, PROXY).text == own


@pytest.mark.parametrize(
    ("options", "state", "is_member", "added"),
    [
        ("check", "maint", False, " disabled"),
        ("weight 5", "drain", True, " weight 0"),
        ("weight 0", "ready", True, ""),
        ("disabled", "ready", False, " enabled"),
        ("disabled", "drain", False, " enabled weight 0"),
        ("disabled", "ready", True, ""),
    ],
)
def test_manual_state_is_written_before_the_comment(options, state, is_member, added):
    line, running = f"backend b\n  server a1 a:80 {options}", {"b": {"a1": replace(SEEN, state=AdminState(state))}}
    edited = with_manual_states(f"{line} # {options}", running, {("b", "a1")} if is_member else ())
    assert edited.text == f"{line}{added} # {options}"


@pytest.mark.parametrize(
    ("line", "unresolved", "warnings"), [("server a1", True, 0), ("server-template a 2", False, 1)]
)
def test_maintenance_that_is_not_the_lines_is_not_written(line, unresolved, warnings):
    text, seen = f"backend b\n{line} a:80", replace(SEEN, state=AdminState.MAINT, unresolved=unresolved)
    edited = with_manual_states(text, {"b": {"a1": seen}}, ())
    assert (edited.text, len(edited.warnings)) == (text, warnings)


@pytest.mark.parametrize(("slow_start_s", "expected"), [(0, [1, 4, 0]), (5, [25, 100, 0])])
def test_weights_are_those_that_haproxy_runs(slow_start_s, expected):
    backend = Backend("b", tuple(SAMPLES[0].with_weight(weight) for weight in (1, 4, 0)))
    scaled = with_full_weights(backend, ServiceSettings(name="b", weight=1, slow_start_s=slow_start_s))
    assert [server.weight for server in scaled.servers] == expected


@pytest.mark.parametrize(
    ("lines", "named"),
    [
        ("userlist a\nuser rosterd password $6$salt$hash", "\n    user haproxy\n    group haproxy"),
        ("uid 99\nstats socket /run/a group rosterd", "`group haproxy`"),
        ('user a\nsetenv B 1\nnode "$A$B${HAPROXY_LOCALPEER}"\n.if defined(C)\n.endif', "variables A, C:"),
    ],
)
def test_what_the_unit_has_provided_is_named(lines, named):
    (warning,) = process_warnings(f"global\n{lines}\n")
    assert named in warning


@pytest.mark.parametrize(("options", "state"), [("weight 0", "drained"), ("weight 0 disabled", "disabled")])
def test_server_without_traffic_is_called_what_its_line_shows(options, state):
    (warning,) = servers_without_traffic(f"backend b\nserver a a:80 {options}")
    assert f"b/a is {state}" in warning
