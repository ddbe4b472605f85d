"""When probes that only TCP has answered mean that UDP is blocked. tests/faults/test_network.py has real agents."""

import pytest

from serf_rpc.log_lines import TCP_ONLY_PROBE
from serf_rpc.tcp_only import TcpOnlyMembers
from serf_rpc.values import Member, Stats


def blocked(probes, now, size=3, status=b"alive"):
    members = [Member(b"m%05d" % number, b"", 7946, {}, status) for number in range(size)]
    stats, found = Stats((b"1", b"%d" % size, b"0", b"0"), 0, b"m00000", None), TcpOnlyMembers()
    for at, number in probes:
        found.among(members, stats, at)
        found.note(f"m{number:05}", at)
    return [int(each.name[1:]) for each in found.among(members, stats, now)]


@pytest.mark.parametrize(
    ("times", "now", "expected"),
    [
        pytest.param((0, 2, 4), 5, [1], id="a series"),
        pytest.param((0, 2), 3, [], id="a busy moment"),
        pytest.param((0, 30, 60), 61, [], id="single lost packets"),
        pytest.param((0,) * 100, 1, [], id="old lines for a new client"),
        pytest.param((0, 2, 4), 20, [], id="mended"),
    ],
)
def test_only_a_lasting_series_counts(times, now, expected):
    assert blocked([(at, 1) for at in times], now) == expected


@pytest.mark.parametrize("status", [b"leaving", b"left", b"failed"])
def test_only_alive_members_count(status):
    assert blocked([(0, 1), (2, 1), (4, 1)], 5, status=status) == []


def test_blocked_agent_of_a_large_cluster_needs_no_whole_round():
    assert blocked([(at, at) for at in range(1, 11)], 11, size=10_000) == list(range(1, 11))
    assert blocked([(60 * at, at) for at in range(1, 11)], 601, size=10_000) == []


@pytest.mark.parametrize("words", ["but other", "over TCP but UDP"])
def test_line_counts_only_as_the_agents_own(words):
    line = f"2026/01/01 10:00:00 [WARN] memberlist: Was able to connect to web1 {words} probes failed"
    assert TCP_ONLY_PROBE.match(line)[1] == "web1"
    assert not TCP_ONLY_PROBE.match(f"2026/01/01 10:00:00 [INFO] agent: Received event: {line}")
