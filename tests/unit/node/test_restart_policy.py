"""An engine that goes on refusing a restart policy. `e2e/test_engine_contract.py` has a real one during a crash."""

from types import SimpleNamespace

import pytest
from docker.errors import APIError

from rosterd_node.lock import restart_policy


@pytest.mark.parametrize(("status", "waits_s"), [(404, ()), (409, ()), (500, restart_policy.RETRY_DELAYS_S)])
def test_lasting_error_is_raised_and_only_that_of_the_server_is_tried_again(monkeypatch, status, waits_s):
    error, slept_s = APIError("refused", SimpleNamespace(status_code=status)), []

    def refuse(*_arguments, **_options):
        raise error

    monkeypatch.setattr(restart_policy, "time", SimpleNamespace(sleep=slept_s.append))
    with pytest.raises(APIError) as raised:
        restart_policy.set_restart_policy(SimpleNamespace(update_container=refuse), "app", {"Name": "no"})
    assert raised.value is error
    assert tuple(slept_s) == waits_s
