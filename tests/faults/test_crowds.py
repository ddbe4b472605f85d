"""Many nodes crash, leave or return at once."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from demo.traffic.load import Load
from testbed.balancer import Balancer, WebNode, throughout
from testbed.web_server import WebServer

NODES = 8
BACK_WITHIN_S = 60.0
"""Long enough for a busy machine: an idle one needs two seconds."""

NOTICED_WITHIN_S = 120.0
"""The time in which a small cluster detects crashed nodes."""


def failed(load: Load) -> list[str]:
    """Return the failures so far as text."""
    return [f"{sample.failure}: {sample.status}" for sample in load.samples if sample.failure is not None]


def revive(balancer: Balancer, web: WebNode) -> WebNode:
    """Start a crashed web node again, with the same name, address and port."""
    server = WebServer.start(web.address, port=web.server.port)
    return balancer.add_web_agent(server, web.name)


def give_priority(balancer: Balancer) -> None:
    """Let the balancer run before the other nodes' agents, as on a machine of its own. Only root can."""
    for pid in (balancer.agent.pid, balancer.daemon.pid, balancer.running().pid):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(PermissionError, ProcessLookupError):
                os.setpriority(os.PRIO_PROCESS, int(thread.name), -15)


@pytest.mark.parametrize(
    "killed", [pytest.param(NODES // 2, marks=pytest.mark.release), NODES - 1], ids=["half", "all but one"]
)
def test_no_request_fails_when_many_nodes_crash_at_once(tmp_path: Path, killed: int) -> None:
    """Their servers are held, and serve at once when the nodes return. It takes three retries for each of them."""
    with Balancer(tmp_path, {"proxy": {"retries": 3 * killed}}) as balancer:
        balancer.start()
        webs = [balancer.add_web() for _ in range(NODES)]
        balancer.wait_served(*webs)
        names = {web.name for web in webs}
        with balancer.traffic() as load:
            for web in webs[:killed]:
                web.crash()
            throughout(lambda: balancer.running_names() == names, 5.0, "every server in HAProxy")
            assert {sample.backend for sample in load.samples[-100:]} == {web.address for web in webs[killed:]}
            with ThreadPoolExecutor(killed) as pool:
                again = list(pool.map(lambda web: revive(balancer, web), webs[:killed]))
            balancer.until(
                lambda: {web.address for web in webs} <= balancer.answering(4 * NODES), "answers of all", BACK_WITHIN_S
            )
            assert {web.name for web in again} <= names


def test_all_servers_are_kept_when_all_nodes_crash_at_once(tmp_path: Path) -> None:
    """Clients get the error page, and each node that returns serves at once."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        webs = [balancer.add_web() for _ in range(NODES)]
        balancer.wait_served(*webs)
        names = {web.name for web in webs}
        for web in webs:
            web.crash()
        balancer.until(lambda: balancer.get()[0] == 503, "the page")
        assert "No server is available" in balancer.get()[1]
        throughout(lambda: balancer.running_names() == names, 5.0, "every server in HAProxy")
        first = revive(balancer, webs[0])
        balancer.until(lambda: balancer.answering(4) == {first.address}, "the first to answer", BACK_WITHIN_S)
        with balancer.traffic():
            for web in webs[1:]:
                revive(balancer, web)
            balancer.until(lambda: {web.address for web in webs} <= balancer.answering(4 * NODES), "all to answer")
        assert balancer.daemon.status()["reloads"] == 0


@pytest.mark.parametrize("leaving", [10, pytest.param(50, marks=pytest.mark.release)])
def test_no_request_fails_when_many_nodes_leave_at_once(tmp_path: Path, leaving: int) -> None:
    """Serf loses some of fifty leaves; all servers are removed in the end."""
    with Balancer(tmp_path, {"policy": {"hold_s": 2.0}}) as balancer:
        balancer.start()
        stays = balancer.add_web()
        with ThreadPoolExecutor(8) as pool:
            webs = list(pool.map(lambda _: balancer.add_web(), range(leaving)))
        balancer.until(lambda: len(balancer.running_names()) == leaving + 1, "all of them in HAProxy", 60.0)
        balancer.wait_converged()
        give_priority(balancer)
        with balancer.traffic():
            for web in webs:
                web.agent.interrupt()
            time.sleep(2.0)  # the agents need this time to leave; then the web servers are killed
            for web in webs:
                web.server.kill()
            balancer.until(lambda: balancer.running_names() == {stays.name}, "the removal of the others", 120.0)
        assert balancer.daemon.status()["reloads"] == 0


def test_guard_override_removes_the_servers_of_failed_members(tmp_path: Path) -> None:
    """The guard keeps them before. The override ends with the guard.

    One server is kept until another one answers, since the service has a minimum of servers.
    """
    with Balancer(tmp_path, {"policy": {"hold_s": 20.0, "max_hold_s": 20.0}}) as balancer:
        balancer.start()
        webs = [balancer.add_web() for _ in range(4)]
        balancer.wait_served(*webs)
        assert balancer.daemon.command("guard", "override").returncode == 1
        for web in webs:
            web.crash()
        balancer.daemon.wait_event("guard.engaged", within=NOTICED_WITHIN_S)
        # Gossip declares the last of them failed half a minute after the first.
        failed = balancer.daemon.events
        balancer.until(lambda: len(failed("member.failed")) == len(webs), "all to have failed", NOTICED_WITHIN_S)
        kept = balancer.running_names()
        throughout(lambda: balancer.running_names() == kept, 25.0, "the failed servers in HAProxy")
        done = balancer.daemon.command("guard", "override")
        assert done.returncode == 0, done.stderr
        balancer.daemon.wait_event("guard.overridden")
        balancer.until(
            lambda: len(balancer.running_names()) == 1, "the removal of all servers but one", NOTICED_WITHIN_S
        )
        balancer.until(lambda: balancer.daemon.status()["guard_overridden"] == "", "the override to end with the guard")
        (last,) = balancer.running_names()
        assert balancer.daemon.server(last)["kept"] == "overdue"
        newcomer = balancer.add_web()
        balancer.wait_gone(last)
        balancer.wait_served(newcomer)
