"""Reloads: one that has to wait is no failure, and each attempt is reported."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.config.rollout import Rollout
from rosterd.errors import ReloadFailed
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.diagnostics import KnownWarnings
from rosterd.proxy.installer import Checker, Installer
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.journal import shown_reasons
from rosterd.reconcile.reloader import POSTPONE_S, Postponed, Reloader
from rosterd.reconcile.report import LastReload
from tests.support.attempts import GOOD, RELOAD, Tried, outcome
from tests.support.haproxy_fake import HAProxyFake


@pytest.fixture
async def fake(tmp_path: Path) -> AsyncIterator[HAProxyFake]:
    """Return an HAProxy without old workers, as the contract tests verify it."""
    fake = HAProxyFake(tmp_path, "3.0")
    fake.config.write_text(fake.text("first"), encoding="utf-8")
    await fake.start()
    yield fake
    await fake.stop()


# The settings allow at least one old worker. With a maximum of 0, the first reload has to wait.
NO_OLD_WORKER = GOOD.settings.model_copy(
    update={"reload": GOOD.settings.reload.model_copy(update={"max_old_workers": 0})}
)
WAITS = replace(GOOD, settings=NO_OLD_WORKER)


@pytest.fixture
def tried() -> Tried:
    """Return attempts with a proven blueprint."""
    rollout = Rollout(WAITS, None)
    rollout.prove(WAITS)
    return Tried(rollout)


@pytest.fixture
def reloader(fake: HAProxyFake, tmp_path: Path, tried: Tried) -> Reloader:
    """Return the reloader of this HAProxy, with the clock of the attempts."""
    master = Master(HAProxySocket(fake.master_socket, 5.0), 5.0)
    file = ConfigFile(fake.config, tmp_path / "state")
    installer = Installer(file, Checker("haproxy", 5.0), master, lambda: tried.now)
    return Reloader(attempts=tried.attempts, installer=installer, warnings=KnownWarnings(), clock=lambda: tried.now)


async def test_reload_that_waits_for_old_workers_is_no_failure(reloader: Reloader, tried: Tried) -> None:
    """It stays requested, is due again in a moment, and is logged once however often it is tried."""
    wanted = await asyncio.to_thread(outcome, WAITS)
    reloader.request_now(wanted.desired)
    with capture_logs() as logs:
        for _ in range(2):
            assert reloader.is_due
            assert await reloader.reload(wanted, RELOAD) is Postponed.POSTPONED
            assert (reloader.is_wanted, reloader.is_due) == (True, False)
            assert reloader.due_at == tried.now + POSTPONE_S
            tried.now += POSTPONE_S
    assert [line["event"] for line in logs] == ["reload.postponed"]
    assert (tried.attempts.error, tried.attempts.last_failure) == ("", "")
    assert (reloader.reloads, reloader.last_reload) == (0, None)


async def test_reload_has_to_wait_only_while_haproxy_reports_old_workers(
    reloader: Reloader, tried: Tried, fake: HAProxyFake
) -> None:
    """An HAProxy that does not answer is no reason to wait: the attempt reports it."""
    wanted = await asyncio.to_thread(outcome, WAITS)
    reloader.request_now(wanted.desired)
    assert await reloader.has_to_wait(RELOAD)
    assert reloader.due_at == tried.now + POSTPONE_S
    await fake.stop()
    assert not await reloader.has_to_wait(RELOAD)


async def test_last_reload_has_its_time_and_reasons(reloader: Reloader, tried: Tried) -> None:
    tried.now += 5.0
    reloader.took_effect(RELOAD)
    assert reloader.reloads == 1
    assert reloader.last_reload == LastReload(tried.now, tuple(shown_reasons(RELOAD)), "")


async def test_last_reload_without_effect_has_its_error(reloader: Reloader, tried: Tried) -> None:
    """It is not counted as a proven reload."""
    reloader.had_no_effect(WAITS, RELOAD, ReloadFailed("HAProxy reloaded, but a server is missing"))
    assert reloader.reloads == 0
    expected = LastReload(tried.now, tuple(shown_reasons(RELOAD)), "HAProxy reloaded, but a server is missing")
    assert reloader.last_reload == expected
