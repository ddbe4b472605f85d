"""What `rosterd apply` does to the files of a balancer that serves: their rights, deletions, and a killed run."""

import os
import shutil
import signal
import subprocess
import time

import pytest

from rosterd.system.files import directory_locked
from testbed.authority import authority
from testbed.balancer import PROGRAM
from testbed.handshake import certificate_shown
from tests.support.applying import GOOD_CHECK, TEMPLATE, WRONG_CHECK, apply, edited

SETTINGS = "rosterd.toml"


@pytest.fixture
def site(tmp_path):
    with edited(tmp_path) as made:
        yield made


def write(path, content, mode=0o644):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    path.chmod(mode)


def command(site, *options):
    return [*PROGRAM, "apply", str(site.public), "--settings", str(site.etc / SETTINGS), *options]


@pytest.mark.stored_data
def test_copy_of_the_folder_opens_no_secret(site, tmp_path):
    write(site.etc / "token", "secret 1", 0o640)
    write(tmp_path / "keys/own.key", "secret 2", 0o600)
    write(tmp_path / "closed/open.key", "secret 3")
    write(site.etc / "tls/open.key", "secret 4")
    for folder in tmp_path / "closed", site.etc / "tls":
        folder.chmod(0o700)
    (site.etc / "own.key").symlink_to(tmp_path / "keys/own.key")
    (site.etc / "open.key").symlink_to(tmp_path / "closed/open.key")
    before = site.installed()
    shutil.copytree(site.etc, site.public, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.log"))
    assert apply(site, "--diff")["diff"] == []
    assert (site.installed(), (site.etc / "own.key").is_symlink()) == (before, True)

    modes = {"token": 0o640, "own.key": 0o600, "open.key": 0o640, "tls/open.key": 0o644, "tls/new.key": 0o640}
    for name in modes:
        write(site.public / name, "secret 5")
    write(site.public / "new.key", "secret 6", 0o600)
    write(site.public / "new.lst", "public", 0o664)
    diff = apply(site, "--diff")["diff"]
    assert ("secret" in str(diff), "+public" in diff) == (False, True)
    modes |= {"new.key": 0o640, "new.lst": 0o644}
    assert {name: site.installed()[name][1] & 0o777 for name in modes} == modes
    assert (tmp_path / "keys/own.key").read_text() == "secret 2"

    (site.public / "new.lst").rename(site.private / "new.lst")
    assert apply(site)["changes"] == ["new.lst"]
    assert site.installed()["new.lst"] == (b"public", 0o100640)


@pytest.mark.stored_data
def test_key_under_a_new_name_replaces_the_old_one(site):
    old, new = (authority().issue("www.test") for _ in range(2))
    at = site.balancer.address, 8443
    write(site.private / "tls/2026.pem", old.bundle)
    write(site.public / "lists/banned.lst", "192.0.2.1\n")
    site.replace(TEMPLATE, "    default_backend", f"    bind {at[0]}:8443 ssl crt {site.etc}/tls/\n    default_backend")
    good = (site.public / TEMPLATE).read_text()
    site.add_rule("lists/banned.lst")
    assert apply(site)["changed"]
    before = site.installed()

    (site.public / "lists/banned.lst").unlink()
    assert "no file was installed" in apply(site)["error"]
    (site.public / TEMPLATE).write_text(good.replace(GOOD_CHECK, WRONG_CHECK))
    assert "restored" in apply(site)["error"]
    assert site.installed() == before
    (site.public / TEMPLATE).write_text(good)
    assert apply(site)["deleted"] == ["lists/banned.lst"]

    (site.private / "tls/2026.pem").unlink()
    write(site.private / "tls/2027.pem", new.bundle)
    assert apply(site, "--dry-run")["deleted"] == ["tls/2026.pem"]
    assert certificate_shown(at, "www.test") == old.der
    outcome = apply(site)
    site.balancer.wait_converged()
    assert (outcome["deleted"], certificate_shown(at, "www.test")) == (["tls/2026.pem"], new.der)
    kept = site.store / "root/kept"
    assert (kept / outcome["kept_in"] / "tls/2026.pem").read_bytes() == old.bundle
    assert (site.store / "root").stat().st_mode & 0o777 == 0o700

    for place in kept.iterdir():
        age_s = (29 if str(place) == outcome["kept_in"] else 31) * 86_400
        os.utime(place, (time.time() - age_s,) * 2)
    assert not apply(site)["changed"]
    assert [str(each) for each in kept.iterdir()] == [outcome["kept_in"]]


@pytest.mark.stored_data
def test_only_recorded_and_unchanged_files_of_a_covered_subfolder_are_deleted(site, tmp_path):
    names = ["top.lst", "lists/gone", "lists/changed", "lists/linked", "lists/deep/file", "pages/503"]
    for name in names:
        write(site.public / name, "text")
    write(site.private / "lists/key", "secret")
    assert apply(site)["changed"]
    write(site.etc / "lists/foreign", "text")
    write(site.etc / "lists/changed", "by hand")
    (site.etc / "lists/linked").unlink()
    (site.etc / "lists/linked").symlink_to(site.etc / "top.lst")
    write(tmp_path / "patch/lists/patched", "text")
    assert site.balancer.daemon.command("apply", str(tmp_path / "patch")).returncode == 0
    before = site.installed()
    assert before.keys() >= {*names, "lists/key", "lists/patched"}

    (site.public / "top.lst").unlink()
    for folder in site.public / "lists", site.public / "pages", site.private / "lists":
        shutil.rmtree(folder)
    (site.public / "lists").mkdir()
    done = site.balancer.daemon.command("apply", str(site.public))
    assert before.keys() - site.installed().keys() == {"lists/gone"}
    assert "lists/gone" in done.stdout
    assert all(name in done.stderr for name in {*names, "lists/key"} - {"lists/gone"})
    assert apply(site)["deleted"] == ["lists/key"]
    assert before.keys() - site.installed().keys() == {"lists/gone", "lists/key"}


def kill_before_verdict(site):
    """The check has no result for an hour, so the run still waits when it is killed."""
    site.replace(TEMPLATE, "GET /check", "GET /hold")
    site.replace(TEMPLATE, "inter 1s", "inter 1h")
    mark = site.balancer.daemon.mark()
    with subprocess.Popen(command(site, "--private", str(site.private)), stderr=subprocess.DEVNULL) as process:
        site.balancer.daemon.wait_event("proxy.reloaded", mark)
        process.send_signal(signal.SIGKILL)


@pytest.mark.stored_data
def test_next_run_takes_back_the_edit_of_a_killed_one(site):
    write(site.private / "keys/old", "secret")
    (site.etc / "link").symlink_to("keys/old")
    assert apply(site)["changed"]
    before = site.installed()
    (site.private / "keys/old").rename(site.private / "keys/new")
    write(site.public / "link", "text")
    kill_before_verdict(site)
    left = site.installed()
    assert ("keys/old" in left, "keys/new" in left) == (False, True)

    assert apply(site, "--dry-run")["error"] is None
    assert site.installed() == left
    for name in site.balancer.running_names():  # as the edit's check would in the end
        site.balancer.haproxy.ask(f"set server nodes/{name} health down")
    assert "HAProxy serves with them" in apply(site)["error"]
    assert site.balancer.get()[0] == 200
    assert (site.installed(), (site.etc / "link").is_symlink()) == (before, True)
    assert "/hold" not in site.balancer.haproxy.config.read_text()

    # What somebody has corrected by hand since then stays.
    (site.public / TEMPLATE).write_bytes(before[TEMPLATE][0])
    kill_before_verdict(site)
    for folder in site.public, site.etc:
        (folder / TEMPLATE).write_bytes(before[TEMPLATE][0] + b"# corrected\n")
    left = site.installed()
    assert apply(site)["error"] is None
    assert site.installed() == left
    assert [each.read_text() for each in site.store.glob("root/kept/*/keys/old")] == ["secret"]


def test_dry_run_names_the_servers_and_needs_no_lock(site):
    web = site.balancer.add_web(role="other")
    site.balancer.until(lambda: site.balancer.daemon.member(web.name), "the member")
    site.balancer.wait_converged()
    site.replace(SETTINGS, 'role = "backend"', 'role = "other"')
    before = site.installed()
    with directory_locked(site.etc):
        servers = apply(site, "--dry-run")["servers"]
    assert servers["come"] == [f"nodes/{web.name} {web.address}:{web.server.port}"]
    assert {each.split()[0] for each in servers["go"]} == {f"nodes/{name}" for name in site.balancer.running_names()}
    assert site.installed() == before


def test_check_script_runs_with_a_noexec_temporary_folder_and_the_capability_is_named(site, tmp_path):
    write(
        site.etc / "haproxy", f'#!/bin/sh\nexec {shutil.which(site.balancer.settings["proxy"]["binary"])} "$@"', 0o755
    )
    site.replace(SETTINGS, f'"{site.balancer.settings["proxy"]["binary"]}"', f'"{site.etc}/haproxy"')
    (tmp_path / "tmp").mkdir()
    mounted = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o noexec none "$TMPDIR" && exec "$@"', "sh"]
    environ = os.environ | {"TMPDIR": str(tmp_path / "tmp")}
    subprocess.run([*mounted, *command(site, "--dry-run")], env=environ, check=True)
    without = ["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin", *command(site)]
    assert "CAP_SYS_ADMIN" in subprocess.run(without, capture_output=True, text=True, check=False).stderr


def test_store_that_others_may_write_is_refused(site):
    site.store.mkdir()
    site.store.chmod(0o777)
    assert str(site.store) in apply(site)["error"]


def test_balancer_that_has_missed_an_edit_differs(site, tmp_path):
    (tmp_path / "two").mkdir()
    with edited(tmp_path / "two", webs=0) as other:
        other.balancer.agent.command("join", site.balancer.agent.gossip)
        # Their addresses differ, so the settings are private, which leaves only their name in the comparison.
        for each, user in (site, "first"), (other, "second"):
            (each.public / SETTINGS).rename(each.private / SETTINGS)
            each.balancer.daemon.environ = {"SUDO_USER": user}
            assert apply(each)["changed"]

        def shown():
            return site.balancer.daemon.command("balancers")

        def agree():
            done = shown()
            return done.returncode == 0 and "by first" in done.stdout and "by second" in done.stdout

        site.balancer.until(agree, "both balancers with the same files")
        write(site.public / "banned.lst", "192.0.2.1\n")
        assert apply(site)["changed"]
        site.balancer.until(lambda: "has other files" in shown().stdout, "the difference")
        assert shown().returncode == 1
        write(other.public / "banned.lst", "192.0.2.1\n")
        assert apply(other)["changed"]
        site.balancer.until(agree, "the same files again")
