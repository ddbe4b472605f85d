"""The package on a node that has nothing else, under its own names and the released ones."""

import subprocess
import sys
from pathlib import Path

import pytest

TREE = Path(__file__).parents[3]


def python(*arguments, cwd=TREE):
    """Run a Python that has only the standard library."""
    return subprocess.run([sys.executable, "-ES", *arguments], cwd=cwd, capture_output=True, text=True, check=False)


def test_package_needs_only_the_standard_library():
    package = TREE / "daemon" / "rosterd_node"
    files = (file for folder in (".", "member", "shared") for file in (package / folder).glob("[a-z]*.py"))
    modules = [".".join(file.relative_to(package.parent).with_suffix("").parts) for file in files]
    done = python("-c", f"import {', '.join(modules)}", cwd=TREE / "daemon")
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize(
    ("arguments", "code", "printed"),
    [
        ("-m haproxy.node.node_command --help", 0, "usage: rosterd-node"),
        ("-m haproxy.node.serf_agent", 2, "serf agent: NODE"),
        ("-I haproxy/node/log_relay.py echo relayed", 0, "relayed"),
        ("-I haproxy/node/state_handler.py --help", 0, "rosterd-state"),
    ],
)
def test_released_name_starts_the_program(arguments, code, printed):
    done = python(*arguments.split())
    assert done.returncode == code
    assert printed in done.stdout + done.stderr
