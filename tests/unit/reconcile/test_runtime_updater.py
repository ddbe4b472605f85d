"""Runtime changes: which actions count as done, and which the running worker has rejected."""

from collections.abc import AsyncIterator
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.model import Action, AddServer, AdminState, CutSessions, RemoveServer, Server, SetWeight
from rosterd.proxy.runtime_api.worker import OBSERVE
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.reconcile.apply.runtime_updater import RuntimeUpdater
from rosterd.telemetry.metrics import Metrics
from tests.support.haproxy_fake import HAProxyFake

ADD = AddServer("nodes", Server("web-1", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY), ())
TOO_MUCH = SetWeight("nodes", "web-1", 300)
REMOVE = RemoveServer("nodes", "web-1")


@pytest.fixture
async def fake(tmp_path: Path) -> AsyncIterator[HAProxyFake]:
    """Return an HAProxy without servers, as the contract tests verify it."""
    fake = HAProxyFake(tmp_path, "3.0")
    fake.config.write_text(fake.text("first"), encoding="utf-8")
    await fake.start()
    yield fake
    await fake.stop()


async def test_rejected_action_does_not_count_as_done(fake: HAProxyFake) -> None:
    """HAProxy's answer is kept for this worker only, so that the next plan is a reload."""
    socket = HAProxySocket(fake.runtime_socket, 5.0)
    updater = RuntimeUpdater(socket, Metrics())
    before = await observe(socket)
    await updater.apply((ADD,), before, OBSERVE)
    weight = SetWeight("nodes", "web-1", 7)
    done, running = await updater.apply((weight, TOO_MUCH), before, OBSERVE)

    assert done == (weight,)
    assert running.backends["nodes"]["web-1"].weight == 7
    (refusal,) = updater.refused_by(before.pid).items()
    assert refusal == (TOO_MUCH, "Absolute weight can only be between 0 and 256 inclusive.")
    assert updater.refused_by(before.pid + 1) == {}


async def test_action_on_a_busy_server_is_neither_done_nor_rejected(fake: HAProxyFake) -> None:
    """The next plan repeats it, without a reload."""
    socket = HAProxySocket(fake.runtime_socket, 5.0)
    updater = RuntimeUpdater(socket, Metrics())
    before = await observe(socket)
    await updater.apply((ADD,), before, OBSERVE)
    fake.refuse("del server", "Server still has connections attached to it, cannot remove it.")
    done, running = await updater.apply((REMOVE,), before, OBSERVE)
    assert done == ()
    assert "web-1" in running.backends["nodes"]
    assert updater.refused_by(before.pid) == {}


async def test_sessions_that_were_cut_are_logged_with_their_number(fake: HAProxyFake) -> None:
    """Clients notice this action, so an operator must find it in the log."""
    socket = HAProxySocket(fake.runtime_socket, 5.0)
    updater = RuntimeUpdater(socket, Metrics())
    before = await observe(socket)
    await updater.apply((ADD,), before, OBSERVE)
    with capture_logs() as logs:
        done, _ = await updater.apply((cut := CutSessions("nodes", "web-1", 3),), before, OBSERVE)
    assert done == (cut,)
    assert [(line["event"], line["server"], line["sessions"]) for line in logs] == [("sessions.cut", "web-1", 3)]


async def test_same_result_for_many_servers_is_one_event(fake: HAProxyFake) -> None:
    """This holds for requests that are cut, and for a command that HAProxy rejects."""
    socket = HAProxySocket(fake.runtime_socket, 5.0)
    updater = RuntimeUpdater(socket, Metrics())
    before = await observe(socket)
    names = [f"web-{number}" for number in range(1, 31)]
    servers = [replace(ADD.server, name=name, id=place) for place, name in enumerate(names, 1)]
    await updater.apply([AddServer("nodes", server, ()) for server in servers], before, OBSERVE)
    actions: list[Action] = [CutSessions("nodes", name, 2) for name in names]
    actions += [SetWeight("nodes", name, 300) for name in names]
    with capture_logs() as logs:
        await updater.apply(actions, before, OBSERVE)
    assert [(line["event"], line["servers_total"], len(line["names"])) for line in logs] == [
        ("servers.sessions_cut", 30, 20),
        ("runtime.commands_rejected", 30, 20),
    ]
    assert logs[0]["sessions"] == 60
    assert len(updater.refused_by(before.pid)) == 30
