"""`make oldest` runs this with Debian 12's Python, which evaluates annotations at once."""

import importlib
import pkgutil

import pytest

PACKAGES = map(importlib.import_module, ("rosterd_node", "haproxy", "compose.containers"))
MODULES = [
    each.name for package in PACKAGES for each in pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
]
NEED_SUPERVISOR = ("rosterd_node.supervisor_pace", "rosterd_node.supervisor_signals")


@pytest.mark.parametrize("name", [name for name in MODULES if not name.endswith(("__main__", *NEED_SUPERVISOR))])
def test_module_of_a_web_machine_loads(name):
    assert importlib.import_module(name).__name__ == name
