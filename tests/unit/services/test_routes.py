"""Routes and canaries in the settings."""

import pytest
from pydantic import ValidationError

from rosterd.services.routes import default_service
from rosterd.settings import ServiceSettings, Settings

SHOP = {"name": "shop", "match": {"role": "shop"}}
CANARY = {"name": "new", "canary_of": "shop", "canary_percent": 5}
TCP = {"mode": "tcp", "bind": ":1"}


@pytest.mark.parametrize(
    "path",
    [
        "",
        "api",
        "/a b",
        "/a\n",
        "/a;b",
        "/a#",
        "/a'",
        "/$A",
        "/a?b",
        "/a/*",
        "//a",
        "/%",
        "/é",
        "/a/..",
        "/./a",
        "/%2e%2E",
    ],
)
def test_bad_prefix_is_rejected(path):
    with pytest.raises(ValidationError, match=r"paths\.0"):
        ServiceSettings(name="a", paths=[path])


@pytest.mark.parametrize(
    ("services", "words"),
    [
        ([SHOP | {"paths": ["/a"]}, {"name": "b", "paths": ["/a/"]}], "[1].paths: path /a already leads to shop"),
        ([SHOP | {"hosts": ["x"]}, {"name": "b", "hosts": ["X"], "paths": ["/"]}], "[1].hosts: host x already"),
        ([SHOP | {"strip_path": True}], "has no prefix to remove"),
        ([SHOP | TCP | {"paths": ["/a"]}], "are for mode http"),
        ([SHOP | {"canary_percent": 0}], "is for a canary"),
        ([SHOP, CANARY | {"canary_percent": None}], "a canary needs one"),
        ([SHOP, CANARY | {"canary_percent": 0.001}], "finer than"),
        ([SHOP, CANARY | {"canary_percent": float("nan")}], "canary_percent"),
        ([SHOP, CANARY | TCP], "is for mode http"),
        ([SHOP, CANARY | {"hosts": ["x"], "wait_for_server_s": 1}], "leave out hosts and wait_for_server_s"),
        ([CANARY], "[0].canary_of: there is no service shop"),
        ([SHOP, CANARY | {"canary_of": "new"}], "new is a canary"),
        ([SHOP | TCP, CANARY], "shop is a TCP service"),
        ([SHOP, CANARY, CANARY | {"name": "newer"}], "[2].canary_of: shop already has the canary new"),
        ([SHOP, CANARY | {"match": {"role": "shop", "version": "2"}}], "every member of new also matches shop"),
    ],
)
def test_conflict_is_rejected(services, words):
    with pytest.raises(ValidationError) as raised:
        Settings(services=services)
    assert words in str(raised.value)


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        ([{"name": "a", "hosts": ["a"]}, {"name": "b", "hosts": ["b"]}], "a"),
        ([{"name": "a", "hosts": ["a"]}, SHOP], "shop"),
        ([CANARY, SHOP | {"hosts": ["a"]}], "shop"),
        ([{"name": "a", "paths": ["/a"]}, {"name": "b", "hosts": ["b"]}], None),
    ],
)
def test_default_service(services, expected):
    found = default_service(Settings(services=services).services, "first_service")
    assert (found and found.name) == expected


def test_unknown_host_gets_no_service_by_default():
    settings = Settings(services=[{"name": "a", "hosts": ["a"]}])
    assert default_service(settings.services, settings.proxy.unrouted) is None
