"""The map of host names, in the configuration text and in its own file."""

from rosterd.model import HostChange
from rosterd.proxy.config_text.host_map import entries_shown, host_changes, hosts_in, map_of, with_hosts
from rosterd.services.route_map import change_in_words
from rosterd.services.routes import Route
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


def test_reserved_name_has_one_entry_whether_a_service_has_it_or_not() -> None:
    fences = {Route("a", ""): None, Route("b", ""): None, Route("*.c", ""): None}
    text = with_hosts(TEXT, PATH, [service("shop", "a", "*.c")], fences)
    assert map_of(text) == "a shop\nc:* shop\nb rosterd:no-route\n"


def test_first_entry_of_a_key_counts_as_in_haproxy() -> None:
    """0.10.0 wrote a second one."""
    assert hosts_in(with_hosts(TEXT, PATH, [service("shop", "a")]) + "#@ a rosterd:no-route\n") == {"a": "shop"}
    assert entries_shown("0x55d0 a shop\n0x55e0 a rosterd:no-route\n\n") == {"a": "shop"}


def test_refusal_to_show_a_map_is_no_empty_map() -> None:
    assert entries_shown("Unknown map identifier. Please use #<id> or <file>.\n\n") is None
    assert entries_shown("\n") == {}


def test_removed_host_names_come_last_in_the_changes() -> None:
    old, new = {"a": "x", "b": "x", "c": "x"}, {"b": "y", "c": "x", "d": "x"}
    assert list(host_changes(old, new, PATH)) == [
        HostChange("y", "b", PATH, "set"),
        HostChange("x", "d", PATH, "add"),
        HostChange("x", "a", PATH, "del"),
    ]


ROUTED = [
    ServiceSettings(name="api", hosts=["*.a.org"], paths=["/", "/v:1"], strip_path=True),
    ServiceSettings(name="new", canary_of="api", canary_percent=0.29),
]


def test_template_that_only_looks_up_hosts_gets_no_other_entries() -> None:
    assert map_of(with_hosts(TEXT, PATH, ROUTED)) == "a.org:* api\n"


def test_changes_in_words_have_no_internal_key() -> None:
    keys = {"hosts": ["a.org"], "paths": ["/v1"], "redirect_from": ["b.org"], "wait_for_server_s": 5}
    services = [ServiceSettings(name="api", allow=["10.0.0.0/8"], maintenance=True, **keys)]
    text = with_hosts(f"{TEXT}# USES. :RULES :MAINTENANCE :WAIT\n", PATH, services, {Route("*.c.org", ""): None})
    assert list(filter(None, map(change_in_words, host_changes({}, hosts_in(text), PATH)))) == [
        "api has new rules",
        "api is in maintenance",
        "up to 1000 requests of api may wait for 5 s",
        "b.org redirects to api",
        "host a.org with path /v1 leads to api",
        "host *.c.org is reserved, and gets 404",
    ]


def test_route_is_added_after_its_options_and_removed_before_them() -> None:
    entries = hosts_in(with_hosts(f"{TEXT}# USES.\n", PATH, ROUTED))
    assert [change_in_words(each) for each in host_changes({}, entries, PATH)][-5:] == [
        "api strips /v:1",
        "canary new gets 0.29 %",
        "new is the canary of api",
        "host *.a.org leads to api",
        "host *.a.org with path /v:1 leads to api",
    ]
    assert [each.name for each in host_changes(entries, {}, PATH)] == list(entries)[::-1]
