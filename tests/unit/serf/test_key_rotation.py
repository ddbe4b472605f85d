"""Rotation of the gossip key: the nodes without the new key, and the key to continue with."""

from rosterd.serf.keys import KeyTable, away_nodes, pending_key
from rosterd.serf.node_names import Node


def test_node_is_away_if_none_of_its_members_is_alive() -> None:
    """Each start of a node makes a new member, and the old one is listed for a while."""
    nodes = (
        Node("web1-a", "web1", "left", "ready"),
        Node("web1-b", "web1", "alive", "ready"),
        Node("web2-a", "web2", "left", "ready"),
        Node("web2-b", "web2", "failed", "ready"),
    )
    assert away_nodes(nodes) == ("web2",)


def test_rotation_is_complete_if_all_members_have_the_only_key() -> None:
    assert KeyTable({"a": 3}, 3, ()).is_settled
    assert not KeyTable({"a": 2}, 3, ()).is_settled
    assert not KeyTable({"a": 3, "b": 3}, 3, ()).is_settled


def test_rotation_is_continued_as_long_as_members_have_the_new_key_and_another_one() -> None:
    """Otherwise an old key that others may know by now would become the new one."""
    assert pending_key("new", {"old": 3, "new": 1}) == "new"
    assert pending_key("new", {"old": 3}) is None
    assert pending_key("new", {"new": 3}) is None
    assert pending_key(None, {"old": 3, "older": 3}) is None
