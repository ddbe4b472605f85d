from ipaddress import ip_network

import pytest

from webapp.networks import is_within, own_networks, read_own_networks

ADDRESSES = [
    ("127.0.0.1", "255.0.0.0"),
    ("172.17.0.5", "255.255.0.0"),
    ("172.17.0.6", "255.255.0.0"),
    ("198.51.100.1", "0.0.0.0"),  # noqa: S104  a mask
    ("192.0.2.1", None),
    ("::1", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"),
    ("2001:db8::5", "ffff:ffff:ffff:ffff::"),
    ("fe80::1%eth0", "ffff:ffff:ffff:ffff::"),
]
"""Addresses with their masks, as listed by psutil."""


def test_own_networks_are_those_of_the_interfaces() -> None:
    """A network that covers every address is left out."""
    own = ["127.0.0.0/8", "::1/128", "172.17.0.0/16", "2001:db8::/64", "fe80::/64"]
    assert [str(network) for network in own_networks(ADDRESSES)] == own


def test_machine_without_addresses_has_the_loopback_networks() -> None:
    """This is the case if no interface is up."""
    assert [str(network) for network in own_networks([])] == ["127.0.0.0/8", "::1/128"]


def test_own_networks_include_loopback() -> None:
    """The test reads the addresses of its own machine."""
    assert is_within("127.0.0.1", read_own_networks())
    assert not is_within("203.0.113.9", read_own_networks())


@pytest.mark.parametrize("text", ["", "unknown", "127.0.0.1:80", "127.1"])
def test_invalid_address_is_in_no_network(text: str) -> None:
    assert not is_within(text, [ip_network("0.0.0.0/0"), ip_network("::/0")])
