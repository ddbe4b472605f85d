"""Failures of the balancer's network, or only of gossip: no server is removed."""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from rosterd.settings import PolicySettings
from testbed.balancer import Balancer, WebNode, throughout
from testbed.haproxy_process import ISLAND_PORT
from testbed.island import Island
from testbed.serf_agent import SerfAgent

CUTS_S = (60.0,)
FURTHER_CUTS_S = (20.0, 180.0)
"""Serf needs some ten seconds to detect the failure of each member; a hold ends long before the longest cut."""

NOTICED_WITHIN_S = 59.0
"""The time in which the agent of such a small cluster detects the failure of all others."""

HOLD_S = 30.0
"""Gossip detects the failures one after the other; the guard is engaged when more than half have failed."""

BACK_WITHIN_S = 5.0
AGREED_WITHIN_S = 60.0
"""The time until all agents see each other alive again."""

POLICY = {"hold_s": HOLD_S, "max_hold_s": HOLD_S}


def island_balancer(stack: ExitStack, directory: Path, **policy: float) -> tuple[Island, Balancer, list[WebNode]]:
    """Return a balancer on an island with three web nodes; `policy` has further settings."""
    island = stack.enter_context(Island())
    directory.mkdir()
    balancer = stack.enter_context(Balancer(directory, {"policy": {**POLICY, **policy}}, island=island))
    balancer.start()
    webs = [balancer.add_web(island.outside()) for _ in range(3)]
    balancer.wait_served(*webs)
    return island, balancer, webs


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Closes the resources of a test after it."""
    with ExitStack() as opened:
        yield opened


@pytest.mark.minutes
@pytest.mark.parametrize("cuts_s", [CUTS_S, pytest.param(FURTHER_CUTS_S, marks=pytest.mark.release)], ids=str)
def test_isolated_balancer_keeps_its_servers(tmp_path: Path, stack: ExitStack, cuts_s: tuple[float, ...]) -> None:
    """A balancer is isolated for each of these times, and serves at once afterwards."""
    places = [island_balancer(stack, tmp_path / f"{cut:.0f}") for cut in cuts_s]
    reloads = [balancer.daemon.status()["reloads"] for _, balancer, _ in places]
    begin = time.monotonic()
    for island, _, _ in places:
        island.cut()
    for cut, (island, balancer, webs), before in zip(cuts_s, places, reloads, strict=True):
        keeps_its_servers(balancer, webs, begin + cut)
        if cut > NOTICED_WITHIN_S:
            assert balancer.daemon.events("guard.engaged") != []
        island.heal()
        is_back(balancer, webs)
        assert balancer.daemon.status()["reloads"] == before


def keeps_its_servers(balancer: Balancer, webs: list[WebNode], end: float) -> None:
    """Check until a time that HAProxy has a server for each web node."""
    names = {web.name for web in webs}
    throughout(lambda: balancer.running_names() == names, end - time.monotonic(), "every server in HAProxy")


def is_back(balancer: Balancer, webs: list[WebNode]) -> None:
    """Wait until all servers answer, which needs HAProxy's checks, and until the guard ends, which needs gossip."""
    balancer.until(lambda: {web.address for web in webs} <= balancer.answering(), "answers of all", BACK_WITHIN_S)
    balancer.until(lambda: balancer.daemon.status()["guard"] == "", "the guard to end", AGREED_WITHIN_S)
    balancer.wait_converged()
    assert balancer.running_names() == {web.name for web in webs}


@pytest.mark.minutes
def test_no_request_fails_when_only_gossip_is_lost(tmp_path: Path, stack: ExitStack) -> None:
    """All members seem to have failed, but their servers answer, and are kept for longer than any hold."""
    island, balancer, webs = island_balancer(stack, tmp_path / "b")
    with balancer.traffic() as load:
        island.drop_gossip()
        balancer.daemon.wait_event("guard.engaged", within=NOTICED_WITHIN_S)
        keeps_its_servers(balancer, webs, time.monotonic() + 1.5 * HOLD_S)
        (alert,) = (each for each in balancer.daemon.status()["problems"] if each["severity"] != "ok")
        assert (alert["kind"], "port 7946" in alert["text"]) == ("isolation guard", True)
        island.restore_gossip()
        is_back(balancer, webs)
    assert {sample.backend for sample in load.samples[-60:]} == {web.address for web in webs}
    assert balancer.daemon.status()["guard"] == ""


def test_member_at_another_address_of_the_balancer_is_barred(tmp_path: Path, stack: ExitStack) -> None:
    """The member has the balancer's own port there, and HAProxy would send requests to itself without end."""
    island = stack.enter_context(Island())
    everywhere = {"proxy": {"http_bind": f":{ISLAND_PORT}"}, "policy": {"own_ports": [ISLAND_PORT + 1]}}
    balancer = stack.enter_context(Balancer(tmp_path, everywhere, island=island))
    balancer.start()
    web = balancer.add_web(island.outside())
    balancer.wait_served(web)
    further = island.add_address()
    tags = {"role": "backend", "port": str(ISLAND_PORT)}
    claim = SerfAgent(further, tmp_path / "claim", "claim", tags, join=(balancer.agent.gossip,), prefix=island.prefix)
    stack.callback(claim.close)
    claim.start()
    barred = balancer.daemon.wait_event("server.barred", server="claim")
    assert barred["reason"] == f"{further} port {ISLAND_PORT} is the balancer's own"
    assert balancer.running_names() == {web.name}
    claim.set_tags(port=str(ISLAND_PORT + 1))  # another program may use a port at which the balancer does not listen
    balancer.until(lambda: balancer.running_names() == {web.name, "claim"}, "the member at another port")


def test_high_health_score_of_the_agent_engages_the_guard(tmp_path: Path, stack: ExitStack) -> None:
    """An isolated agent gets no answers, and its health score rises before it detects the failure of all others.

    The guard's limit for the ratio of failed members is off here. No server is removed although the holds have expired,
    and the guard ends when the score is low again.
    """
    shipped = PolicySettings().guard_health_score
    by_score_alone = {"guard_health_score": shipped, "guard_failed_ratio": 1.0, "hold_s": 0.0, "max_hold_s": 0.0}
    island, balancer, webs = island_balancer(stack, tmp_path / "b", **by_score_alone)
    balancer.until(lambda: balancer.daemon.status()["guard"] == "", "a low health score", AGREED_WITHIN_S)
    mark, names = balancer.daemon.mark(), {web.name for web in webs}
    island.cut()
    engaged = balancer.daemon.wait_event("guard.engaged", mark, NOTICED_WITHIN_S)
    assert engaged["reason"].startswith("the local agent's health score is ")
    for name in names:
        balancer.daemon.wait_event("member.failed", mark, NOTICED_WITHIN_S, member=name)
    keeps_its_servers(balancer, webs, time.monotonic() + 5.0)
    assert balancer.daemon.events("server.released", mark) == []
    island.heal()
    is_back(balancer, webs)
    assert balancer.daemon.wait_event("guard.released", mark)["was"].startswith("the local agent's health score is ")
    assert {held["server"] for held in balancer.daemon.events("server.kept", mark)} == names


def test_drain_and_status_name_blocked_udp(tmp_path: Path, stack: ExitStack) -> None:
    island = stack.enter_context(Island())
    balancer = stack.enter_context(Balancer(tmp_path, island=island))
    balancer.start()
    web, daemon = balancer.add_web(island.outside()), balancer.daemon
    balancer.wait_served(web)
    assert daemon.command("status", "--check").returncode == 0

    island.drop_gossip(("udp",))
    assert f"UDP port 7946 of {web.address}" in daemon.command("drain", "--force", "--timeout=1", web.name).stderr
    balancer.until(lambda: daemon.status()["blocked_udp"], "the status to name UDP")
    status = daemon.command("status", "--check")
    assert status.returncode == 1
    assert "UDP port 7946" in " ".join(status.stdout.split())

    island.restore_gossip(("udp",))
    balancer.until(lambda: not daemon.status()["blocked_udp"], "the problem to end")
