"""The map of host names, in the configuration text and in its own file."""

from __future__ import annotations

from rosterd.model import HostChange
from rosterd.proxy.config_text.host_map import host_changes, hosts_in, map_of, with_hosts
from rosterd.settings import ServiceSettings

PATH = "/etc/haproxy.cfg.hosts"
TEXT = f"frontend f\n    use_backend %[req.hdr(host),map_str({PATH})]\n"


def service(name, *hosts):
    return ServiceSettings(name=name, hosts=hosts)


def test_host_map_is_read_back_from_the_text() -> None:
    text = with_hosts(TEXT, PATH, [service("shop", "Shop.example.org"), service("other", "*.example.org")])
    assert text.startswith(TEXT)
    assert map_of(text) == "shop.example.org shop\nexample.org:* other\n"
    assert hosts_in(text) == {"shop.example.org": "shop", "example.org:*": "other"}


def test_text_without_hosts_has_an_empty_map() -> None:
    """HAProxy needs the map file even if it is empty."""
    assert map_of(with_hosts(TEXT, PATH, [])) == ""


def test_text_that_does_not_use_the_map_is_unchanged() -> None:
    assert with_hosts("global\n", PATH, [service("b", "a")]) == "global\n"
    assert map_of("global\n#@ a b\n") is None
    assert hosts_in("global\n#@ a b\n") == {}


def test_removed_host_names_come_last_in_the_changes() -> None:
    old, new = {"a": "x", "b": "x", "c": "x"}, {"b": "y", "c": "x", "d": "x"}
    assert list(host_changes(old, new, PATH)) == [
        HostChange("y", "b", PATH, "set"),
        HostChange("x", "d", PATH, "add"),
        HostChange("x", "a", PATH, "del"),
    ]
