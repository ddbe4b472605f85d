"""The tasks of examples/ansible that apply an edit, with real Ansible on this host. tests/machines has the rest."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from rosterd import __version__
from tests.support.applying import GOOD_CHECK, TEMPLATE, WRONG_CHECK, edited
from tests.support.ported import EXAMPLES

PLAY = {
    "hosts": "localhost",
    "gather_facts": False,
    "tasks": [{"import_role": {"name": "rosterd_balancer", "tasks_from": "files"}}],
}


@pytest.fixture
def site(tmp_path):
    if not shutil.which("ansible-playbook"):
        pytest.skip("needs Ansible, which `make examples` installs")
    with edited(tmp_path) as made:
        yield made


def play(site, *options):
    """Return the exit code and the output of a run."""
    variables = {
        "rosterd_balancer_files": str(site.public),
        "rosterd_balancer_private_files": str(site.private) if any(site.private.iterdir()) else "",
        "rosterd_balancer_only_validates": False,
        "ansible_python_interpreter": sys.executable,
    }
    playbook = site.etc.with_name("edit.yml")
    playbook.write_text(json.dumps([PLAY | {"vars": variables}]))
    environ = os.environ | {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "ROSTERD_SETTINGS": str(site.balancer.daemon.settings_file),
        "ANSIBLE_ROLES_PATH": str(EXAMPLES / "ansible/roles"),
        "ANSIBLE_HOME": str(site.etc.with_name("ansible")),
        "ANSIBLE_PIPELINING": "true",
    }
    command = ["ansible-playbook", "--inventory=localhost,", "--connection=local", str(playbook), *options]
    done = subprocess.run(command, env=environ, input="", capture_output=True, text=True, timeout=300, check=False)
    return done.returncode, done.stdout + done.stderr


def test_wrong_health_check_fails_the_play_and_is_taken_back(site):
    before = site.installed()
    site.replace(TEMPLATE, GOOD_CHECK, WRONG_CHECK)
    code, output = play(site, "--diff")
    assert (code, "rosterd_balancer_allow_down" in output, f"+{WRONG_CHECK}" in output) == (2, True, True), output
    assert site.installed() == before
    assert WRONG_CHECK not in site.balancer.haproxy.config.read_text()
    assert site.balancer.get()[0] == 200


def test_lists_are_validated_as_they_will_be_installed(site):
    (site.etc / "blocked.lst").write_text("192.0.2.1\n")
    (site.public / "blocked.lst").write_text("192.0.2.1\n192.0.2.l\n")
    site.add_rule("blocked.lst")
    before = site.installed()
    code, output = play(site)
    assert (code, "192.0.2.l" in output) == (2, True), output
    assert site.installed() == before

    # The installed list is broken and the edit corrects it. A new private list comes with its rule.
    shutil.copy(site.public / "blocked.lst", site.etc)
    site.replace("blocked.lst", "2.l", "2.2")
    (site.private / "secret.lst").write_text("127.0.0.0/8\n")
    site.add_rule("secret.lst")
    code, output = play(site, "--diff", "-v")
    assert (code, "changed=1" in output, "127.0.0.0/8" in output) == (0, True, False), output
    assert site.balancer.get()[0] == 403
    assert site.installed()["secret.lst"][1] & 0o777 == 0o640


@pytest.mark.stored_data
def test_rotated_key_goes_and_a_new_list_is_public(site):
    for folder in (site.private / "tls", site.public / "lists"):
        folder.mkdir(mode=0o700)
    (site.private / "tls/2026.pem").write_text("old")
    (site.public / "lists/new.lst").touch(mode=0o600)
    assert play(site)[0] == 0
    (site.private / "tls/2026.pem").rename(site.private / "tls/2027.pem")
    code, output = play(site)
    assert (code, "tls/2026.pem" in output) == (0, True), output
    modes = {name: mode & 0o777 for name, (_, mode) in site.installed().items() if "/" in name}
    assert modes == {"tls/2027.pem": 0o640, "lists/new.lst": 0o644}


def test_rule_that_breaks_an_expected_url_is_taken_back(site):
    url = f"http://{site.balancer.address}:{site.balancer.haproxy.port}/?a,b"
    site.replace(TEMPLATE, "    default_backend", "    http-request deny\n    default_backend")
    code, output = play(site, f"--extra-vars=rosterd_balancer_expect={url},{url},c")
    assert (code, output.count(f"--allow-down '{url}") >= 2) == (2, True), output
    assert site.balancer.get()[0] == 200


def test_collection_has_the_version_of_the_release():
    assert yaml.safe_load((EXAMPLES / "ansible/galaxy.yml").read_text())["version"] == __version__
