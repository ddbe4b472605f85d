"""Test processes that run side by side get different loopback addresses."""

import os
import subprocess
import sys

from testbed.loopback import free_address
from testbed.releases import TREE

WITH_PID = """
import os, sys
from testbed.loopback import free_address
os.getpid = lambda: int(sys.argv[1])
print(free_address(), flush=True)
sys.stdin.read()
"""


def process_with_pid(pid):
    command = [sys.executable, "-c", WITH_PID, str(pid)]
    return subprocess.Popen(command, cwd=TREE, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def test_processes_that_start_in_one_block_get_different_addresses():
    with process_with_pid(os.getpid()) as first, process_with_pid(os.getpid() + 256) as second:
        addresses = {first.stdout.readline(), second.stdout.readline()}
    assert (first.returncode, second.returncode) == (0, 0)
    assert len(addresses) == 2


def test_process_gets_more_addresses_than_a_block_has():
    assert len({free_address() for _ in range(600)}) == 600
