"""Under real supervisord, SIGHUP and SIGUSR2 reach the daemon as a request to reload."""

import signal
import subprocess
import sys

from rosterd.system.signals import RELOAD
from testbed.polling import until

# Like the daemon, it would be ended by the signal until it has set its handler.
SLOW_STARTER = f"""
import os, signal, time
print("started", flush=True)
while not os.path.exists("go"):
    time.sleep(0.02)
signal.signal({RELOAD}, lambda *_: print("reload", flush=True))
while True:
    signal.pause()
"""
DEFINITION = f"""
[supervisord]
nodaemon=true
silent=true
[unix_http_server]
file=supervisor.sock
[rpcinterface:signals]
supervisor.rpcinterface_factory=rosterd_node.supervisor_signals:install
[program:rosterd]
command={sys.executable} -S daemon.py
startsecs=0
autorestart=true
stdout_logfile=daemon.log
"""


def test_signals_wait_for_a_daemon_that_is_starting_and_restart_nothing(tmp_path):
    def lines_of(name):
        return (tmp_path / name).read_text().splitlines() if (tmp_path / name).exists() else []

    (tmp_path / "daemon.py").write_text(SLOW_STARTER)
    (tmp_path / "supervisord.conf").write_text(DEFINITION)
    command = [sys.executable, "-m", "supervisor.supervisord", "-c", "supervisord.conf"]
    with subprocess.Popen(command, cwd=tmp_path) as supervisord:
        try:
            until(lambda: lines_of("daemon.log") == ["started"], "the daemon")
            supervisord.send_signal(signal.SIGUSR2)
            until(lambda: "SIGUSR2" in str(lines_of("supervisord.log")), "the signal's arrival")
            (tmp_path / "go").touch()
            until(lambda: lines_of("daemon.log") == ["started", "reload"], "the first reload")
            supervisord.send_signal(signal.SIGHUP)
            until(lambda: lines_of("daemon.log") == ["started", "reload", "reload"], "the second reload")
        finally:
            supervisord.terminate()
