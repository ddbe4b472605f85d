import os
import signal
import subprocess
from typing import TYPE_CHECKING

import pytest

from demo.local.processes import kill_processes, processes_of, signal_process

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

# The leader has two children. One of them is in its own process group, like the children of supervisord.
# The other has no environment, like a process that is just starting a program.
TREE = "env -i sleep 60 & sh -mc 'sleep 60 & wait' & wait"


@pytest.fixture
def tree(tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A session of processes that belongs to the node in `tmp_path`. It is always killed at the end."""
    environ = {"PATH": os.environ["PATH"], "NODE_RUN": str(tmp_path)}
    with subprocess.Popen(["sh", "-c", TREE], env=environ, start_new_session=True) as leader:
        try:
            while len(processes_of(leader.pid, tmp_path)) < 4 and leader.poll() is None:
                continue
            yield leader
        finally:
            kill_processes(leader.pid, tmp_path)


def test_processes_of_a_node_are_those_of_its_session(tree: subprocess.Popen[bytes], tmp_path: Path) -> None:
    """The leader comes first. Child processes are found in each process group."""
    pids = processes_of(tree.pid, tmp_path)

    assert pids[0] == tree.pid
    assert len(pids) == 4
    assert os.getpid() not in pids


def test_session_of_another_node_is_not_killed(tree: subprocess.Popen[bytes], tmp_path: Path) -> None:
    """The kernel may have given the session's number to other processes."""
    assert processes_of(tree.pid, tmp_path / "other") == ()
    kill_processes(tree.pid, tmp_path / "other")
    assert len(processes_of(tree.pid, tmp_path)) == 4


def test_all_processes_of_a_node_are_killed(tree: subprocess.Popen[bytes], tmp_path: Path) -> None:
    kill_processes(tree.pid, tmp_path)

    assert tree.wait(60) == -signal.SIGKILL
    assert processes_of(tree.pid, tmp_path) == ()


def test_ended_leader_does_not_count_as_running(tree: subprocess.Popen[bytes], tmp_path: Path) -> None:
    """Its parent has not read the exit status yet."""
    kill_processes(tree.pid, tmp_path)

    assert processes_of(tree.pid, tmp_path) == ()
    assert tree.returncode is None


def test_signal_to_an_ended_process_is_no_error() -> None:
    """The process may end between the check and the signal."""
    with subprocess.Popen(["true"]) as gone:
        gone.wait(60)
    signal_process(gone.pid, signal.SIGTERM)
