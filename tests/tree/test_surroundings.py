"""A test inherits no signals, umask, locale, time zone or terminal from whoever has started pytest."""

import shlex
import sys
from pathlib import Path

from tests.support.terminal import Terminal

TREE = Path(__file__).parents[2]
SUITE = """
import locale, os, shutil, signal, subprocess, time

def shell(line):
    return subprocess.run(["sh", "-c", line], capture_output=True, text=True)

def test_signals():
    for name in ("HUP", "INT", "USR1"):
        assert shell(f"kill -{name} $$").returncode == -signal.Signals[f"SIG{name}"]
    assert signal.pthread_sigmask(signal.SIG_BLOCK, ()) == set()

def test_hangup_of_the_job_is_outlived():
    os.killpg(os.getpgid(os.getppid()), signal.SIGHUP)

def test_umask():
    assert shell("umask").stdout.strip() == "0022"

def test_locale():
    assert shell("locale charmap").stdout.strip() == locale.getencoding() == "UTF-8"

def test_time_zone():
    assert shell("date +%z").stdout.strip() == time.strftime("%z") == "+0000"

def test_terminal():
    assert shell("true </dev/tty").returncode != 0
    assert shell("echo $TERM $NO_COLOR").stdout.strip() == "xterm"
    assert shutil.get_terminal_size().columns == 80
"""


def test_unusual_surroundings_reach_no_test(tmp_path):
    suite = tmp_path / "test_suite.py"
    suite.write_text(SUITE)
    unusual = {"LC_ALL": "C", "TZ": "XXX-13:45", "TERM": "dumb", "NO_COLOR": "1", "COLUMNS": "33"}
    environ = unusual | {"PYTEST_ADDOPTS": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(TREE)}
    run = shlex.join([sys.executable, "-m", "pytest", "-p", "tests.conftest", f"--rootdir={tmp_path}", str(suite)])
    job = f"umask 077; trap '' HUP INT; env --block-signal=USR1 {run}; exit"
    with Terminal(["sh", "-c", job], columns=44, rows=10, environ=environ) as terminal:
        assert terminal.exit_code() == 0, terminal.output
