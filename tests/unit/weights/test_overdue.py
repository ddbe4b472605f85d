"""The rule for overdue checks, poll by poll."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.model import AdminState, RunningServer
from rosterd.model.running import CheckFailure
from rosterd.weights.overdue import Overdue, Poll, overdue_after


class Service:
    """Servers that are polled once a second, and get the health that the rule asks for."""

    def __init__(self, names, failed=(), no_peers=()):
        server = RunningServer("", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY, up=True, checked=True)
        self.servers = {name: replace(server, name=name) for name in names}
        self.failed, self.no_peers = failed, no_peers
        self.found, self.now, self.second_checks = Overdue(), 0.0, []

    def change(self, name, **changes):
        self.servers[name] = replace(self.servers[name], **changes)

    def poll(self, checking, times=1, gap_s=1.0):
        """Return the servers that are down afterwards."""
        for _ in range(times):
            self.now += gap_s
            poll = Poll(self.servers, checking, self.failed, self.no_peers, 4.0, 2.0, self.now)
            self.found = overdue_after(self.found, poll)
            self.second_checks += [self.now for _ in self.found.second_checks]
            for name in self.found.out:
                self.change(name, up=False, rising=True)
            for name in self.found.back:
                self.change(name, up=True, rising=False)
        return "".join(name for name, each in self.servers.items() if not each.up)


def test_server_goes_out_when_its_check_is_overdue():
    service = Service("abc")
    assert service.poll("a", 4) == ""
    assert service.poll("a") == "a"


@pytest.mark.parametrize("names", ["a", "abc"])
def test_servers_that_are_all_busy_stay(names):
    assert Service(names).poll(names, 50) == ""


def test_peer_between_two_slow_checks_is_not_prompt():
    service = Service("ab")
    for _ in range(5):
        assert service.poll("ab", 3) + service.poll("a", 2) == ""


def test_no_more_go_out_than_are_prompt_and_the_oldest_first():
    service = Service("abcd")
    service.poll("c")
    assert service.poll("abc", 20) == "c"


def test_failed_members_go_out_beyond_that_limit():
    assert Service("abcd", failed="ab").poll("abc", 5) == "abc"


@pytest.mark.parametrize("loss", [{"up": False, "check_failure": CheckFailure.REFUSED}, {"weight": 0}, None])
def test_server_comes_back_when_its_last_prompt_peer_fails_drains_or_gets_busy(loss):
    service = Service("ab")
    assert service.poll("a", 5) == "a"
    service.change("b", **loss or {})
    assert "a" not in service.poll("a" if loss else "ab", 2)


def test_server_that_has_failed_its_check_is_not_brought_back():
    service = Service("ab")
    service.poll("a", 5)
    service.change("a", rising=False, check_failure=CheckFailure.TIMEOUT)
    service.change("b", up=False)
    assert service.poll("a", 10) == "ab"


def test_server_stays_out_across_a_reload_and_a_restart_of_the_daemon():
    service = Service("ab")
    service.poll("a", 5)
    service.found = Overdue()
    assert service.poll("a", 5) == "a"
    service.change("a", checked=False)
    assert service.poll("") + service.poll("a", 5) == "aa"
    assert service.poll("ab", 2) == ""


def test_maintenance_page_is_no_peer():
    assert Service("ab", no_peers="b").poll("a", 10) == ""


def test_polls_too_far_apart_may_see_different_checks():
    assert Service("ab").poll("a", 10, gap_s=1.9) == ""


def test_second_checks_back_off_and_spare_servers_with_traffic():
    service = Service("ab")
    service.change("a", up=False, stopping=True, checked=False)
    service.poll("ab", 20)
    assert service.second_checks == [3, 5, 9, 17]


def test_server_whose_check_is_lost_comes_back_and_stays():
    service = Service("ab")
    service.poll("a", 5)
    assert service.found.with_lost("a", since=0.5) is service.found, "that was an earlier check"
    service.found = service.found.with_lost("a", service.found.open["a"].since)
    assert service.poll("a") + service.poll("a", 20) == ""


def test_nothing_is_remembered_once_checks_are_prompt():
    service = Service("ab")
    service.poll("a", 3)
    service.poll("", 5)
    assert not service.found
