import json
import os
import pty
import subprocess
import sys

ASK = "import json, os, sys; print(json.dumps([sys.stdin.isatty(), sys.stdout.isatty(), os.environ.get('TERM')]))"
BECOME = f"""
import sys
from demo.local.commands import become
print("before")
become([sys.executable, "-c", {ASK!r} + "; sys.exit(7)"], {{"NODE": "n"}})
"""


def test_interactive_program_keeps_the_terminal_and_its_exit_code() -> None:
    """It can draw and read keys, and knows the type of the terminal."""
    ours, theirs = pty.openpty()
    try:
        process = subprocess.Popen(
            [sys.executable, "-c", BECOME],
            stdin=theirs,
            stdout=theirs,
            env={"PATH": os.environ["PATH"], "TERM": "xterm"},
        )
        assert process.wait(30) == 7
        lines = os.read(ours, 1000).decode().splitlines()
    finally:
        os.close(ours)
        os.close(theirs)

    assert lines[0] == "before"
    assert json.loads(lines[1]) == [True, True, "xterm"]
