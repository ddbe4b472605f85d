"""The requests to both versions before a switch, with a real web server in the place of each."""

import asyncio
from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from rosterd.releases.deploy_query import tried_in, try_payload
from rosterd.releases.rehearsal import Tried
from rosterd.releases.switch import Side, Switch
from rosterd.settings import ServiceSettings
from rosterd.steering.trial_requests import TrialRequests
from testbed.web_server import WebServer


@pytest.fixture
def web():
    started = WebServer.start()
    yield started
    started.kill()


async def test_new_server_that_no_poll_has_seen_up_is_not_a_failure(web):
    """The script learns of its health from HAProxy itself, and so before the daemon does."""
    old = SimpleNamespace(name="old", side=Side.OLD, is_up=True, can_stand_in=True)
    new = SimpleNamespace(name="new", side=Side.NEW, is_up=False, can_stand_in=False)
    lines = {
        name: SimpleNamespace(name=name, address=ip_address(web.address), port=web.port) for name in ("old", "new")
    }
    watch = SimpleNamespace(counted_services={"shop"}, seats={"shop": [old, new]})
    watch.switch = Switch("abcd1234", "", "", "", new=frozenset({"new"}))
    watch.check_of = lambda service, _server: service.check
    report = SimpleNamespace(decided=SimpleNamespace(lines={"shop": lines}), tls=SimpleNamespace(is_on=False))
    trials = TrialRequests({"abcd1234": watch}, lambda: report, lambda: [ServiceSettings(name="shop")])
    payload = try_payload("abcd1234", "")

    assert tried_in(await trials.answer(payload)) is None
    new.is_up = True
    for _ in range(600):
        if tried := tried_in(await trials.answer(payload)):
            break
        await asyncio.sleep(0.05)
    assert tried == Tried(200, 200)
