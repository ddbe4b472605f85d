"""The demo's cluster, for tests of whole nodes: supervisord runs their programs from the shipped files."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from demo.local.cluster import LocalCluster


@contextmanager
def supervised_cluster(directory: Path) -> Iterator[LocalCluster]:
    """Yield a cluster without nodes; all its processes are killed at the end."""
    # Far from the networks of a person's demo, and of the next worker.
    cluster = LocalCluster.create(directory, first_network=os.getpid() * 37 % 200 + 50)
    try:
        yield cluster
    finally:
        cluster.kill_all()
