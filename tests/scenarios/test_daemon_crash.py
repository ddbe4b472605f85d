"""The servers of failed members: one crash in one cluster, seen by three balancers.

Gossip needs ten seconds to detect a crash, so there is only one, and each test waits for one of its effects:

    dead    its agent and its web server are killed
    mute    only its agent is killed: it still answers requests
    gone    leaves gracefully

`usual` is a balancer with a short hold. `forgetful` is another, whose agent soon forgets members that left or failed.
`doubtful` serves only `dead` and `mute`: all of its members fail at once.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import datetime

import pytest

from demo.traffic.load import Load, last_answer
from testbed.balancer import Balancer, WebNode, throughout

DETECTED_WITHIN_S = 120.0
"""The time in which gossip detects a crash: 6 to 13 s, longer on a busy machine."""

REAPED_WITHIN_S = 120.0
"""The time in which an agent forgets a member: it checks every 15 s."""

HOLD_S = 1.0
FORGETS = {"reconnect_timeout": "1s", "tombstone_timeout": "1s"}
LONG_HOLD_S = 6.0
"""Longer than the time between the detected failures of two nodes that crash together."""

DOOMED = {"policy": {"hold_s": LONG_HOLD_S}, "services": [{"name": "nodes", "match": {"doomed": "yes"}}]}
POLICY = {"policy": {"hold_s": HOLD_S}}


@dataclass(frozen=True, slots=True)
class Crash:
    """A cluster just after the crash; `load` has been sending requests through `usual` since before."""

    usual: Balancer
    forgetful: Balancer
    doubtful: Balancer
    dead: WebNode
    mute: WebNode
    gone: WebNode
    load: Load


@pytest.fixture(scope="module")
def crash(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Crash]:
    """Three balancers with six web nodes under load, and then the crash. No request may fail."""
    with ExitStack() as stack:
        usual = stack.enter_context(Balancer(tmp_path_factory.mktemp("u"), POLICY))
        forgetful = stack.enter_context(Balancer(tmp_path_factory.mktemp("f"), POLICY, FORGETS))
        doubtful = stack.enter_context(Balancer(tmp_path_factory.mktemp("d"), DOOMED))
        for balancer in (usual, forgetful, doubtful):
            balancer.start()
            if balancer is not usual:
                balancer.agent.join_now(usual.address)
        dead, mute = usual.add_web(doomed="yes"), usual.add_web(doomed="yes")
        gone, *others = (usual.add_web() for _ in range(4))
        usual.wait_served(dead, mute, gone, *others)
        forgetful.wait_served(dead, mute, gone, *others)
        doubtful.wait_served(dead, mute)
        with usual.traffic() as load:
            usual.wait_joined(gone)
            gone.agent.interrupt()
            # The leave comes before the crash: gossip among agents that have just crashed may lose it.
            for balancer in (usual, forgetful):
                balancer.wait_removed(gone)
            dead.crash()
            mute.agent.kill()
            yield Crash(usual, forgetful, doubtful, dead, mute, gone, load)


def test_server_of_a_crashed_node_is_held_and_then_removed(crash: Crash) -> None:
    """HAProxy's checks keep traffic away during the hold. The server does not answer, so it is removed afterwards."""
    usual, dead = crash.usual, crash.dead
    usual.until(lambda: usual.daemon.server(dead.name).get("up") is False, "HAProxy to have it down")
    assert usual.daemon.member(dead.name)["status"] == "alive"
    assert dead.name in usual.running_names()

    usual.daemon.wait_event("server.kept", within=DETECTED_WITHIN_S, server=dead.name, why="failed")
    usual.daemon.wait_event("server.released", within=HOLD_S + 60.0, server=dead.name)
    usual.wait_gone(dead.name)
    held, released = (usual.daemon.events(event, server=dead.name) for event in ("server.kept", "server.released"))
    assert seconds_between(held[0], released[0]) > HOLD_S - 0.1  # the lines are written a moment after the decision


def test_no_request_fails_in_a_crash(crash: Crash) -> None:
    """The other servers answer from the first moment on; the fixture fails if any request failed."""
    usual = crash.usual
    usual.until(
        lambda: crash.dead.name not in usual.running_names(), "the removal of the dead server", DETECTED_WITHIN_S
    )
    last, newest = last_answer(crash.load.samples, crash.dead.address), crash.load.samples[-1]
    assert last is not None
    assert newest.sent > last
    assert newest.failure is None


def test_server_of_a_failed_member_stays_while_its_health_check_passes(crash: Crash) -> None:
    """This holds after the hold has expired too."""
    usual, mute = crash.usual, crash.mute
    usual.daemon.wait_event("server.kept", within=DETECTED_WITHIN_S, server=mute.name, why="failed")
    usual.until(lambda: usual.daemon.member(mute.name)["status_age_s"] > 2 * HOLD_S, "the end of the hold")
    throughout(lambda: mute.name in usual.running_names(), 1.0, "the mute server in HAProxy")
    assert mute.address in usual.answering()
    server = usual.daemon.server(mute.name)
    assert (server["kept"], server["up"]) == ("failed", True)


def test_guard_keeps_all_servers_if_all_members_fail(crash: Crash) -> None:
    """If all members fail at once, the balancer itself is probably isolated. The status names the guard."""
    doubtful = crash.doubtful
    doubtful.daemon.wait_event("guard.engaged", within=DETECTED_WITHIN_S)
    doubtful.until(
        lambda: doubtful.daemon.member(crash.dead.name)["status_age_s"] > LONG_HOLD_S + 1.0, "the hold to be over"
    )
    throughout(lambda: crash.dead.name in doubtful.running_names(), 1.0, "the dead server in HAProxy")
    assert doubtful.daemon.status()["guard"] == "2 of 2 servers of nodes are failed or unseen"
    assert "isolation guard: gossip does not reach" in doubtful.daemon.command("status").stdout


def test_daemon_forgets_a_reaped_member_without_a_server(crash: Crash) -> None:
    """Serf forgets members that left or failed; the daemon does so too when they have no server any more."""
    forgetful = crash.forgetful
    for node in (crash.gone, crash.dead):
        forgetful.daemon.wait_event("member.reaped", within=REAPED_WITHIN_S, member=node.name)
        wait_forgotten(forgetful, node)


def test_server_of_a_reaped_member_stays_while_its_health_check_passes(crash: Crash) -> None:
    """A restarted agent does not know the member either, so the server is held as unseen."""
    forgetful, mute = crash.forgetful, crash.mute
    forgetful.daemon.wait_event("member.reaped", within=REAPED_WITHIN_S, member=mute.name)
    throughout(lambda: mute.name in forgetful.running_names(), 1.0, "the mute server in HAProxy")
    assert forgetful.daemon.member(mute.name)["status"] == "unseen"
    assert mute.address in forgetful.answering()


def test_alive_member_takes_over_the_address_of_a_failed_one(crash: Crash) -> None:
    """The old server is removed at once, and the new one gets the requests."""
    usual, mute = crash.usual, crash.mute
    usual.daemon.wait_event("server.kept", within=DETECTED_WITHIN_S, server=mute.name, why="failed")
    successor = usual.add_web_agent(mute.server, name=f"{mute.name}-again")
    usual.wait_gone(mute.name)
    usual.wait_served(successor)
    usual.daemon.wait_event("server.displaced", server=mute.name, by=successor.name)


def wait_forgotten(balancer: Balancer, web: WebNode) -> None:
    """Wait until neither the daemon nor HAProxy has the node any more."""
    balancer.until(lambda: balancer.daemon.member(web.name) == {}, f"{web.name} to be forgotten")
    balancer.wait_gone(web.name)


def seconds_between(first: dict[str, str], second: dict[str, str]) -> float:
    """Return the time from one log line to another."""
    start, end = (datetime.fromisoformat(line["time"]) for line in (first, second))
    return (end - start).total_seconds()
