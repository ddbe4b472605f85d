"""The configuration with which keepalived moves one address between balancers."""

from ipaddress import ip_address, ip_interface
from pathlib import Path

import pytest

from rosterd.cli.setup.shared_address import (
    SharedAddress,
    configuration,
    moved_check,
    shared_address,
    unreached,
    virtual_router,
)
from rosterd.config.listeners import Binds, Listeners, binds_of_settings
from rosterd.errors import SetupRefused
from rosterd.settings import Settings
from rosterd.system.keepalived import with_check

PACKAGED = Path("haproxy/standalone/keepalived.conf").read_text(encoding="utf-8")
SHARED = SharedAddress(ip_interface("10.0.0.200/24"), "eth1")


def values_of(text: str) -> dict[str, str]:
    """Return the variables defined in the configuration."""
    lines = (line[1:].partition("=") for line in text.splitlines() if line.startswith("$"))
    return {name: value for name, _, value in lines}


def shipped(shared, settings, packaged, present):
    return configuration(shared, settings, Listeners(Binds.of(binds_of_settings(settings))), packaged, present)


def checked(text, present=""):
    """Return where keepalived checks a HAProxy with this file, on a machine that holds the shared addresses."""
    addresses = set(map(ip_address, ("10.0.0.5", "10.0.0.200", "10.0.0.201")))
    listeners = Listeners.of(text, Settings())
    return values_of(configuration(SHARED, Settings(), listeners, PACKAGED, present, addresses=addresses))["HAPROXY"]


def with_proxy(**proxy: str) -> Settings:
    return Settings.model_validate({"proxy": proxy})


def test_configuration_has_the_values_of_this_machine() -> None:
    text = shipped(SHARED, with_proxy(http_bind=":8080"), PACKAGED, "")
    assert values_of(text) == {
        "ADDRESS": "10.0.0.200/24",
        "INTERFACE": "eth1",
        "ROUTER_ID": "200",
        "HAPROXY": "127.0.0.1 8080",
        "ROSTERD": "127.0.0.1 9780",
    }


@pytest.mark.parametrize(("address", "router_id"), [("10.0.1.0/16", "255"), ("2001:db8::1:7/64", "7")])
def test_router_id_is_valid_and_equal_on_each_balancer(address: str, router_id: str) -> None:
    text = shipped(SharedAddress(ip_interface(address), "eth0"), with_proxy(http_bind="[::]:80"), PACKAGED, "")
    assert (values_of(text)["ROUTER_ID"], values_of(text)["HAPROXY"]) == (router_id, "::1 80")


def test_edits_of_the_operator_are_kept() -> None:
    edited = shipped(SHARED, Settings(), PACKAGED, "").replace("ROUTER_ID=200", "ROUTER_ID=7") + "# mine\n"
    text = shipped(SHARED, with_proxy(http_bind=":8080"), PACKAGED, edited)
    assert text == edited.replace("127.0.0.1 80", "127.0.0.1 8080")


def test_configuration_written_by_the_operator_is_not_replaced() -> None:
    with pytest.raises(SetupRefused, match="not from `rosterd init`"):
        shipped(SHARED, Settings(), PACKAGED, "vrrp_instance mine {\n}\n")


def test_daemon_that_keepalived_cannot_reach_is_refused() -> None:
    with pytest.raises(SetupRefused, match="over TCP without TLS"):
        shipped(SHARED, Settings.model_validate({"admin": {"listen": "unix:/run/rosterd/admin.sock"}}), PACKAGED, "")


@pytest.mark.parametrize(
    ("text", "endpoint"),
    [
        ("listen www\nbind :443 ssl", "127.0.0.1 443"),
        ("listen www\nbind :443 ssl\nbind :8080", "127.0.0.1 8080"),
        ("listen db\nmode tcp\nbind [::]:5432", "::1 5432"),
        ("listen www\nbind 10.0.0.200:80,10.0.0.5:81", "10.0.0.5 81"),
        ("listen www\nbind 10.0.0.200:80\nfrontend keepalived\nbind 127.0.0.1:8405", "127.0.0.1 8405"),
        ('listen www\nbind ":${PORT}"', "127.0.0.1 80"),
        ('listen www\nbind ":${PORT}"\nbind :81', "127.0.0.1 81"),
    ],
)
def test_keepalived_checks_a_listener_of_the_file(text, endpoint):
    assert checked(text) == endpoint


@pytest.mark.parametrize("address", ["10.0.0.200:80", "10.0.0.201:80", "10.0.0.6:80", "/run/www.sock", "quic4@:443"])
def test_file_without_a_listener_of_this_machine_alone_is_refused(address):
    present = shipped(SHARED, Settings(), PACKAGED, "").replace("    $ADDRESS\n", "    $ADDRESS\n10.0.0.201\n")
    with pytest.raises(SetupRefused, match=r"bind 127\.0\.0\.1:8405"):
        checked(f"listen www\nbind {address}", present)


@pytest.mark.parametrize(("binds", "moved"), [(":80", ""), ("10.0.0.200:80,:8080", "127.0.0.1 8080")])
def test_check_moves_only_if_an_edit_closes_its_port(binds, moved):
    present = shipped(SHARED, Settings(), PACKAGED, "")
    lines = "".join(f"bind {each}\n" for each in binds.split(","))
    listeners = Listeners.of(f"listen www\n{lines}", Settings())
    assert moved_check(present, listeners, [SHARED.address.ip]) == moved
    assert moved_check("vrrp_instance own {\n}\n", listeners, ()) == ""
    assert with_check(present, "::1 81") == present.replace("$HAPROXY=127.0.0.1 80", "$HAPROXY=::1 81")


def test_present_check_stays_while_it_has_a_listener():
    assert checked("listen www\nbind :81\nbind :80", shipped(SHARED, Settings(), PACKAGED, "")) == "127.0.0.1 80"


@pytest.mark.parametrize(("bind", "warns"), [("10.0.0.5:80", True), ("10.0.0.200:80", False), (":80", False)])
def test_shared_address_without_clients_is_a_warning(bind, warns):
    listeners = Listeners.of(f"listen www\nbind {bind}\nfrontend stats\nbind :1936", Settings())
    assert bool(unreached(SHARED, listeners)) == warns


@pytest.mark.parametrize(
    ("text", "interface", "problem"),
    [
        ("shop.example.org", None, "write it as 192.0.2.10/24"),
        ("127.0.0.5/8", None, "machines cannot have this address"),
        ("192.0.2.10/24", "no-such", "no such interface"),
        ("203.0.113.10/24", None, "name one by --vip-interface"),
    ],
)
def test_address_that_cannot_be_shared_is_refused(text: str, interface: str | None, problem: str) -> None:
    with pytest.raises(SetupRefused, match=problem):
        shared_address(text, interface)


def test_handover_reads_addresses_and_interval_that_the_operator_has_edited() -> None:
    text = shipped(SHARED, Settings(), PACKAGED, "").replace("advert_int 0.5", "advert_int 1  # nopreempt")
    text = text.replace("    $ADDRESS\n", "    $ADDRESS\n  10.0.0.201 dev eth1\n ! 10.0.0.9\n")
    text = text.replace("    track_script {", "virtual_ipaddress_excluded {\n fd00::1/64\n}\ntrack_script {")
    text += "vrrp_instance other {\n nopreempt\n virtual_ipaddress {\n 10.9.9.9\n }\n}\n"
    router = virtual_router(text)
    assert (str(router), router.interval_s) == ("10.0.0.200 and 10.0.0.201 and fd00::1", 1.0)
    assert router.resigning == {}


@pytest.mark.parametrize("line", ["nopreempt", "preempt_delay 30"])
def test_instance_that_nobody_preempts_resigns(line: str) -> None:
    assert virtual_router(PACKAGED.replace("priority 250", f"priority 240\n{line}")).resigning == {10: 240}


@pytest.mark.parametrize(
    ("old", "new", "remedy"),
    [
        (PACKAGED, "", "rosterd init --vip"),
        ("        handover\n", "", "copy both `track_file` blocks"),
        ("        $ADDRESS\n", "include more.conf\n", "write addresses"),
        ("        $ADDRESS\n", "", "no `virtual_ipaddress`"),
    ],
    ids=range(4),
)
def test_configuration_that_cannot_hand_over_is_refused_with_a_remedy(old: str, new: str, remedy: str) -> None:
    with pytest.raises(SetupRefused, match=remedy):
        virtual_router(PACKAGED.replace(old, new))
