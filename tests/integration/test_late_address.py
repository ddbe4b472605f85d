"""A machine that gets its address only after its agent has begun to start."""

import os
import subprocess
import sys

import pytest

SCRIPT = """
ip link add docker0 type veth peer name docker1 && ip addr add 172.17.0.1/16 dev docker0
ip link add eth0 type veth peer name eth1
for name in lo docker0 docker1 eth0 eth1; do ip link set $name up; done
"$0" -m rosterd_node.serf_agent &
for _ in $(seq 30); do [ ! -e "$NODE_RUN/started" ] || break; sleep 0.1; done
ip addr add 10.9.0.2/24 dev eth0
wait
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
def test_agent_starts_only_once_it_has_a_route_to_its_seed(tmp_path):
    (serf := tmp_path / "serf").write_text('#!/bin/sh\n[ "$1" != agent ] || ip -brief addr >"$NODE_RUN/started"\n')
    serf.chmod(0o755)
    variables = {"NODE": "web1", "NODE_RUN": str(tmp_path), "SERF_ROLE": "backend", "SERF_JOIN": "10.9.0.1"}
    environ = os.environ | variables | {"PATH": f"{tmp_path}:{os.environ['PATH']}:/sbin"}
    command = "unshare", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", SCRIPT, sys.executable
    subprocess.run(command, env=environ, check=True, timeout=60)
    assert "10.9.0.2" in (tmp_path / "started").read_text()
