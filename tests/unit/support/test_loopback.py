"""Ports for the servers of tests."""

import socket

from testbed.loopback import free_address, free_port


def test_port_is_not_handed_out_again_before_its_server_listens() -> None:
    address = free_address()
    ports = [free_port(address) for _ in range(500)]
    assert len(set(ports)) == len(ports)


def test_port_of_a_server_is_passed_over() -> None:
    address = free_address()
    with socket.create_server((address, free_port(address) + 1)) as server:
        assert free_port(address) != server.getsockname()[1]
