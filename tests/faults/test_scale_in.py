"""An autoscaler ends most machines without a leave, and strangers get their addresses."""

from contextlib import ExitStack

from testbed.balancer import Balancer
from testbed.web_server import WebServer

WITHIN_S = 120.0


def test_dead_server_goes_under_the_guard_and_one_that_answers_goes_with_forget(tmp_path):
    with Balancer(tmp_path, {"policy": {"hold_s": 3600.0, "max_hold_s": 3600.0}}) as balancer, ExitStack() as stack:
        balancer.start()
        survivor, dead, answering = (balancer.add_web(node=f"web{number}") for number in (1, 2, 3))
        balancer.wait_served(survivor, dead, answering)
        dead.crash()
        answering.agent.kill()
        balancer.daemon.wait_event("guard.engaged", within=WITHIN_S)
        # Gossip finds the failures one by one, and a short hold would have ended before the guard.
        balancer.write_settings({"policy": {"hold_s": 1.0, "max_hold_s": 2.0}})
        balancer.wait_gone(dead.name, WITHIN_S)

        stranger = WebServer.start(dead.address, port=dead.server.port)
        stack.callback(stranger.kill)
        balancer.restart_daemon()
        balancer.wait_ready()
        assert balancer.daemon.status()["guard"]
        assert balancer.answering() == {survivor.address, answering.address}

        assert balancer.daemon.command("forget", "web3").returncode == 0
        balancer.wait_gone(answering.name)
        assert balancer.answering() == {survivor.address}
        balancer.until(lambda: not balancer.daemon.status()["guard"], "the guard to end")
