"""A node and a balancer that have forgotten each other find each other again."""

import base64
import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack

import psutil
import pytest

from rosterd.serf.missing_search import FILE
from testbed.balancer import Balancer
from testbed.loopback import RPC_PORT, free_address
from testbed.polling import until
from testbed.serf_agent import SerfAgent
from testbed.web_server import WebServer

pytestmark = pytest.mark.minutes

KEY, OTHER_KEY = (base64.b64encode(bytes([number]) * 32).decode() for number in (1, 2))
WITHIN_S = 120.0
NO_RECONNECTS = {"reconnect_interval": "1h"}
"""Any agent that remembers a failed member dials it too, and may find it before the daemon does."""


def test_node_joins_its_seed_again_and_its_shell_ends_with_the_agent(tmp_path):
    """The balancer leaves and returns without seeds, so Serf itself looks for nobody. Neither has a gossip key."""
    address = free_address()
    (tmp_path / "rpc_key").write_text("\ufeffsecret\r\n", encoding="utf-8")
    with SerfAgent(free_address(), tmp_path / "lb", tags={"role": "balancer"}) as balancer, ExitStack() as stack:
        variables = {
            "NODE": "web1",
            "NODE_RUN": str(tmp_path),
            "NODE_ADDRESS": address,
            "SERF_ROLE": "backend",
            "SERF_JOIN": balancer.address,
            "SERF_RPC_ADDRESS": f"{address}:{RPC_PORT}",
            "SERF_RPC_AUTH_FILE": str(tmp_path / "rpc_key"),
        }
        command = [sys.executable, "-m", "rosterd_node.serf_agent"]
        node = stack.enter_context(subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.DEVNULL))
        stack.callback(node.kill)

        def is_member():
            return "web1" in balancer.command("members", "-status=alive")

        until(is_member, "the first join")
        balancer.leave()
        balancer.name = "another-incarnation"
        balancer.start()
        until(is_member, "the node to join again", WITHIN_S, every_s=0.5)

        beside = psutil.Process(node.pid).children()
        assert [each.name() for each in beside] == ["sh"]
        node.send_signal(signal.SIGINT)
        node.wait(WITHIN_S)
        until(lambda: not beside[0].is_running() or beside[0].status() == psutil.STATUS_ZOMBIE, "the shell to end")


def test_balancer_dials_a_node_that_its_agent_has_forgotten(tmp_path):
    """The node has no seeds, and at first another gossip key. Meanwhile the daemon restarts."""
    with Balancer(tmp_path, agent_settings=NO_RECONNECTS, encrypt_key=KEY) as balancer:
        balancer.start()
        web1 = balancer.add_web_agent(WebServer.start(free_address()), "web1", **NO_RECONNECTS)
        web2, web3 = (balancer.add_web(name=name) for name in ("web2", "web3"))
        balancer.wait_served(web1, web2, web3)

        def stored():
            return {row["node"] for row in json.loads((tmp_path / FILE).read_text())["machines"]}

        def missing():
            return {row["node"]: row["refuses"] for row in balancer.daemon.status()["missing_nodes"]}

        web2.agent.kill()
        web3.crash()
        balancer.until(lambda: (tmp_path / FILE).exists() and stored() == {"web2", "web3"}, "the file", WITHIN_S)
        assert balancer.daemon.command("forget", "web3").returncode == 0
        rows = json.loads((tmp_path / FILE).read_text())["machines"]
        assert [row["node"] for row in rows if row["is_given_up"]] == ["web3"], "a restart would undo it"
        balancer.agent.kill()
        balancer.agent.start()
        balancer.agent.join_now(web1.agent.gossip)
        balancer.restart_daemon()

        web2.agent.name, web2.agent.tags = "web2-b", {**web2.agent.tags, "node": "web2"}
        web2.agent.join, web2.agent.encrypt_key = (), OTHER_KEY
        web2.agent.start()
        balancer.until(lambda: missing() == {"web2": True}, "the refusal to be shown", WITHIN_S)
        assert balancer.daemon.command("status", "--check").returncode == 1

        web2.agent.kill()
        web2.agent.encrypt_key = KEY
        web2.agent.start()
        balancer.until(lambda: not missing() and not stored(), "the node to be joined", WITHIN_S)
        balancer.until(lambda: web2.address in balancer.answering(), "a response of the node")
        assert balancer.daemon.events("missing_node.joined", node="web2")
