"""The digest by which balancers compare their settings."""

import pytest

from rosterd.settings import Settings
from rosterd.settings.digest import settings_digest

USUAL = {"services": [{"name": "app"}], "declared": [{"hosts": ["*"]}]}


@pytest.mark.parametrize(
    ("change", "differs"),
    [
        ({"proxy": {"server_timeout_s": 5}}, True),
        ({"services": [{"name": "app", "check": {"timeout_s": 5}}]}, True),
        ({"declared": [{"hosts": ["*"], "server_timeout_s": 5}]}, True),
        ({"proxy": {"server_timeout_s": 60, "last_server_grace_s": 0}}, False),
        ({"declared": [{"hosts": ["*"], "wait_for_server_s": 0}]}, False),
        ({"proxy": {"http_bind": ":80,[::]:80", "maxconn": 50}, "tls": {"bind": ":443,[::]:443"}}, False),
        ({"services": [{"name": "app", "check": {"path": "/?token=secret"}}]}, False),
    ],
)
def test_digest_covers_the_treatment_of_requests_and_no_machine_or_secret(change, differs):
    usual, changed = (settings_digest(Settings.model_validate(each)) for each in (USUAL, USUAL | change))
    assert (usual != changed) is differs
