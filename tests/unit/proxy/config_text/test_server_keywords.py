"""No reader of server options takes a value for a keyword, as with `cookie {{ server.node }}` on a node `backup`."""

from ipaddress import ip_address

import pytest

from rosterd.config.review.servers import active
from rosterd.model import AddServer, AdminState, Server
from rosterd.proxy.config_text.parser import read_contents
from rosterd.proxy.config_text.proxies import proxies_in
from rosterd.proxy.config_text.steering_lines import can_split
from rosterd.proxy.runtime_api.actions import lines_of
from rosterd.reconcile.plan import probes
from rosterd_node.shared.server_keywords import is_disabled, keyword_pairs, value_of
from rosterd_node.shared.stored_servers import with_servers_disabled

WEB = Server("web", 1, ip_address("10.0.0.1"), 80, 100, AdminState.READY)


def conclusions(keyword, value):
    """Return what the readers make of a line with this option."""
    options = (keyword, value, "maxconn", "5")
    text = f"backend nodes\n balance roundrobin\n server web 10.0.0.1:80 {' '.join(options)}\n"
    (proxy,) = proxies_in(text)
    (line,) = proxy.all("server")
    return {
        "review": (len(active(proxy, [line])), proxy.has_flag(line, value), proxy.value_of(line, value)),
        "split": can_split(read_contents(text, {"nodes": {"web"}}), "nodes"),
        "checked": read_contents(text, {"nodes": ()}).checked_static,
        "commands": lines_of(AddServer("nodes", WEB, options))[1:],
        "probe": len(probes.options_of(options, has_cookies=False)),
        "stored": with_servers_disabled(text).endswith("weight 0 disabled\n"),
    }


@pytest.mark.parametrize("keyword", ["cookie", "set-proxy-v2-tlv-fmt(0xE1)"])
@pytest.mark.parametrize("value", ["backup", "disabled", "check", "agent-check", "ssl", "track", "crt", "rise"])
def test_value_that_looks_like_a_keyword_is_like_any_other(keyword, value):
    assert conclusions(keyword, value) == conclusions(keyword, "plain")


def test_last_option_counts():
    assert is_disabled(["enabled", "disabled", "cookie", "enabled"])
    assert not is_disabled(["disabled", "enabled"])
    assert value_of("inter", ["inter", "1s", "inter", "2s", "cookie", "inter", "check"]) == "2s"
    assert value_of("inter", ["inter"]) == ""


@pytest.mark.parametrize("start", ["default-server", "server crt crt", "server-template crt 2 crt"])
def test_name_and_address_are_no_keywords(start):
    assert list(keyword_pairs(f"{start} crt a.pem ssl".split())) == [("crt", "a.pem")]
