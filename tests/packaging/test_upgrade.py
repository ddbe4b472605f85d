"""The commands of docs/setups/by-hand.md under load: from the first and the last release to this tree.

The last one is also rolled back. The paths are those of the test, and it restarts the daemon itself.
`make compat` has the details of an upgrade.
"""

import os
import re
import subprocess
import sys

import pytest

from rosterd import __version__
from testbed.markdown import Page
from tests.compat.releases import LAST, V0_1, Release, ShippedBalancer, install, sparing
from tests.support.documented import commands_in
from tests.support.packages import TREE, copied_tree

PAGE = Page(TREE / "docs" / "setups" / "by-hand.md")
MAY_DIFFER = re.compile(r"^diff |rosterd plan")
"""Commands whose exit code 1 is a result."""


@pytest.mark.parametrize("commit", sparing([V0_1, LAST]))
def test_no_request_fails_in_an_upgrade_and_the_way_back(tmp_path_factory, commit):
    local, clone = tmp_path_factory.mktemp("local"), copied_tree(tmp_path_factory.mktemp("clone"))
    old, link = install(commit, local / "lib" / "rosterd"), local / "bin" / "rosterd"
    link.parent.mkdir()
    link.symlink_to(old.program[0])
    linked = Release(old.tree, (str(link),))
    with ShippedBalancer(tmp_path_factory.mktemp("b"), linked) as balancer:
        environ = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"} | balancer.daemon.environ
        environ |= {"PATH": f"{link.parent}:{environ['PATH']}", "ROSTERD_SETTINGS": str(balancer.daemon.settings_file)}

        def run(command):
            text = command.replace("/usr/bin/python3", sys.executable).replace("/usr/local", str(local))
            done = subprocess.run(
                ["sh", "-c", text], cwd=clone, env=environ, capture_output=True, text=True, timeout=300, check=False
            )
            assert done.returncode in ((0, 1) if MAY_DIFFER.search(command) else (0,)), done.stderr or done.stdout
            return done.stdout

        def follow(chapter):
            blocks = (block for block in PAGE.blocks if block.anchor == chapter)
            for command in (each.text for block in blocks for each in commands_in(block, PAGE.path.name)):
                if assignment := re.fullmatch("([A-Z]+)=(.*)", command):
                    environ[assignment[1]] = run(f"printf %s {assignment[2]}")
                elif command == "systemctl restart rosterd":
                    balancer.switch_to(linked)
                else:
                    run(command)

        balancer.start()
        balancer.wait_served(balancer.add_web(), balancer.add_web())
        with balancer.traffic(rate=50):
            follow("upgrade")
            assert balancer.daemon.status()["version"] == __version__
            if commit == LAST:
                follow("roll-back")
                assert balancer.daemon.status()["version"] == old.version
