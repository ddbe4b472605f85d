"""What `make images` needs, and when it installs packages anew."""

import ast
import subprocess
import sys
from datetime import date
from pathlib import Path

import pytest

from compose import HOME
from compose.containers.images import image_sources, is_recent

LIST_MODULES = """
import sys, compose.containers.images
for name, module in sys.modules.items():
    if name.startswith("compose"):
        print(module.__file__)
"""


@pytest.mark.parametrize(
    ("cached", "is_kept"),
    [
        ("2030-03-01", True),
        ("2030-02-28", True),
        ("2030-02-28-235900", True),
        ("2030-02-27", False),
        ("2031-01-01", False),
        ("", False),
    ],
)
def test_packages_are_kept_until_the_day_after_their_installation(cached, is_kept):
    assert is_recent(cached, date(2030, 3, 1)) is is_kept


def test_modules_have_no_syntax_or_dataclass_option_that_python_3_9_lacks():
    files = subprocess.check_output([sys.executable, "-S", "-c", LIST_MODULES], cwd=HOME, text=True, timeout=60)
    for file in (*files.splitlines(), image_sources.__file__):
        tree = ast.parse(Path(file).read_text(encoding="utf-8"), file, feature_version=(3, 9))
        assert not {node.arg for node in ast.walk(tree) if isinstance(node, ast.keyword)} & {"slots", "kw_only"}, file
