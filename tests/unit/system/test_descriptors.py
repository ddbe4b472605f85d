"""File descriptors: the soft limit is raised as far as needed, and HTTP clients get what the daemon does not need."""

import json
import subprocess
import sys

import pytest

from rosterd.admin.http.limits import MAX_CONNECTIONS, MAX_STREAMS, MIN_CONNECTIONS, WANTED_DESCRIPTORS, limits_within
from rosterd.system.process import RESERVED

RAISE = """
import json, resource, sys
from rosterd.system.process import raise_limit
resource.setrlimit(resource.RLIMIT_NOFILE, (int(sys.argv[1]), int(sys.argv[2])))
print(json.dumps([raise_limit(int(sys.argv[3])), *resource.getrlimit(resource.RLIMIT_NOFILE)]))
"""


@pytest.mark.parametrize(
    ("soft", "hard", "wanted", "result"),
    [
        (64, 64, 240, [64, 64, 64]),
        (64, 200, 240, [200, 200, 200]),
        (64, 300, 240, [240, 240, 300]),
        (300, 300, 240, [240, 300, 300]),
    ],
)
def test_soft_limit_is_raised_as_far_as_needed_and_allowed(
    soft: int, hard: int, wanted: int, result: list[int]
) -> None:
    """This runs in another process, because a hard limit cannot be raised again."""
    command = [sys.executable, "-c", RAISE, str(soft), str(hard), str(wanted)]
    assert json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout) == result


def test_http_clients_share_the_descriptors_that_the_daemon_does_not_need() -> None:
    assert limits_within(WANTED_DESCRIPTORS).max_connections == MAX_CONNECTIONS
    assert limits_within(WANTED_DESCRIPTORS).max_streams == MAX_STREAMS
    few = limits_within(64)
    assert few.max_connections == 64 - RESERVED
    assert few.max_streams < few.max_connections
    assert limits_within(0).max_connections == MIN_CONNECTIONS
