"""Mistakes in the settings of checks, retries and trusted proxies name the value and the remedy."""

import pytest
from pydantic import ValidationError

from rosterd.settings import CheckSettings, Settings


@pytest.mark.parametrize(
    ("given", "expected"), [(204, "204"), ("200 - 299, 401", "200-299,401"), (["2XX", 401], "200-299,401")]
)
def test_status_is_accepted_as_people_write_it(given, expected):
    assert CheckSettings(status=given).status == expected


@pytest.mark.parametrize(
    ("service", "proxy", "words"),
    [
        ({"check": {"status": "299-200"}}, {}, "'299-200'"),
        ({"check": {"status": "200\n    server x"}}, {}, "not a status"),
        ({"check": {"path": "health"}}, {}, "'health'"),
        ({"check": {"host": "http://shop.test"}}, {}, "'http://shop.test'"),
        ({"wait_for_server_s": 3}, {"retries": 0}, "raise retries"),
        ({}, {"trusted_proxies": ["10.0.0.5/8"]}, "10.0.0.0/8"),
        ({}, {"trusted_proxies": ["cdn.test"]}, "'cdn.test'"),
        ({}, {"trusted_proxies": ["fe80::1%a b"]}, "zone"),
        ({}, {"accept_proxy_protocol": True}, "trusted_proxies"),
    ],
)
def test_mistake_is_reported_once(service, proxy, words):
    with pytest.raises(ValidationError) as raised:
        Settings.model_validate({"services": [{"name": "a", **service}], "proxy": proxy})
    (error,) = raised.value.errors()
    assert words in error["msg"]
