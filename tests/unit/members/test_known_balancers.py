"""The balancers that a template gets, over a history of the agent's replies."""

import json

import pytest
from structlog.testing import capture_logs

from rosterd.members.known_balancers import MAX_KEPT, KnownBalancers, updated
from rosterd.reconcile.decide.balancer_keeper import FILE, BalancersFile
from rosterd.system.state_writer import StateWriters
from testbed.members import record, table_of


def balancer(name, number, status="alive"):
    """The part of the name after a hyphen is the suffix of one start."""
    return record(name, f"10.0.0.{number}", status, role="balancer", node=name.partition("-")[0])


OWN = balancer("a-0", 1)
OTHER = balancer("b-0", 2)
KEPT = [("b", 2, False)]


def after(*replies, known=None, own=OWN):
    known = known or KnownBalancers()
    for records in replies:
        table = table_of(own, *records)
        known = updated(known, table.entries.values(), table, table.entries[own.name.decode()])
    return known


def others(known):
    return [(each.name, each.address.packed[-1], each.is_alive) for each in known.for_template().others]


@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        pytest.param([balancer("b-0", 2, "leaving")], KEPT, id="leaving"),
        pytest.param([balancer("b-0", 2, "left")], KEPT, id="left"),
        pytest.param([balancer("b-0", 2, "failed")], KEPT, id="failed"),
        pytest.param([], KEPT, id="reaped, or lost by a restart of the agent"),
        pytest.param([balancer("b-0", 2, "failed"), balancer("b-1", 2)], [("b", 2, True)], id="new suffix"),
        pytest.param([balancer("b-0", 2, "left"), balancer("b-1", 3)], [("b", 3, True)], id="name taken"),
        pytest.param([balancer("b-0", 2, "failed"), balancer("c-0", 2)], [("c", 2, True)], id="address taken"),
        pytest.param([record("web", "10.0.0.2")], [], id="address taken by a web node"),
        pytest.param([record("host", "10.0.0.2")._replace(port=7947)], KEPT, id="other agent of its machine"),
    ],
)
def test_absent_balancer_stays_until_another_takes_its_place(reply, expected):
    assert others(after([OTHER], reply, reply)) == expected


def test_balancer_that_had_left_before_is_not_added_and_a_failed_one_is():
    assert others(after([balancer("b-0", 2, "failed"), balancer("c-0", 3, "left")])) == KEPT


@pytest.mark.parametrize("name", ["b", "b-0"])
def test_forgotten_balancer_stays_out_until_it_is_alive_again(name):
    failed = balancer("b-0", 2, "failed")
    forgotten = after([OTHER], [failed]).without(name)
    assert others(after([failed], known=forgotten)) == []
    assert others(after([OTHER], [failed], known=forgotten)) == KEPT


def test_alive_balancer_cannot_be_forgotten():
    assert after([OTHER]).without("b") == after([OTHER])


def test_replaced_balancer_does_not_return_with_the_leave_of_its_successor():
    failed = balancer("b-0", 2, "failed")
    assert others(after([OTHER], [failed, record("web", "10.0.0.2")], [failed])) == []


def test_this_balancer_keeps_its_name_while_it_leaves_and_is_never_among_the_others():
    leaving = after([], known=after([]), own=balancer("a-0", 1, "leaving"))
    renamed = after([balancer("a-0", 1, "failed")], known=leaving, own=balancer("z-0", 1))
    assert [(each.for_template().this.name, others(each)) for each in (leaving, renamed)] == [("a", []), ("z", [])]


def test_only_the_latest_are_kept_of_balancers_with_ever_new_names_and_addresses():
    numbers = range(2, 100)
    replies = ([balancer(f"b{each}", each, "failed") for each in range(2, last + 1)] for last in numbers)
    known = after(*(reply for each in replies for reply in ([*each[:-1], each[-1]._replace(status=b"alive")], each)))
    assert sorted(number for _, number, _ in others(known)) == list(numbers[-MAX_KEPT:])


async def stored(folder, known):
    writers = StateWriters()
    BalancersFile(folder, writers).save_soon(known)
    await writers.retry()
    return folder / FILE


async def test_stored_balancers_are_read_whole(tmp_path):
    known = after([OTHER, balancer("c-0", 3, "failed")])
    await stored(tmp_path, known)
    assert BalancersFile(tmp_path, StateWriters()).read() == known


@pytest.mark.parametrize("damage", [{"node": "b\n    bind :1"}, {"address": "fe80::1%\n"}, {"address": 7}])
async def test_stored_text_cannot_become_configuration(tmp_path, damage):
    file = await stored(tmp_path, after([OTHER]))
    fields = json.loads(file.read_text())
    file.write_text(json.dumps(fields | {"alive": [fields["alive"][0] | damage]}))
    with capture_logs() as logs:
        assert BalancersFile(tmp_path, StateWriters()).read() == KnownBalancers()
    assert [line["event"] for line in logs] == ["balancers.backup_failed"]
