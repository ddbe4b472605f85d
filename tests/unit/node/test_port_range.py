"""The values of `--port`."""

from argparse import ArgumentTypeError

import pytest

from rosterd_node.member import port_range


@pytest.mark.parametrize(
    ("text", "shown", "count"),
    [
        ("3000", "3000", None),
        ("3001-3001", "3001", None),
        (" :3001 - 3004/TCP", "3001-3004", "4"),
        ("65472-65535", "65472-65535", "64"),
    ],
)
def test_only_a_range_of_several_ports_has_a_count(text: str, shown: str, count: str | None) -> None:
    ports = port_range.parse(text)
    assert (port_range.shown(ports), port_range.count_tag(ports)) == (shown, count)


@pytest.mark.parametrize("text", ["", "3001-", "-3001", "3001-4", "3001,3002", "1-2-3", "0-3", "65535-65536", "1-65"])
def test_other_values_are_refused(text: str) -> None:
    with pytest.raises(ArgumentTypeError):
        port_range.parse(text)
