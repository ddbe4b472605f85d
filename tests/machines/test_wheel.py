"""The documented commands on bare machines: a balancer from the wheel, and a web node from a git URL."""

import os
import shutil
import subprocess
import sys

import pytest

from compose.containers.images import PYTHON
from testbed.markdown import Page
from tests.machines.cluster import Cluster, answers, traffic, until
from tests.machines.host import obstacle
from tests.support.documented import commands_in
from tests.support.packages import TREE, built_wheel, copied_tree
from tools.deb import OWN_PYTHON, PLATFORMS

OFFLINE = "cd /srv && PIP_NO_INDEX=1 PIP_FIND_LINKS='/srv/locked /usr/share/python-wheels'"
"""Debian's folder has the wheel of pip, which pipx installs for itself."""
NEWER_PIP = "/opt/pipx/shared/bin/python -m pip install --no-index --no-deps --no-build-isolation /srv/locked/pip-*.whl"
"""The manual's remedy, from the file that our Python brings. Without an index, pipx cannot renew its pip."""
FILES = "find /etc/rosterd* /var/lib/rosterd* /usr/local/lib/systemd -type f"
STATE = f"{FILES}; getent passwd rosterd"


def documented(page, anchor):
    blocks = [block for block in Page(TREE / "docs" / page).blocks if block.anchor == anchor]
    return [command.text for block in blocks for command in commands_in(block, page)]


def download_dependencies(folder):
    """The machines reach no package index, so they get the locked wheels in a folder."""
    command = [sys.executable, "-m", "pip", "download", "--quiet", "--require-hashes", "--only-binary", ":all:"]
    command += ["--no-deps", "--dest", folder, "--python-version", PYTHON]
    command += [f"--platform={tag}_{os.uname().machine}" for tag in PLATFORMS]
    command += [f"--requirement={TREE}/requirements/{name}.lock" for name in ("balancer", "build")]
    subprocess.run(command, check=True, timeout=300)


def test_three_commands_make_a_balancer_from_a_wheel(distro, tmp_path):
    if reason := obstacle():
        pytest.skip(reason)
    apt, pipx, init = documented("setups/debian.md", "from-a-wheel-or-a-git-url")
    with Cluster(distro, []) as cluster:
        balancer, web = cluster.machine("lb1"), cluster.web_server("web1")
        download_dependencies(tmp_path / "locked")
        subprocess.run([sys.executable, OWN_PYTHON, tmp_path / "python"], check=True, timeout=300)
        # Debian 12's pip cannot run with this Python.
        shutil.copy(next((tmp_path / "python").glob("lib/*/ensurepip/_bundled/pip-*.whl")), tmp_path / "locked")
        for machine, command in ((balancer, apt), (web, "apt install serf pipx git")):
            shutil.copytree(tmp_path / "locked", machine.root / "srv/locked")
            shutil.copytree(tmp_path / "python", machine.root / "opt/python", symlinks=True)
            machine.apt("update")
            machine.apt(f"--no-install-recommends {command.removeprefix('apt ')}")
        shutil.copy(built_wheel(copied_tree(tmp_path / "tree"), tmp_path / "wheel"), balancer.root / "srv")
        with_older_python = pipx.replace("--python /opt/python/bin/python3 ", "")
        assert ">=3.14" in balancer.run(f"{OFFLINE} {with_older_python}").output
        balancer.succeed(f"{OFFLINE} {NEWER_PIP}")
        balancer.succeed(f"{OFFLINE} {pipx}")

        nothing = balancer.run(STATE).output
        assert "port 7373 is taken" in balancer.run(f"{init} --http-port 7373").output
        assert balancer.run(STATE).output == nothing
        line = balancer.succeed(f"umask 077; {init}").strip().splitlines()[-1]

        copied_tree(web.root / "srv/repository")
        web.succeed("cd /srv/repository && git init && git add . && git -c user.name=a -c user.email=a@b commit -qm a")
        web.succeed(f"python3 -m venv /opt/pipx/shared && {OFFLINE} {NEWER_PIP}")
        web.succeed(f"{OFFLINE} {pipx.replace('./rosterd-*.whl', 'git+file://localhost/srv/repository')}")
        web.succeed(line)
        until(lambda: answers(balancer) == {"web1"}, "answer of the web node")
        balancer.succeed("rosterd status && rosterd ready web1")

        balancer.succeed("echo '# mine' >> /etc/rosterd/rosterd.toml")
        with traffic(cluster, balancer):
            balancer.succeed(f"{OFFLINE} {pipx} --force && rosterd check && {init} && systemctl restart rosterd")
        assert balancer.succeed("tail -1 /etc/rosterd/rosterd.toml") == "# mine\n"

        for command in documented("setups/by-hand.md", "removing-it"):
            balancer.succeed(command)
        balancer.succeed("getent group rosterd")
        assert "rosterd" not in balancer.run(f"({FILES}; ls /usr/local/bin) 2>/dev/null").output
