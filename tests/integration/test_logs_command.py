"""`python -m compose logs` as a process."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from demo.local.cluster import HOME
from demo.local.run_directory import RunDirectory

LINES = 300


def write_logs(directory: Path) -> None:
    """Write the log of a cluster of one node, longer than a pipe's buffer."""
    logs = directory / "web1" / "logs"
    logs.mkdir(parents=True)
    (directory / "cluster.json").write_text("{}", encoding="ascii")
    line = {"time": "2026-01-01T00:00:00.000Z", "level": "info", "event": "member.joined", "detail": "x" * 900}
    (logs / "rosterd.log").write_text(f"{json.dumps(line)}\n" * LINES, encoding="ascii")


def test_interrupt_ends_following_although_the_output_is_not_read(tmp_path: Path) -> None:
    """The signal's default action ends the process, in every state of the interpreter."""
    write_logs(RunDirectory(tmp_path / "c").path)
    program = "import sys, pathlib, demo.__main__ as m; m.RUN = pathlib.Path(sys.argv.pop(1)); m.main()"
    command = [sys.executable, "-c", program, str(tmp_path), "logs", "--cluster", "c"]
    with subprocess.Popen(command, cwd=HOME, env=os.environ, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert b"member.joined" in os.read(process.stdout.fileno(), 4096)
            time.sleep(0.2)  # the pipe is full by now, or nearly so: the process must end in both cases
            process.send_signal(signal.SIGINT)
            assert process.wait(60) == -signal.SIGINT
        finally:
            process.kill()
