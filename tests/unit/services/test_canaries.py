import pytest

from rosterd.settings import Settings
from rosterd.settings.schema import effective_service

HOSTS = {"hosts": ["*.example.org", "shop.example.org"]}


def canary_of(main, **keys):
    canary = {"name": "new", "match": {"role": "new"}, "canary_of": "shop", "canary_percent": 5, **keys}
    settings = Settings(services=[canary, {"name": "shop", **main}])
    return effective_service(settings.services[0], settings.proxy, settings.services)


@pytest.mark.parametrize(
    ("main", "check", "host"),
    [
        (HOSTS, {}, "shop.example.org"),
        (HOSTS, {"path": "/up"}, "shop.example.org"),
        (HOSTS | {"check": {"host": "inside"}}, {}, "inside"),
        (HOSTS | {"check": {"host": "inside"}}, {"host": "own"}, "own"),
        ({}, {"path": "/up"}, None),
    ],
)
def test_check_has_the_host_of_the_main_service(main, check, host):
    canary = canary_of(main, check=check)
    assert (canary.check.host, canary.hosts) == (host, ())


@pytest.mark.parametrize(
    ("main", "tls", "name"),
    [
        (HOSTS, True, "shop.example.org"),
        (HOSTS | {"server_tls": {"name": "inside"}}, {}, "inside"),
        (HOSTS, {"name": "own"}, "own"),
        (HOSTS, {"ca_file": "/ca.pem"}, None),
        (HOSTS, {"verify": False}, None),
    ],
)
def test_tls_has_the_name_of_the_main_service(main, tls, name):
    assert canary_of(main, server_tls=tls).server_tls.name == name
