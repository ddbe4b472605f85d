"""Balancers among the members."""

from ipaddress import IPv4Address

from rosterd.members.table import EMPTY, UNKNOWN_BALANCERS, balancers_of
from rosterd.model import MemberRecord
from testbed.members import record, table_of

OWN = IPv4Address("10.0.0.1")


def balancer(name: str, number: int, status: str = "alive", **tags: str) -> MemberRecord:
    """Return the record of a balancer."""
    return record(name, f"10.0.0.{number}", status, role="balancer", **tags)


def names(*records: MemberRecord) -> tuple[str, list[str]]:
    """Return the name of this balancer, and those of the others."""
    found = balancers_of(table_of(*records), OWN)
    return found.this.name, [each.name for each in found.others]


def test_other_balancers_are_found_among_the_members() -> None:
    assert names(balancer("c", 3), balancer("a", 1), record("web", "10.0.0.4"), balancer("b", 2)) == ("a", ["b", "c"])


def test_failed_balancer_is_kept_and_one_that_left_is_not() -> None:
    assert names(balancer("a", 1), balancer("b", 2, "failed"), balancer("c", 3, "left")) == ("a", ["b"])


def test_alive_member_is_used_where_several_have_the_name_of_a_balancer() -> None:
    """A balancer in a container has a new Serf name after each restart."""
    table = table_of(balancer("b-1", 2, "failed", node="b"), balancer("b-0", 3, node="b"), balancer("a", 1))
    assert [each.address for each in balancers_of(table, OWN).others] == [IPv4Address("10.0.0.3")]


def test_balancers_are_unknown_before_the_agent_answers() -> None:
    assert balancers_of(EMPTY, None) == UNKNOWN_BALANCERS
