"""A balancer's Serf agent, started by the program that the images and the packages use."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

from testbed.loopback import RPC_PORT
from testbed.polling import until
from tests.support.node_machine import KEY


def members_of(address):
    command = ["serf", "members", "-status=alive", f"-rpc-addr={address}:{RPC_PORT}"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


@contextmanager
def balancer_agent(folder, address, key, snapshot="snapshot", environ=os.environ):
    """Run the agent with its files and its `log` in a folder, and stop it gracefully."""
    (folder / "key").write_text(KEY)
    environ = environ | {
        "NODE": "lb",
        "NODE_RUN": str(folder),
        "NODE_ADDRESS": address,
        "SERF_ROLE": "balancer",
        "SERF_RPC_ADDRESS": f"{address}:{RPC_PORT}",
        "SERF_ENCRYPT_KEY_FILE": str(folder / "key") if key else "",
        "SERF_SNAPSHOT_FILE": str(folder / snapshot),
    }
    command = [sys.executable, "-m", "rosterd_node.serf_agent"]
    with (folder / "log").open("w") as log, subprocess.Popen(command, env=environ, stdout=log, stderr=log) as process:
        try:
            until(lambda: "alive" in members_of(address), "the agent", details=(folder / "log").read_text)
            yield
        finally:
            process.send_signal(signal.SIGINT)
