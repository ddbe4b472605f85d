"""Connections of an address, from the kernel's tables."""

import sys
from ipaddress import ip_address

import pytest

from rosterd.system.network import connections_in

HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
REST = "00000000:00000000 00:00000000 00000000     0        0 1 1 0000000000000000 20 4 0 10 -1\n"
MAPPED = "0000000000000000FFFF0000"


@pytest.mark.skipif(sys.byteorder == "big", reason="the kernel writes addresses in its own order of bytes")
@pytest.mark.parametrize(
    ("local", "state", "count"),
    [
        ("C800000A:0050", "01", 1),  # open
        (f"{MAPPED}C800000A:0050", "04", 1),  # the client has not received the end
        ("C800000A:0050", "06", 0),  # ended
        ("0500000A:0050", "01", 0),  # of another address
    ],
)
def test_connections_of_the_address_that_have_not_ended_count(local: str, state: str, count: int) -> None:
    table = f"{HEAD}   0: {local} 0900000A:D431 {state} {REST}"
    assert connections_in(table, ip_address("10.0.0.200")) == count
