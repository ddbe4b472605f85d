"""Files that the releases shipped or wrote, and files of versions to come."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from rosterd.config.editing.last_good import FORMAT_FILE, read_good_template
from rosterd.config.templates.template import Part, Template
from rosterd_node.member import join_token
from testbed import forked_rosterd
from tests.compat import interface
from tests.compat.releases import (
    IN_ORDER,
    LAST,
    PRESENT,
    TREE,
    V0_1,
    V0_1B,
    V0_2,
    ShippedBalancer,
    recorded_interface,
    sparing,
)
from tests.support.certificate import Certificate

MEMBERS = [
    {"name": f"web{number}", "address": f"192.0.2.{number}", "status": "alive", "tags": {"role": "backend", **tags}}
    for number, tags in enumerate([{}, {"port": "81"}, {"weight": "7"}, {"state": "drain"}, {"state": "maint"}], 1)
]

each_release = pytest.mark.parametrize("commit", sparing(IN_ORDER, also=V0_1))


def test_recorded_interface_is_that_of_the_release(release):
    assert set(release.python(interface.__file__, release.tree).splitlines()) == recorded_interface()


@each_release
def test_examples_of_a_release_pass_the_check(tmp_path, release):
    (tmp_path / "tls").mkdir()
    (tmp_path / "tls" / "site.pem").write_text(Certificate.make(tmp_path, "site.example", "127.0.0.1").bundle)
    examples = sorted(release.tree.glob("examples/*/rosterd.toml"))
    assert len(examples) > 5
    with ShippedBalancer(tmp_path, release) as balancer:
        environ = os.environ | {key: value for key, value in balancer.daemon.environ.items() if "_BIND" not in key}
        for example in examples:
            own = example.with_name("haproxy.cfg.j2")
            shutil.copyfile(own if own.exists() else release.tree / "haproxy" / own.name, balancer.template)
            text = example.read_text(encoding="utf-8").replace("/etc/rosterd", str(tmp_path))
            balancer.daemon.settings_file.write_text(text, encoding="utf-8")
            done = forked_rosterd.run(("check", "--settings", str(balancer.daemon.settings_file)), environ, "", 90)
            assert done.returncode == 0, (example.parent.name, done.stderr)


@each_release
def test_tags_give_the_same_servers(tmp_path, release):
    with ShippedBalancer(tmp_path, release) as balancer:
        balancer.daemon.environ["ROSTERD_POLICY__NETWORKS"] = '["192.0.2.0/24"]'
        members = json.dumps({"members": MEMBERS})
        old, new = (balancer.succeed(each, "render", "--members", "-", stdin=members) for each in (release, PRESENT))
    assert len(servers := re.findall("^ +server web.*", old, re.MULTILINE)) == len(MEMBERS)
    assert re.findall("^ +server web.*", new, re.MULTILINE) == servers


@each_release
def test_daemon_starts_from_the_last_good_template_of_the_other_version(tmp_path, commit, release):
    """The template file is broken, so each start can only succeed with the copy that the version before it kept."""
    with ShippedBalancer(tmp_path, release) as balancer:
        balancer.start()
        kept = tmp_path / "last-good.cfg.j2"
        for following in (PRESENT, release) if commit == LAST else (PRESENT,):
            comment = f"# before {following.tree}"
            added = f"{comment}\n"
            if commit not in {V0_1, V0_1B, V0_2}:
                added = f"{{% block sections %}}\n{added}{{% endblock %}}\n"
            balancer.edit_template((release.tree / "haproxy" / "haproxy.cfg.j2").read_text() + added)
            balancer.until(lambda comment=comment: kept.exists() and comment in kept.read_text(), "the copy")
            balancer.edit_template("{% if")
            balancer.switch_to(following)
            assert comment in balancer.haproxy.config.read_text()


@pytest.mark.stored_data
def test_kept_template_with_included_files_is_read(tmp_path, installed):
    template = Template("t", "{% include 'a' %}", (Part("a", "global\n", "a"),))
    start = (
        "import asyncio, pathlib; from rosterd.config.good_template import GoodTemplate; "
        f"from rosterd.config.template import Part, Template; good = GoodTemplate(pathlib.Path('{tmp_path}'))"
    )
    installed(V0_1B).python("-c", f"{start}; asyncio.run(good.keep({template!r}))")
    assert read_good_template(tmp_path) == template


def test_join_token_of_a_release_is_read(installed):
    fields = ("192.0.2.1", "[2001:db8::1]:7946"), "A" * 43 + "=", 2_000_000_000
    start = f"from haproxy.node.join_token import *; token = Token{fields!r}"
    old = installed(V0_1B).python("-c", f"{start}; print(encode(token))")
    assert join_token.decode(old, 0) == join_token.Token(*fields)


@pytest.mark.parametrize(("content", "cause"), [("2\n", "has format version 2"), ("two", "'two'")])
@pytest.mark.stored_data
def test_newer_or_damaged_state_directory_is_refused_and_untouched(tmp_path, content, cause):
    def files():
        return {file: file.read_bytes() for file in tmp_path.iterdir()}

    with ShippedBalancer(tmp_path, PRESENT) as balancer:
        (tmp_path / FORMAT_FILE).write_text(content)
        balancer.haproxy.config.write_text("of a later version\n")
        before = files()
        for command in ("check", "run"):
            done = balancer.command(PRESENT, command)
            assert (done.returncode, cause in done.stderr) == (9, True), done.stderr
        assert files() == before


@pytest.mark.parametrize(("edit", "is_restarted"), [("", True), ("no_such_key = 1\n", False)])
def test_package_restarts_the_daemon_only_with_a_valid_configuration(tmp_path, installed, edit, is_restarted):
    """The script and the check are real; systemd and the change of user are replaced."""
    with ShippedBalancer(tmp_path, installed(V0_1)) as balancer:
        with balancer.daemon.settings_file.open("a") as file:
            file.write(edit)
        variables = " ".join(f"{key}='{value}'" for key, value in balancer.daemon.environ.items())
        rosterd = f'{variables} {sys.executable} -m rosterd --settings {balancer.daemon.settings_file} "$@"'
    programs = {
        "nice": ":",
        "package-files": ":",
        "systemctl": f'[ "$1" = is-active ] && echo active || echo "$@" > {tmp_path}/restarted',
        "setpriv": 'while [ "$1" != --init-groups ]; do shift; done; shift; "$@"',
        "rosterd": rosterd,
    }
    (tmp_path / "bin").mkdir()
    for name, text in programs.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    script = (TREE / "debian" / "rosterd.postinst").read_text()
    script = script.replace("/run/systemd/system", str(tmp_path)).replace("PATH=", f"PATH={tmp_path}/bin:")
    script = script.replace("/usr/share/rosterd/", "")
    done = subprocess.run(
        ["sh", "-c", script, "postinst", "configure", "0.1.0"],
        env=os.environ | {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        check=True,
        timeout=90,
    )
    assert (tmp_path / "restarted").exists() == is_restarted, done.stderr
    assert ("no_such_key" in done.stderr) != is_restarted
