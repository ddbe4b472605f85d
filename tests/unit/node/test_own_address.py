"""The address that a machine gives to its Serf agent."""

from __future__ import annotations

from pathlib import Path

import pytest

from rosterd_node.member.own_address import is_inner_bridge, is_private, outer_addresses, own_address


@pytest.mark.parametrize("address", ["10.0.0.5", "172.17.0.1", "192.168.1.2", "100.64.0.9"])
def test_private_address_is_one_that_serf_uses_by_itself(address: str) -> None:
    assert is_private(address)


@pytest.mark.parametrize("address", ["45.33.1.5", "127.0.0.1", "169.254.7.7", "2600:3c00::5"])
def test_other_address_is_not_private(address: str) -> None:
    assert not is_private(address)


def test_address_is_the_one_that_reaches_a_seed() -> None:
    """The machine may have another private network that is not that of the cluster."""
    assert own_address(("127.0.0.9:7946",), ["10.0.0.5", "45.33.1.5"]) == "127.0.0.1"


def test_first_balancer_prefers_a_private_address() -> None:
    assert own_address((), ["45.33.1.5", "10.99.99.5"]) == "10.99.99.5"


def test_outer_addresses_are_those_of_all_interfaces_but_inner_bridges() -> None:
    assert "127.0.0.1" in outer_addresses()


@pytest.mark.parametrize(
    ("port", "is_inner"),
    [(None, True), ("veth1", True), ("eth0/device", False), ("bond0/lower_eth0", False), ("eth0.5/lower_eth0", False)],
)
def test_bridge_is_inner_if_it_has_no_network_card(port: str | None, tmp_path: Path, *, is_inner: bool) -> None:
    """The kernel shows a port of a bridge as a link to the port's own folder."""
    (tmp_path / "br0/bridge").mkdir(parents=True)
    (tmp_path / "br0/brif").mkdir()
    if port is not None:
        name = port.partition("/")[0]
        (tmp_path / port).mkdir(parents=True)
        (tmp_path / name / "brport").mkdir()
        (tmp_path / "br0/brif" / name).symlink_to(tmp_path / name / "brport")
    assert is_inner_bridge(tmp_path / "br0") == is_inner


def test_interface_that_is_no_bridge_is_outer(tmp_path: Path) -> None:
    assert not is_inner_bridge(tmp_path)
