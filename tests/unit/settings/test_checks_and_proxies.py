"""Mistakes in the settings of checks, retries and trusted proxies name the value and the remedy."""

import pytest
from pydantic import ValidationError

from rosterd.settings import CheckSettings, Settings
from rosterd.settings.schema import effective_check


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
        ({"check": {"overdue_s": 9, "timeout_s": 2}}, {}, "below timeout_s"),
        ({"check": {"type": "connect", "path": "/up"}}, {}, "sends no request: leave out path"),
        ({"server_tls": {"name": "a.test", "sni": "host"}}, {}, "clients would choose the name"),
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


@pytest.mark.parametrize(
    ("proxy", "seconds"),
    [
        ({"trusted_proxies": []}, 10),
        ({"trusted_proxies": ["10.0.0.0/8"]}, 75),
        ({"trusted_proxies": ["10.0.0.0/8"], "keep_alive_timeout_s": 5}, 5),
    ],
)
def test_idle_connections_outlast_the_pools_of_trusted_proxies(proxy, seconds):
    found = Settings(proxy=proxy).proxy
    assert min(found.keep_alive_timeout_s, found.client_timeout_s) == seconds


def test_canary_sends_the_hosts_of_its_main_service_as_sni():
    canary = {"name": "next", "canary_of": "a", "canary_percent": 5, "server_tls": {"sni": "host"}}
    _, found = Settings(services=[{"name": "a", "hosts": ["a.test"]}, canary]).services
    assert (found.server_tls.sni, found.server_tls.name) == ("host", "a.test")


@pytest.mark.parametrize(
    ("check", "seconds"),
    [({}, 4), ({"timeout_s": 30}, 0), ({"timeout_s": 30, "overdue_s": 9}, 9), ({"overdue_s": 0}, 0)],
)
def test_check_with_its_own_timeout_is_never_overdue_unless_asked(check, seconds):
    [service] = Settings(services=[{"name": "a", "check": check}]).services
    assert effective_check(service, 60).overdue_s == seconds
