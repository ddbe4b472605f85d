"""When `rosterd apply` takes a backend for down."""

import pytest

from rosterd.cli.apply.serving import ServerHealth, at_stake, is_down, lost_by_check

UP = ServerHealth("a", "UP", "L7OK")
FAILING = ServerHealth("b", "UP 2/3", "L7STS", "404")
APOLOGY = ServerHealth("sorry", "no check", "", is_backup=True)


@pytest.mark.parametrize(
    ("status", "check", "early", "late", "is_proven"),
    [
        ("UP", "L7OK", False, False, True),
        ("no check", "", False, False, True),
        ("UP", "INI", False, False, False),
        ("NOLB", "INI", False, False, False),
        ("DOWN 1/2", "L7OK", False, False, False),
        ("UP 2/3", "L7STS", True, True, False),
        ("NOLB", "L7OKC", True, True, False),
        ("DRAIN", "L7OK", True, True, False),
        ("MAINT", "INI", True, True, False),
        ("DOWN", "", True, True, False),
        ("MAINT (resolution)", "INI", False, True, False),
        ("DOWN (agent)", "L4OK", False, True, False),
    ],
)
def test_backend_is_down_once_no_server_serves_or_is_about_to(status, check, early, late, is_proven):
    servers = [FAILING, ServerHealth("c", status, check)]
    assert (is_down(servers, is_early=True), is_down(servers, is_early=False)) == (early, late)
    assert servers[1].is_proven == is_proven


def test_only_backends_that_served_and_stay_are_at_stake():
    before = {"web": [UP], "was_down": [FAILING], "removed": [UP], "optional": [UP]}
    after = {name: [] for name in ("web", "was_down", "new", "optional")}
    assert at_stake(before, after, {"optional"}) == {"web": []}


@pytest.mark.parametrize(
    ("before", "after", "counting"),
    [
        ([UP, APOLOGY], [FAILING, APOLOGY], [FAILING]),
        ([FAILING, APOLOGY], [FAILING, APOLOGY], [FAILING, APOLOGY]),
        ([UP], [APOLOGY], [APOLOGY]),
    ],
)
def test_backup_server_hides_no_failure_of_the_others(before, after, counting):
    assert at_stake({"web": before}, {"web": after}, ()) == {"web": counting}


def test_only_servers_that_served_at_the_same_address_are_lost_by_their_check():
    before = [ServerHealth(name, "UP", "L7OK", address="192.0.2.1:80") for name in ("same", "moved", "passing")]
    after = [
        ServerHealth("same", "DOWN", "L7STS", address="192.0.2.1:80"),
        ServerHealth("moved", "DOWN", "L7STS", address="192.0.2.1:81"),
        ServerHealth("new", "DOWN", "L7STS", address="192.0.2.2:80"),
        before[2],
    ]
    assert lost_by_check(before, after) == ["same"]
