"""Each kind of finding of `rosterd check` occurs, and the options for CI decide on the exit code.

One run has many kinds, since each run starts several processes. `integration/test_review.py` tries single rules.
"""

import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from rosterd.config.review.kinds import Kind
from testbed.balancer import Balancer
from testbed.haproxy_process import version_under_test
from tests.support.certificate import Certificate
from tests.support.mounting import with_mounts
from tests.support.own_file import HEAD, PLAIN, backend, findings_in
from tests.support.rendering import extending

OF_SERVERS = {
    *("repeated-write", "second-writer", "unequal-weights", "different-options", "different-port", "fixed-use-server"),
    *("server-host-name", "tag-without-default", "missing-cookie", "drain-cuts-requests", "unstable-hash"),
    *("join-reloads", "no-connection-reuse", "no-health-check", "join-empties-table"),
}
OF_FACTS = {"leave-fails-requests", "static-weights", "contradicted-setting"}
OF_OTHER_LINES = {
    *("cannot-start", "missing-address", "lost-log", "own-state-file", "own-description", "json-log-replaced"),
    *("ignored-line", "haproxy-warning", "join-fails", "ignored-setting", "slow-render"),
    *("moving-slots", "idle-without-timeout", "unchecked-members", "usesrc-fails", "reload-empties-table"),
}
OF_SETTINGS = {
    *("overridden-setting", "ignored-variable", "deprecated-name", "doubtful-value", "ambiguous-port", "open-gossip"),
    *("maintenance-headers", "misread-receiver", "missing-certificate", "expiring-certificate"),
    "outdated-route-test",
}
OF_MACHINE = {"port-taken", "port-shared", "stale-mount"}
STICKING = "stick-table type ip size 1k", "stick on src"
WITHOUT_OUR_PEERS = "unix-bind prefix /var/lib/haproxy"
IN_OTHER_FILES = {"closed-check-port", "missing-secret", "open-peers"}
ERRORS = {
    "invalid-settings": (3, "proxy.retries", {"proxy": {"retries": -1}}),
    "invalid-template": (4, ".j2:2", {"template": "global\n{{ nothing }}\n"}),
    "haproxy-refuses": (6, ".j2:2", {"template": f"global\nnonsense\n{PLAIN}"}),
    "haproxy-unusable": (6, "proxy.binary", {"proxy": {"binary": "/nowhere/haproxy"}}),
    "state-format": (9, "proxy.state_dir", {"format": "999"}),
    "check-failed": (2, "check", {"options": ["--accept", "invalid-settings"]}),
}


@pytest.fixture
def balancer(tmp_path):
    """Only its files are used."""
    with Balancer(tmp_path) as made:
        del made.settings["proxy"]["stats_bind"]  # most files here lack that listener, which would be a note
        made.write_settings()
        yield made


def ids_of(balancer):
    return findings_in(balancer.daemon.command("check", "--json")).keys()


def test_each_kind_has_a_case():
    assert {kind.id for kind in Kind} == {
        *OF_SERVERS,
        *OF_FACTS,
        *OF_OTHER_LINES,
        *OF_SETTINGS,
        *OF_MACHINE,
        *ERRORS,
    } | IN_OTHER_FILES


def test_findings_about_servers(balancer):
    nodes = {"name": "nodes", "sticky": "cookie", "tags": {"slots": "[0-9]+"}}
    balancer.write_settings({"services": [nodes, {"name": "db", "mode": "tcp"}, {"name": "grpc"}]})
    old = "server old old.invalid:80 check init-addr last", "use-server old if METH_POST"
    options = "on-marked-down shutdown-sessions maxconn {{ server.tags.slots }} tfo"
    balancer.edit_template(
        f"global\n{WITHOUT_OUR_PEERS}\n{HEAD}"
        + backend("nodes", "retry-on 503", "cookie S insert", *old, options=options)
        + backend("db", "mode tcp", "balance source", "server a 192.0.2.8:3000", "server b 192.0.2.9:3000 backup")
        + backend("grpc", "timeout server 1h", *STICKING, options="proto h2")
    )
    mended = {"no-connection-reuse"} if version_under_test() >= (2, 8) else set()
    assert ids_of(balancer) == (OF_SERVERS - mended) | {"haproxy-refuses"}


def test_findings_about_what_the_file_overrules(balancer):
    balancer.write_settings({"services": [{"name": "nodes", "error_limit": 0.2, "balance": "leastconn"}]})
    balancer.edit_template(HEAD + backend("nodes", "balance static-rr", "stick on src", "option persist"))
    found = findings_in(balancer.daemon.command("check", "--json"))
    assert found.keys() >= OF_FACTS
    assert found["leave-fails-requests"]["place"].endswith(".j2:12")

    balancer.edit_template(HEAD + backend("nodes", "balance leastconn", "cookie S insert dynamic"))
    assert OF_FACTS.isdisjoint(ids_of(balancer))


def test_findings_about_other_lines(balancer):
    balancer.write_settings({"proxy": {"max_headers": 200}})
    balancer.edit_template('{% extends "base.j2" %}\n{% block unknown %}{% endblock %}\n')
    (balancer.directory / "base.j2").write_text(
        "global\nuid 20000\nlog /nowhere/log local0\ndescription ours\nserver-state-file /dev/null\n"
        f"{WITHOUT_OUR_PEERS}\n{HEAD}"
        'bind 192.0.2.77:8080\n{% include "rosterd:json-log" %}\noption httplog\noption idle-close-on-response\n'
        + backend("nodes", "option httpchk", "# {{ 1 // (4 - services.nodes.servers | length) }}")
        + "{% block more %}{% endblock %}\nbackend other\nserver a 192.0.2.8:80\n"
        + "\n".join((*STICKING, "source 0.0.0.0 usesrc clientip\n"))
        + "server-template slot 2 localhost:80 init-addr libc,none\n"
    )
    assert ids_of(balancer) == OF_OTHER_LINES | {"no-health-check"}


def test_findings_about_settings(balancer, tmp_path):
    page, certificates = tmp_path / "page.html", tmp_path / "certificates"
    page.write_text("HTTP/1.1 503 Unavailable\r\nContent-Type: text/html\r\n\r\n<p>Soon</p>\n")
    certificates.mkdir()
    Certificate.make(certificates, "a.test", balancer.address)
    first = {"name": "a", "hosts": ["a.test"], "match": {"role": "web", "x": "1,2"}, "maintenance_file": str(page)}
    second = {"name": "b", "hosts": ["b.test"], "match": {"role": "web", "y": "1"}, "port": 81}
    stats_bind = f"{balancer.address}:1936"
    balancer.write_settings(
        {
            "services": [first, second],
            "proxy": {"retries": 2, "retry": "safe", "stats_bind": stats_bind, "unrouted": "first_service"},
            "policy": {"networks": []},
            "tls": {"certificates": str(certificates), "bind": f"{balancer.address}:8443"},
            "notify": {"urls": ["ntfy://127.0.0.1:1"]},
        }
    )
    balancer.edit_template(extending(frontend="http-request deny if !{ var(txn.service) -m found }"))
    balancer.daemon.environ = {"ROSTERD_PROXY__RETRIES": "3", "ROSTERD_PORT": "tcp://127.0.0.1:80"}
    balancer.agent.start()
    assert ids_of(balancer) == OF_SETTINGS


def test_findings_about_the_machine(balancer):
    balancer.write_settings({"proxy": {"user": "root"}})
    with ExitStack() as stack:
        binds = ""
        for shares in False, True:
            listener = stack.enter_context(socket.create_server((balancer.address, 0), reuse_port=shares))
            binds += f"bind {balancer.address}:{listener.getsockname()[1]}\n"
        balancer.edit_template(HEAD + binds + backend("nodes", options="check"))
        name = balancer.template.name
        prefix = with_mounts(f"cp {name} source; mount --bind source {name}; sed -i '' source", balancer.directory)
        command = sys.executable, "-m", "rosterd", "check", "--json", "--settings", balancer.daemon.settings_file
        done = subprocess.run((*prefix, *command), capture_output=True, text=True, timeout=90, check=False)
    assert findings_in(done).keys() == OF_MACHINE


@pytest.mark.parametrize("error", ERRORS)
def test_error_is_a_finding_with_its_place(balancer, error):
    code, place, case = ERRORS[error]
    balancer.write_settings({"proxy": case.get("proxy", {})})
    balancer.edit_template(case.get("template", PLAIN))
    if "format" in case:
        (balancer.directory / "format-version").write_text(case["format"])
    done = balancer.daemon.command("check", "--json", *case.get("options", ()))
    (found,) = findings_in(done).values()
    assert (done.returncode, found["id"], found["level"]) == (code, error, "error")
    assert found["place"].endswith(place)


WITH_EACH_LEVEL = "\n".join(
    (
        "global",
        "uid 20000",
        "description ours",
        WITHOUT_OUR_PEERS,
        f"{PLAIN}backend other",
        *STICKING,
        "server a 192.0.2.8:80\n",
    )
)


@pytest.mark.parametrize(
    ("options", "code", "printed"),
    [
        ("--fail-on-warning --strict", 6, ["cannot-start", "own-description", "reload-empties-table"]),
        ("--fail-on-warning --strict --accept cannot-start", 1, ["own-description", "reload-empties-table"]),
        ("--fail-on-warning --accept own-description", 1, ["cannot-start", "reload-empties-table"]),
        ("--fail-on-warning --accept own-description --accept cannot-start", 0, ["reload-empties-table"]),
        ("--accept haproxy-refuses", 2, []),
    ],
)
def test_options_decide_on_the_exit_code(balancer, options, code, printed):
    balancer.edit_template(WITH_EACH_LEVEL)
    done = balancer.daemon.command("check", *options.split())
    assert (done.returncode, done.stdout.endswith("are valid\n")) == (code, code == 0)
    assert [kind.id for kind in Kind if f" [{kind.id}]\n" in done.stdout + done.stderr] == printed


def test_level_says_what_has_failed_the_check(balancer):
    balancer.edit_template(WITH_EACH_LEVEL)
    found = findings_in(balancer.daemon.command("check", "--json", "--strict"))
    assert [each["level"] for each in found.values()] == ["error", "warning", "note"]
