"""An upgrade replaces the files of a running daemon, so only a short command may put its imports off."""

import subprocess
import sys

import pytest

PROGRAM = """
import os, sys
from rosterd.__main__ import main
try:
    main()
except SystemExit:
    print(getattr(sys, "get_lazy_imports", lambda: "normal")(), os.environ.get("PYTHON_LAZY_IMPORTS"))
"""
SHORT = "all" if sys.version_info >= (3, 15) else "normal"


@pytest.mark.parametrize(("command", "expected"), [("run", "normal"), ("events", "normal"), ("check", SHORT)])
def test_only_a_short_command_is_lazy_and_no_child_inherits_that(command, expected):
    output = subprocess.check_output([sys.executable, "-c", PROGRAM, command, "--help"], text=True)
    assert output.split()[-2:] == [expected, "None"]
