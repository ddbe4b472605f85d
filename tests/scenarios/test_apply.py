"""`rosterd apply` on a balancer that serves. test_apply_verdicts.py has the usual mistakes."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from rosterd.system.files import directory_locked
from testbed.balancer import PROGRAM
from tests.support.applying import GOOD_CHECK, TEMPLATE, WRONG_CHECK, apply, edited
from tests.support.own_file import backend

SETTINGS = "rosterd.toml"


@pytest.fixture
def site(tmp_path):
    with edited(tmp_path) as made:
        yield made


def append(file, text):
    file.write_text(file.read_text() + text)


@pytest.mark.stored_data
def test_restore_brings_back_contents_rights_and_links(site, tmp_path):
    (tmp_path / "elsewhere").write_text("192.0.2.1\n")
    (site.etc / "linked.lst").symlink_to(tmp_path / "elsewhere")
    (site.etc / "key").write_text("old secret")
    (site.etc / "key").chmod(0o600)
    os.chown(site.etc / "key", 123, 456)
    (site.etc / "unrelated").write_text("stays")
    before = site.installed()
    (site.public / "linked.lst").write_text("192.0.2.2\n")
    (site.public / "lists").mkdir()
    (site.public / "lists/new.lst").write_text("192.0.2.3\n")
    (site.private / "key").write_text("new secret")
    site.add_rule("lists/new.lst")
    site.replace(TEMPLATE, GOOD_CHECK, WRONG_CHECK)

    outcome = apply(site, "--diff")
    assert "--allow-down nodes" in outcome["error"]
    assert (f"+{WRONG_CHECK}" in outcome["diff"], "secret" in str(outcome)) == (True, False)
    assert site.installed() == before
    assert ((site.etc / "key").stat().st_gid, (site.etc / "linked.lst").is_symlink()) == (456, True)

    assert apply(site, "--allow-down", "nodes")["changes"] == [TEMPLATE, "key", "linked.lst", "lists/new.lst"]
    assert site.installed()["key"] == (b"new secret", 0o100600)
    assert site.installed()["unrelated"] == before["unrelated"]
    assert (tmp_path / "elsewhere").read_text() == "192.0.2.1\n"
    assert not apply(site)["changed"]
    assert apply(site, "--dry-run")["matches"] == {"nodes": {"role": "backend"}}


def test_new_harm_is_refused_unless_it_is_accepted(site):
    before = site.installed()
    append(site.public / TEMPLATE, "    log /nowhere/log local0\n")
    assert "--accept lost-log" in apply(site)["error"]
    assert site.installed() == before
    assert apply(site, "--accept", "lost-log")["changed"]
    append(site.public / TEMPLATE, "    # the last good files have it now\n")
    assert apply(site)["changed"]


@pytest.mark.release
def test_edit_fails_again_after_it_has_taken_the_servers_down(site):
    site.replace(TEMPLATE, GOOD_CHECK, WRONG_CHECK)
    site.replace(TEMPLATE, "inter 1s", "inter 200ms fall 1")
    for _ in range(2):
        assert "nodes served before" in apply(site)["error"]
        assert site.balancer.answering()


@pytest.mark.release
def test_match_that_selects_no_member_is_taken_back(site):
    site.replace(SETTINGS, 'role = "backend"', 'role = "bakend"')
    assert "nodes served before" in apply(site)["error"]
    site.balancer.until(lambda: len(site.balancer.answering()) == 2, "both servers")


@pytest.mark.release
def test_services_that_are_new_down_removed_or_optional_do_not_count(site):
    original = {name: (site.public / name).read_text() for name in (SETTINGS, TEMPLATE)}
    further = '{ name = "empty", match = { role = "none" } }, { name = "spare", may_be_empty = true }, '
    with site.balancer.traffic(rate=20):
        site.replace(SETTINGS, "services = [", f"services = [{further}")
        append(site.public / TEMPLATE, backend("empty") + backend("spare", options="check port 1"))
        assert apply(site)["changed"]
        site.replace(TEMPLATE, "check port 1", "check inter 200ms")
        assert apply(site)["changed"]
        site.balancer.until(lambda: site.balancer.answering(host="spare"), "the service")
        site.replace(TEMPLATE, "check inter 200ms", "check port 1")
        assert apply(site)["changed"]
        for name, text in original.items():
            (site.public / name).write_text(text)
        assert apply(site)["changed"]


@pytest.mark.release
def test_backend_of_static_servers_counts(site):
    server = site.balancer.add_web(role="none").server
    append(site.public / TEMPLATE, f"backend fixed\n    server one {server.address}:{server.port} check inter 1s\n")
    assert apply(site)["changed"]
    site.replace(TEMPLATE, f":{server.port} ", ":1 ")
    assert "fixed served before" in apply(site)["error"]


@pytest.mark.release
def test_edit_of_the_admin_address_is_judged_at_the_old_one(site):
    site.replace(SETTINGS, ":9780", ":9781")
    assert apply(site)["changed"]


@pytest.mark.release
def test_edit_that_no_daemon_loads_is_taken_back(site):
    before = site.installed()
    site.balancer.daemon.end()
    site.replace(TEMPLATE, GOOD_CHECK, WRONG_CHECK)
    assert "does not respond" in apply(site, "--timeout", "1")["error"]
    assert site.installed() == before


@pytest.mark.release
def test_interrupted_edit_is_taken_back(site):
    before = site.installed()
    site.replace(TEMPLATE, "inter 1s", "inter 1h")
    site.replace(TEMPLATE, "GET /check", "GET /hold")
    command = [*PROGRAM, "apply", str(site.public), "--settings", str(site.etc / SETTINGS)]
    mark = site.balancer.daemon.mark()
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        site.balancer.daemon.wait_event("proxy.reloaded", mark)
        process.send_signal(signal.SIGTERM)
        assert "interrupted" in process.communicate()[1]
    assert site.installed() == before


def test_edits_that_cannot_be_tried_are_refused(site, tmp_path):
    before = site.installed()
    with directory_locked(site.etc):
        assert "another `rosterd apply`" in apply(site)["error"]
    (site.private / TEMPLATE).write_text("")
    assert "both" in apply(site)["error"]
    (site.private / TEMPLATE).unlink()
    (site.etc / "behind").symlink_to(tmp_path / "serf")
    (site.public / "behind").mkdir()
    (site.public / "behind/new").write_text("")
    assert "is a link" in apply(site, "--dry-run")["error"]
    assert not Path(tmp_path / "serf/new").exists()
    (site.etc / "behind").unlink()
    site.private.rmdir()
    assert str(site.private) in apply(site)["error"]
    assert site.installed() == before
