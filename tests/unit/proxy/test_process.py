"""The process that listens on a socket, as the kernel reports it."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from rosterd.proxy.process import continue_stopped, has_ended, listening_process
from testbed.frozen import freeze
from tests.support.waiting import until

LISTEN = """
import socket, sys, time
with socket.socket(socket.AF_UNIX) as listener:
    listener.bind(sys.argv[1])
    listener.listen()
    print("listens", flush=True)
    time.sleep(60)
"""


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """The path of a socket."""
    return tmp_path / "master.sock"


@pytest.fixture
def child(path: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A process that listens at the path."""
    with subprocess.Popen([sys.executable, "-c", LISTEN, str(path)], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield process
        process.kill()


def found(path: Path) -> psutil.Process:
    """Return the process that listens at a path."""
    process = listening_process(path)
    assert process is not None
    return process


def test_process_is_found_by_its_socket(path: Path, child: subprocess.Popen[bytes]) -> None:
    """Its pid in the daemon's namespace is returned, not the one in its own."""
    assert found(path).pid == child.pid
    assert not has_ended(found(path))


async def test_killed_process_has_ended_before_its_parent_reads_the_exit_status(
    path: Path, child: subprocess.Popen[bytes]
) -> None:
    """A supervisor may read the exit status much later."""
    process = found(path)
    os.kill(child.pid, signal.SIGKILL)
    await until(lambda: has_ended(process))
    child.wait()
    assert has_ended(process)


def test_socket_without_a_listener_belongs_to_no_process(path: Path) -> None:
    """This holds for a missing file and for a file without a listener."""
    assert listening_process(path) is None
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
    assert listening_process(path) is None


def test_stopped_process_is_continued_so_that_it_receives_a_pending_signal(child: subprocess.Popen[bytes]) -> None:
    """The kernel does not deliver SIGTERM to a stopped process."""
    freeze(child.pid)
    os.kill(child.pid, signal.SIGTERM)
    assert continue_stopped([child.pid]) == (child.pid,)
    assert child.wait(60) == -signal.SIGTERM


def test_running_process_gets_no_signal(child: subprocess.Popen[bytes]) -> None:
    assert continue_stopped([child.pid, os.getpid()]) == ()
