"""What the manager logs of its own checks, which run beside the orders."""

import asyncio
import time

from structlog.testing import capture_logs

from rosterd.certificates.acme import own_check
from rosterd.certificates.acme.manager import AcmeManager
from rosterd.certificates.keeper import CertificateKeeper
from rosterd.proxy.socket import HAProxySocket


async def test_no_failure_is_logged_for_a_name_that_got_its_certificate_during_the_check(tmp_path, monkeypatch):
    keeper = CertificateKeeper(HAProxySocket(tmp_path / "absent", 1.0), time.monotonic, time.time)
    manager = AcmeManager(keeper, balancers=lambda: None)
    manager._checks.follow(["issued.test", "waiting.test"])

    async def slow_check(*_):
        await asyncio.sleep(0)
        manager._checks.follow(["waiting.test"])
        return "it does not resolve"

    monkeypatch.setattr(own_check, "check", slow_check)
    with capture_logs() as lines:
        await manager._check(["issued.test", "waiting.test"])
    assert [(line["event"], line["name"]) for line in lines] == [("acme.check_failed", "waiting.test")]
